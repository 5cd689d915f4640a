"""`deploy` changes one Docker stack and what it needs, and leaves `up` nothing to do for that stack."""

import json
import re

import yaml

from tests.lab.project import ADDRESS, STACK_FILE, VM_ID
from tests.lab.stacks.deploy.support import MANAGER, cli, docker, write
from tests.lab.support import kill, pending, until

NODES = [MANAGER, WORKER := "docker-infra-1"]
TAG = "sh -c 'echo $TAG'"
SERVICE = {
    "image": "busybox:1.37.0",
    "command": "sleep 100000",
    "init": True,
    "environment": {"TAG": "${TAG:-1}"},
    "secrets": ["shared"],
    "networks": ["default", "front"],
    "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.role == manager"]}},
}
ON_WORKER = {**SERVICE, "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.role == worker"]}}}
PROGRAM = """
import pulumi
from proxmox_swarm.components.program import declare
from proxmox_swarm.components.stack import Stack, StackArgs

async def main():
    cluster = await declare()
    Stack("own", StackArgs(swarm=cluster.ref(), configs={"a": "a", "b": "b"}))
    for name, part in {"all": cluster, "vm": cluster.virtual_machines["docker-app-1"], "quorum": cluster.quorum}.items():
        Stack(name, StackArgs(swarm=cluster.ref(), configs={"a": "a"}, after=[part]), pulumi.ResourceOptions(depends_on=part))
    pulumi.export("engine", cluster.node("docker-app-1").engine_id)

pulumi.run(main)
"""


def compose(swarm, stack, **services):
    secrets = {name: {"external": True} for service in services.values() for name in service["secrets"]}
    file = {"services": services, "secrets": secrets, "networks": {"front": {"external": True}}}
    write(swarm, stack, {"compose.yaml": json.dumps(file)})


def declare(swarm, tag="1", shared="first", blog=None, stacks=None, secrets=None, **more):
    stacks = {"shop": {"env": {"TAG": tag}}, "blog": {"after": ["shop"], **(blog or {})}, **(stacks or {})}
    swarm.declare(
        stacks=stacks, overlays={"front": {}}, secrets={"shared": shared, "added": "new", **(secrets or {})}, **more
    )


def inside(swarm, service, command):
    return docker(swarm, f"exec $(docker ps -qf name={service}.1) {command}")


def test_deploy_leaves_other_changes_pending_and_saves_its_variable(swarm):
    compose(swarm, "shop", web=SERVICE, old=SERVICE)
    compose(swarm, "blog", web={**SERVICE, "volumes": ["/cache"]}, db=ON_WORKER)
    declare(swarm)
    swarm.make("up")
    outputs, memory = swarm.outputs(), swarm.configuration(VM_ID[WORKER])["memory"]
    declare(swarm, blog={"env": {"TAG": "pending"}}, nodes={WORKER: {"memory": 3}, "docker-infra-2": {}})
    settings = (swarm.project / STACK_FILE).read_text()
    planned = cli(swarm, "deploy shop --env TAG=2 --dry-run --json")
    assert "lab: 2 services restart\n" in planned.stderr and "blog_" not in planned.stderr
    assert json.loads(planned.stdout)["plan"]["headline"] == "2 services restart"
    assert (swarm.project / STACK_FILE).read_text() == settings
    printed = cli(swarm, "deploy shop --env TAG=2").stdout
    assert "nodes docker-infra-1, docker-infra-2 and stack blog stay pending" in printed
    assert [inside(swarm, service, TAG) for service in ("shop_web", "blog_web")] == ["2", "1"]
    assert (swarm.outputs(), swarm.configuration(VM_ID[WORKER])["memory"]) == (outputs, memory)
    saved = yaml.safe_load((swarm.project / STACK_FILE).read_text())["config"]["swarm:stacks"]
    assert saved["shop"]["env"] == {"TAG": "2"}


def test_up_has_nothing_to_do_after_a_new_secret_a_removed_service_and_a_new_stack(swarm):
    compose(swarm, "shop", web={**SERVICE, "secrets": ["shared", "added"]})
    declare(swarm, "2")
    deployed = cli(swarm, "deploy shop --json")
    assert "pending" not in deployed.stderr
    assert [(one["name"], one["running"]) for one in json.loads(deployed.stdout)["services"]] == [("shop_web", 1)]
    assert inside(swarm, "shop_web", "cat /run/secrets/added") == "new"
    assert "shop_old" not in docker(swarm, "service ls")
    compose(swarm, "wiki", web={**SERVICE, "networks": ["default"], "volumes": ["./data:/data"]})
    declare(swarm, "2", stacks={"wiki": {"readAs": "compose"}})
    cli(swarm, "deploy wiki")
    outputs = swarm.outputs()
    swarm.up("--refresh", "--expect-no-changes")
    assert swarm.outputs() == outputs and outputs["stacks"]["wiki"] == ["wiki_web"]


def test_a_service_cannot_take_over_the_data_of_another_stack(swarm):
    file = {"services": {"web": {"image": SERVICE["image"], "volumes": ["old:/data"]}}}
    write(swarm, "notes", {"compose.yaml": json.dumps({**file, "volumes": {"old": {"name": "wiki_dir.data"}}})})
    declare(swarm, "2", stacks={"notes": {}})
    assert re.search("error: notes_web .* wiki_web", cli(swarm, "deploy notes", check=False).stdout)


def test_a_shared_secret_changes_only_for_the_deployed_stack(swarm):
    compose(swarm, "shop", web=SERVICE)
    declare(swarm, "2", shared="second")
    assert "stacks blog, wiki stay pending" in cli(swarm, "deploy shop").stdout
    assert [inside(swarm, name, "cat /run/secrets/shared") for name in ("shop_web", "blog_web")] == ["second", "first"]
    assert "added" not in docker(swarm, "secret ls")
    swarm.make("up")
    assert inside(swarm, "blog_web", "cat /run/secrets/shared") == "second"


def test_deploy_repairs_a_removed_service_and_a_killed_deploy(swarm):
    docker(swarm, "service rm shop_web")
    run = swarm.start("proxmox-swarm", "deploy", "shop", "--stack", "lab", log=swarm.folder / "deploy.log")
    try:
        until(lambda: pending(swarm, "Service", "shop_web"), 300, "the service is being created")
    finally:
        kill(swarm, run.pid, whole_group=True)
        run.wait()
    cli(swarm, "deploy shop")
    assert inside(swarm, "shop_web", TAG) == "2"
    swarm.up("--refresh", "--expect-no-changes")


def test_deploy_replaces_a_network_beside_a_hook_and_the_users_own_resources(swarm):
    (swarm.project / "__main__.py").unlink()
    (swarm.project / "__main__.py").write_text(PROGRAM)
    hooks = {"hooks": {"afterUp": "echo ran >> /root/hook"}}
    declare(swarm, "2", shared="second", cluster=hooks)
    swarm.make("up")
    outputs = swarm.outputs()
    compose(swarm, "shop", web={**SERVICE, "secrets": ["shared", "printed", "generated"]})
    file = swarm.project / "stacks/shop/compose.yaml"
    file.write_text(file.read_text().replace('"front": {', '"default": {"attachable": true}, "front": {'))
    secrets = {"printed": {"command": ["echo", "text"]}, "generated": {"generate": 1}}
    declare(swarm, "2", shared="second", cluster=hooks, secrets=secrets)
    cli(swarm, "deploy shop")
    assert inside(swarm, "shop_web", "cat /run/secrets/printed") == "text"
    assert docker(swarm, "network inspect -f '{{.Attachable}}' shop_default") == "true"
    assert (swarm.outputs(), swarm.steps()) == (outputs, {"AfterUp docker-app-1:cluster": "update"})
    compose(swarm, "shop", web=SERVICE)


def test_deploy_needs_no_other_node_no_other_file_and_no_proxmox(swarm):
    swarm.faults.crash(VM_ID[WORKER])
    write(swarm, "blog", {"compose.yaml": "services: ["})
    requests = len(swarm._lab.record())
    declare(swarm, "3", shared="second")
    swarm.exec("env", "-u", "PROXMOX_VE_API_TOKEN", "proxmox-swarm", "deploy", "shop")
    assert inside(swarm, "shop_web", TAG) == "3"
    assert [entry for entry in swarm._lab.record()[requests:] if entry.get("method")] == []


def test_up_does_not_wait_for_the_service_of_an_excluded_node(swarm):
    compose(swarm, "blog", web={**SERVICE, "volumes": ["/cache"]}, db=ON_WORKER)
    until(lambda: swarm.nodes(ADDRESS[MANAGER])[WORKER]["Status"]["State"] == "down", 120, "the worker is down")
    assert re.search(f"blog_db: warning: .*{WORKER}", cli(swarm, f"up --exclude {WORKER}").stdout)
