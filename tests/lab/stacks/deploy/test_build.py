"""An app is built on a node, migrates its database once, and has its image wherever it may run."""

import json
import re
import time

from tests.lab import debian
from tests.lab.project import ADDRESS, VM_ID
from tests.lab.stacks.deploy.support import MANAGER, WORKERS, cli, docker, nodes_of, write
from tests.lab.support import until

NODES = [MANAGER, *WORKERS]
REBUILT = {MANAGER: {"generation": 2}}
TOKEN = "token-for-the-build"
DOCKERFILE = """\
FROM busybox:1.37.0
RUN --mount=type=secret,id=token <<END
wc -c < /run/secrets/token > /length
END
COPY . /app
CMD ["sleep", "100000"]
"""
FILES = {
    "compose.yaml": """\
x-app: &app
  build: {context: ./app, secrets: [token]}
  init: true
  secrets: [password]
  deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == worker]}}
services:
  web:
    <<: *app
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    <<: *app
    command: sh /app/migrate.sh
    restart: "no"
    depends_on: [db]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == manager]}}
  db:
    image: busybox:1.37.0
    init: true
    command: nc -ll -p 5000 -e sh -c 'head -n1 >> /data/log'
    volumes: [data:/data]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == manager]}}
volumes: {data: }
secrets: {token: {external: true}, password: {external: true}}
""",
    "app/Dockerfile": DOCKERFILE,
    "app/.dockerignore": "*.log\n",
    "app/version": "1\n",
    "app/migrate.sh": "nc db 5000 < /app/version; if grep -q x /app/version; then echo no such column; exit 3; fi\n",
}


def declare(swarm, timeout="10m", nodes=REBUILT):
    swarm.declare(
        stacks={"shop": {"timeout": timeout}},
        secrets={"token": TOKEN, "password": "hunter2"},
        os={"aptCache": None},
        nodes=nodes,
    )


def read(swarm, service, path):
    (node,) = until(lambda: nodes_of(swarm, service), 180, f"{service} runs")
    return docker(swarm, f"exec $(docker ps -qf name={service}.) cat {path}", node).split()


def images(swarm, node):
    return set(docker(swarm, "images -q localhost:0/shop", node).split())


def test_an_image_is_rebuilt_with_its_only_node_and_removed_with_its_stack(swarm):
    deploy = {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.role == manager"]}}
    build = {"dockerfile_inline": "FROM busybox:1.37.0\nRUN echo built > /file"}
    service = {"build": build, "command": "sleep 100000", "init": True, "deploy": deploy}
    write(swarm, "tool", {"compose.yaml": json.dumps({"services": {"app": service}})})
    swarm.declare(stacks={"tool": {}})
    cli(swarm, "up")
    swarm.declare(stacks={"tool": {}}, nodes=REBUILT)
    assert "HEALTHY" in cli(swarm, "up").stdout
    assert read(swarm, "tool_app", "/file") == ["built"]
    swarm.declare(nodes=REBUILT)
    cli(swarm, "up")
    assert docker(swarm, "images -q localhost:0/tool") == ""
    assert swarm.ssh(ADDRESS[MANAGER], "ls /var/cache/proxmox-swarm/builds") == ""


def test_plain_pulumi_builds_once_and_a_preview_does_not(swarm, tmp_path):
    write(swarm, "shop", FILES)
    declare(swarm)
    swarm.run("lab", "images", "busybox:1.37.0")
    assert re.search("new +image shop_migrate, shop_web: will be built", cli(swarm, "plan").stdout)
    assert not any(images(swarm, node) for node in NODES)
    swarm.on_all_nodes(lambda address: swarm.ssh(address, "dpkg --purge docker-buildx"))  # as on a real node
    with debian.serve_packages(swarm, tmp_path, "docker-buildx"):
        swarm.up()
    assert read(swarm, "shop_web", "/app/version /length") == ["1", str(len(TOKEN))]
    assert len({image for node in NODES for image in images(swarm, node) or [node]}) == 1
    state = json.loads(swarm.pulumi("stack", "export", "--show-secrets", "--stack", "lab").stdout)["deployment"]
    # Pulumi stores a copy of the stack file's values with the provider.
    assert [one["type"] for one in state["resources"] if TOKEN in str(one)] == ["pulumi:providers:pulumi-python"]
    write(swarm, "shop", {"app/debug.log": "ignored"})
    swarm.up("--refresh", "--expect-no-changes")
    assert read(swarm, "shop_db", "/data/log") == ["1"]


def test_a_failed_build_shows_its_log_and_changes_no_service(swarm):
    before = docker(swarm, "service inspect -f '{{.Version}}' shop_web shop_db shop_migrate")
    failing = DOCKERFILE + "RUN --mount=type=secret,id=token echo rejected $(cat /run/secrets/token); false\n"
    write(swarm, "shop", {"app/Dockerfile": failing, "compose.yaml": FILES["compose.yaml"].replace("5000", "5001")})
    done = cli(swarm, "deploy shop", check=False)
    assert done.returncode and "rejected [secret]" in done.stdout and TOKEN not in done.stdout + done.stderr
    assert docker(swarm, "service inspect -f '{{.Version}}' shop_web shop_db shop_migrate") == before


def test_a_failed_migration_runs_once_and_the_old_version_stays(swarm):
    write(swarm, "shop", {**FILES, "app/version": "x\n"})
    done = cli(swarm, "deploy shop", check=False)
    assert done.returncode and "no such column" in done.stdout
    assert "Down now" not in done.stderr
    swarm.ssh(ADDRESS[MANAGER], "systemctl restart docker")  # a new leader starts the missing tasks of jobs
    time.sleep(20)
    assert (read(swarm, "shop_db", "/data/log"), read(swarm, "shop_web", "/app/version")) == (["1", "x"], ["1"])
    write(swarm, "shop", {"app/version": "2\n"})
    cli(swarm, "deploy shop")
    assert (read(swarm, "shop_db", "/data/log"), read(swarm, "shop_web", "/app/version")) == (["1", "x", "2"], ["2"])


def test_a_second_deploy_waits_for_a_migration_that_is_still_running(swarm):
    before = docker(swarm, "service inspect -f '{{.Version}}' shop_web")
    slow = FILES["compose.yaml"].replace("sh /app/migrate.sh", "sleep 1000").replace("init: true", "user: daemon", 1)
    write(swarm, "shop", {"compose.yaml": slow})
    declare(swarm, timeout="10s")
    assert all(cli(swarm, "deploy shop", check=False).returncode for _ in range(2))
    assert docker(swarm, "service inspect -f '{{.Version}}' shop_web") == before
    write(swarm, "shop", {"compose.yaml": FILES["compose.yaml"]})
    declare(swarm)
    cli(swarm, "deploy shop")


def test_run_has_the_image_secrets_and_networks_and_returns_the_exit_status(swarm):
    script = "cat /app/version /run/secrets/password; echo run | nc db 5000; echo problem >&2; exit 7"
    done = cli(swarm, f"run web -- sh -c '{script}'", check=False)
    assert (done.returncode, done.stdout.split(), done.stderr) == (7, ["2", "hunter2"], "problem\n")
    assert read(swarm, "shop_db", "/data/log")[-1] == "run"
    assert "Read-only" in cli(swarm, "run db -- touch /data/new", check=False).stderr
    cli(swarm, "run db --write -- touch /data/new")
    assert "-run-" not in docker(swarm, "service ls")


def test_pruning_spares_the_images_and_up_restores_a_deleted_one(swarm):
    (idle,) = set(WORKERS) - {*nodes_of(swarm, "shop_web")}
    before = images(swarm, idle)
    prune = "sed -n 's/168h/0s/; s/^ExecStart=//p' /etc/systemd/system/proxmox-swarm-prune.service | sh"
    assert "reclaimed" in swarm.ssh(ADDRESS[idle], prune) and images(swarm, idle) == before
    docker(swarm, "system prune --all --force", idle)
    assert f"copied to {idle}" in cli(swarm, "up").stdout
    (service,) = json.loads(docker(swarm, "service inspect shop_web"))
    for spec in ("Spec", "PreviousSpec"):
        docker(swarm, f"image inspect {service[spec]['TaskTemplate']['ContainerSpec']['Image']}", idle)


def test_the_app_moves_to_a_rebuilt_node_after_a_crash_and_rolls_back_there(swarm):
    (busy,) = nodes_of(swarm, "shop_web")
    (idle,) = set(WORKERS) - {busy}
    declare(swarm, nodes={MANAGER: {"generation": 3}, idle: {"generation": 2}})
    assert "building on" not in cli(swarm, f"up --allow-data-loss {MANAGER}").stdout
    swarm.faults.crash(VM_ID[busy])
    until(lambda: nodes_of(swarm, "shop_web") == [idle], 180, "the app runs on the rebuilt node")
    assert read(swarm, "shop_web", "/app/version") == ["2"]
    cli(swarm, "stacks rollback shop_web")
    assert read(swarm, "shop_web", "/app/version") == ["1"]
