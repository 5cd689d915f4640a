"""The preview's warnings about a stack's values, and the commands that they print, against real databases."""

import json
import re
import shlex

import pytest
import yaml

from tests.lab.hosts.fleet import Fleet
from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, cli, write
from tests.lab.support import IMAGE_BUILD_TIMEOUT, ROOT, until

pytestmark = [pytest.mark.scenario, pytest.mark.long]

NODES = [MANAGER]
SHOP = """
x-common: &common {secrets: [db_password, root_password], deploy: {endpoint_mode: dnsrr}}
services:
  pg:
    <<: *common
    image: postgres:17
    environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    volumes: [pg:/var/lib/postgresql/data]
  maria:
    <<: *common
    image: mariadb:11.8.10
    environment: {MARIADB_ROOT_PASSWORD_FILE: /run/secrets/root_password, MYSQL_USER: shop, MYSQL_PASSWORD: $PASSWORD}
    volumes: [maria:/var/lib/mysql]
  random:
    <<: *common
    image: mariadb:11.8.10
    environment: {MARIADB_RANDOM_ROOT_PASSWORD: "1", MARIADB_USER: shop, MARIADB_PASSWORD: $PASSWORD}
    volumes: [random:/var/lib/mysql]
volumes: {pg: , maria: , random: }
secrets: {db_password: {external: true}, root_password: {external: true}}
"""
PROGRAM = """
from pathlib import Path
import pulumi
from proxmox_swarm.components.program import declare
from proxmox_swarm.components.service import File, Service, Volume
from proxmox_swarm.components.stack import Stack, StackArgs

async def main():
    cluster = await declare()
    db = Service(
        image="postgres:17",
        env={"POSTGRES_PASSWORD_FILE": "/run/secrets/own"},
        secrets={"own": File()},
        mounts={"/var/lib/postgresql/data": Volume(source="data")},
        endpoint_mode="dnsrr",
    )
    password = pulumi.Output.secret(Path("own.txt").read_text())
    Stack("own", StackArgs(swarm=cluster.ref(), services={"db": db}, secrets={"own": password}))

pulumi.run(main)
"""
FIRST, SECOND = "the-first-one", """a "second" one's \\n %s $HOME; --"""
#: Each client logs in over the network, with the password that its container has now.
LOGINS = [
    ("shop_pg", "PGPASSWORD=$(cat /run/secrets/db_password) psql -qAt -h pg -U shop -c 'SELECT 1'"),
    ("shop_maria", "MYSQL_PWD=$(cat /run/secrets/root_password) mariadb -N -h maria -u root -e 'SELECT 1'"),
    ("shop_maria", "MYSQL_PWD=$(cat /run/secrets/root_password) mariadb -N -u root -e 'SELECT 1'"),
    ("shop_maria", "MYSQL_PWD=$MYSQL_PASSWORD mariadb -N -h maria -u shop -e 'SELECT 1'"),
    ("shop_random", "MYSQL_PWD=$MARIADB_PASSWORD mariadb -N -h random -u shop -e 'SELECT 1'"),
    ("own_db", "PGPASSWORD=$(cat /run/secrets/own) psql -qAt -h own_db -U postgres -c 'SELECT 1'"),
]


def declare(swarm, password, generation, stacks=None, **more):
    (swarm.project / "own.txt").write_text(password)
    secrets = {
        "db_password": {"generate": generation},
        "root_password": password,
        "backup_password": "b",
        "backup_s3": "b",
    }
    swarm.declare(stacks={"shop": {"env": {"PASSWORD": password}}, **(stacks or {})}, secrets=secrets, **more)


def inside(swarm, service, script):
    return swarm.ssh(
        ADDRESS[MANAGER], f"docker exec $(docker ps -qf name={service}.1) sh -c {shlex.quote(script)} 2>&1", False
    )


def commands(text):
    """Return the printed commands, each with its service."""
    return list(dict.fromkeys(re.findall(r"(\S*proxmox-swarm shell (\w+) .*-- bash -c '.*')", text)))


def warnings(swarm, line="plan"):
    return "\n".join(json.loads(cli(swarm, f"{line} --format json").stdout)["warnings"])


def test_new_and_unchanged_databases_get_no_warning(swarm):
    write(swarm, "shop", {"compose.yaml": SHOP})
    (swarm.project / "__main__.py").unlink()
    (swarm.project / "__main__.py").write_text(PROGRAM)
    declare(swarm, FIRST, 1)
    assert commands(swarm.make("up").stdout) == []
    for service, login in LOGINS:
        until(lambda: inside(swarm, service, login).strip() == "1", 300, login)  # noqa: B023
    assert not re.search("PASSWORD|_USER", warnings(swarm))


def test_each_kind_of_preview_prints_the_commands_without_a_password(swarm):
    declare(swarm, SECOND, 2)
    of_shop = ["shop_maria", "shop_maria", "shop_pg", "shop_random"]
    for text, services in (
        (warnings(swarm), ["own_db", *of_shop]),
        (swarm.preview()[0], ["own_db", *of_shop]),
        (cli(swarm, "deploy shop --dry-run").stdout, of_shop),
    ):
        assert sorted(service for _, service in commands(text)) == services
        assert not re.search(f"warning.*({FIRST}|one's)|({FIRST}|one's).*bash", text)


def test_the_printed_commands_give_the_databases_their_new_passwords(swarm):
    done = cli(swarm, "up --yes")
    for service, login in LOGINS:
        until(lambda: re.search("Access denied|authentication failed", inside(swarm, service, login)), 120, login)  # noqa: B023
    (swarm.project / "former").write_text(f"{FIRST}\n")
    for command, service in commands(done.stdout + done.stderr):
        # In a terminal, psql would ask for the password.
        line = shlex.join(["script", "-qec", command, "/dev/null"]) if service == "shop_pg" else f"{command} < former"
        assert "changed" in swarm.run("sh", "-c", line).stdout
    assert [inside(swarm, service, login).strip() for service, login in LOGINS] == ["1"] * len(LOGINS)


def test_the_variables_of_backup_are_checked_by_plain_pulumi_and_by_deploy(swarm):
    env = {"BACKUP_REPOSITORY": "/repository", "BACKUP_VOLUMES": "shop_pg own_data shop_mario"}
    declare(swarm, SECOND, 2, {"backup": {"env": {**env, "BACKUP_KEEP": "30d"}}})
    done = swarm.pulumi("preview", "--stack", "lab", check=False)
    assert done.returncode and "BACKUP_KEEP" in done.stdout + done.stderr
    declare(swarm, SECOND, 2, {"backup": {"env": env}})
    (warning,) = (
        line for line in cli(swarm, "deploy backup --dry-run").stdout.splitlines() if "BACKUP_VOLUMES" in line
    )
    assert "shop_mario" in warning


def test_a_host_with_another_data_root_is_named_and_portainer_finds_its_volumes(swarm):
    (fleet := Fleet(swarm, swarm.project)).add({"pi": "192.168.4.101"})
    swarm.run("lab", "images", "busybox:1.37.0", timeout=IMAGE_BUILD_TIMEOUT)
    move = "rm -rf /var/lib/docker/volumes; echo '%s' > /etc/docker/daemon.json"
    daemon = json.loads(fleet.ssh("pi", "cat /etc/docker/daemon.json || echo {}")) | {
        "data-root": "/var/lib/docker/moved"
    }
    daemon |= {"registry-mirrors": ["http://192.168.2.20:5000"], "insecure-registries": ["192.168.2.20:5000"]}
    fleet.ssh("pi", f"systemctl stop docker.socket docker; {move % json.dumps(daemon)}; systemctl start docker")
    agent = {"image": "busybox:1.37.0", "volumes": ["/var/lib/docker/volumes:/volumes"], "deploy": {"mode": "global"}}
    write(swarm, "each", {"compose.yaml": json.dumps({"services": {"agent": agent}})})
    declare(swarm, SECOND, 2, {"each": {}}, nodes={"pi": fleet.entry("pi")})
    assert re.search(r"each_agent: /var/lib/docker/volumes \D* on pi,", warnings(swarm))

    portainer = yaml.safe_load((ROOT / "stacks/portainer/compose.yaml").read_text())["services"]["agent"]
    script = (
        portainer["entrypoint"][2].replace("$$", "$").replace("./agent", "cat /var/lib/docker/volumes/mine/_data/file")
    )
    options = " ".join(f"-v {mount}" for mount in portainer["volumes"])
    run = "docker run --rm --network none"
    image = "busybox:1.37.0"
    for ssh in (lambda line: swarm.ssh(ADDRESS[MANAGER], line), lambda line: fleet.ssh("pi", line)):
        ssh(f"{run} -v mine:/mine {image} sh -c 'echo found > /mine/file'")
        assert ssh(f"{run} {options} {image} sh -c {shlex.quote(script)}").strip() == "found"
