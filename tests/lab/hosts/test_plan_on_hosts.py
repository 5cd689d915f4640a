"""The plan for a swarm on existing hosts that is taken over, upgraded, and has a host reinstalled."""

import json

import pytest

from tests.lab.support import IMAGE_BUILD_TIMEOUT, until

pytestmark = [pytest.mark.long, pytest.mark.scenario]

HOSTS = {"anton": "192.168.4.101", "ida": "192.168.4.102"}
COMPOSE = """
services:
  web:
    image: busybox:1.37.0
    command: [sleep, "86400"]
    stop_grace_period: 1s
    configs: [page]
    secrets: [token]
    deploy:
      endpoint_mode: dnsrr
      placement: {constraints: [node.labels.disk == ssd]}
configs: {page: {file: ./text}}
secrets: {token: {file: ./text}}
"""


def declare(fleet):
    fleet.declare(
        nodes={
            "anton": fleet.entry("anton", role="manager"),
            "ida": fleet.entry("ida", labels={"disk": "ssd", "site": "KLOSTERNEUBURG"}),
        },
        cluster={
            "adopt": fleet.ssh("anton", "docker info -f {{.Swarm.Cluster.ID}}").strip(),
            "hooks": {"afterUp": "echo up >>/root/hooks", "afterJoin": "echo join >>/root/hooks"},
        },
        stacks={"shop": {"file": "shop.yaml"}},
    )
    (fleet.project / "shop.yaml").write_text(COMPOSE)
    (fleet.project / "text").write_text("some content")


def plan(fleet):
    done = fleet.command("plan", "--format", "json")
    print(done.stdout)
    return {" ".join([change["kind"], *change["names"]]): change for change in json.loads(done.stdout)["changes"]}


def edit_state(fleet, change):
    state, file = json.loads(fleet.pulumi("stack", "export").stdout), fleet.project / "state.json"
    change(state["deployment"]["resources"])
    file.write_text(json.dumps(state))
    fleet.pulumi("stack", "import", "--file", str(file))


def test_the_first_plan_takes_over_the_existing_swarm_node_and_network(fleet):
    fleet.site.run("lab", "images", "busybox:1.37.0", timeout=IMAGE_BUILD_TIMEOUT)
    fleet.add(HOSTS)
    fleet.ssh("anton", "docker swarm init && docker network create -d overlay shop_default")
    declare(fleet)
    changes = plan(fleet)
    taken = {name for name, change in changes.items() if change["words"].startswith("taken over")}
    assert taken - {"swarm settings"} == {"swarm", "node anton", "network shop_default"}
    assert changes["node ida"]["impact"] == "new"
    printed = fleet.command("up", "--yes").stdout
    assert "anton adopted" in printed and "initialized" not in printed


def test_members_of_an_older_state_get_their_label_and_nothing_else(fleet):
    def as_released(resources):
        for resource in resources:
            for side in ("inputs", "outputs"):
                resource.get(side, {}).pop("name_label", None)

    def activity():
        return [fleet.ssh(name, "cat /root/hooks; docker ps -q") for name in HOSTS]

    edit_state(fleet, as_released)
    for name in HOSTS:
        fleet.ssh("anton", f"docker node update --label-rm proxmox-swarm.node {name}")
    before = activity()
    assert {name: change["impact"] for name, change in plan(fleet).items()} == {"node anton ida": "change"}
    fleet.command("up", "--yes", "--exclude", "ida")
    fleet.pulumi("up", "--yes", "--skip-preview")
    assert [node["Spec"]["Labels"]["proxmox-swarm.node"] for _, node in sorted(fleet.nodes("anton").items())] == [
        *HOSTS
    ]
    assert activity() == before


def test_a_reinstalled_host_joins_as_a_new_node_and_up_waits_for_its_service(fleet):
    fleet.hosts.remove("ida")
    fleet.add({"ida": HOSTS["ida"]})
    until(lambda: fleet.nodes("anton")["ida"]["Status"]["State"] == "down", 120, "the old node is down")
    declare(fleet)
    words = plan(fleet)["node ida"]["words"]
    assert "has a new host key; joins as a new worker" in words
    assert words.endswith("shop_web") and "refused" not in words
    assert "shop: web running" in fleet.command("up", "--yes").stdout
    assert fleet.ssh("ida", "docker ps -qf name=shop_web")


def test_a_secret_and_a_config_that_the_state_has_lost_are_taken_over(fleet):
    def forget(resources):
        resources[:] = [r for r in resources if not r["type"].endswith((":Secret", ":Config", ":Service", ":AfterUp"))]
        for resource in resources:
            resource.pop("dependencies", None)
            resource.pop("propertyDependencies", None)

    edit_state(fleet, forget)
    assert {c["kind"] for c in plan(fleet).values() if c["words"].startswith("taken over")} >= {"secret", "config"}
