"""`volumes move` takes data and its services to another node, also if it fails or is killed. Containers check the data."""

from __future__ import annotations

import json
import re
import shlex
from typing import Any

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.stacks.test_data_homes import wiki  # noqa: F401
from tests.lab.support import until

pytestmark = pytest.mark.scenario

#: The second node has its volumes on a data disk.
NODES = ["docker-app-1", "docker-infra-1"]
FIRST, SECOND = NODES
MANAGER = ADDRESS[FIRST]
IMAGE = "busybox:1.37.0"
VOLUME = "/var/lib/docker/volumes/shop_data/_data"
USERS = ("db", "once", "slow")

#: Like a database, this server needs a few seconds to write its last data.
SERVER = "trap 'sleep 2; echo stop >>/data/$$0; exit 0' TERM; echo start >>/data/$$0; sleep 9999 & wait"
FILL = f"""
mkdir -p {VOLUME}/base/1 && cd {VOLUME}/base
head -c 30000000 /dev/urandom >1/table && ln 1/table same
truncate -s 2G sparse && chown -R 999:998 .. && chmod 700 .. && chmod 2750 1
"""
#: Only the links of files are counted, because file systems count those of folders differently.
DESCRIBE = f"""
cd {VOLUME}/base && sha256sum 1/table && du -k sparse && stat -c '%u:%g %a' ..
find . -printf '%P %U:%G %m %T@\\n' | sort
find . -type f -printf '%P %n\\n' | sort
"""


@pytest.fixture(scope="module")
def shop(swarm: Project) -> Project:
    swarm.run("lab", "images", IMAGE)
    swarm.ssh(MANAGER, "mkdir -p /srv/shop/files /srv/shop/bound && touch /srv/shop/file.json")
    declare(swarm, f"node.hostname == {FIRST}")
    swarm.up()
    swarm.ssh(MANAGER, FILL)
    return swarm


def declare(swarm: Project, *constraints: str) -> None:
    def service(name: str, volumes: list[str], script: str = SERVER, **deploy: Any) -> dict[str, Any]:
        deploy = {"endpoint_mode": "dnsrr", **deploy}
        return {name: {"image": IMAGE, "command": ["sh", "-c", script, name], "volumes": volumes, "deploy": deploy}}

    paths = ["/srv/shop/files:/files", "bound:/bound", "/srv/shop/file.json:/file.json"]
    services = {
        **service("db", ["data:/data", *paths], placement={"constraints": list(constraints)}),
        **service("once", ["data:/data"], restart_policy={"condition": "none"}),
        **service("slow", ["bound:/data"], restart_policy={"condition": "on-failure", "delay": "1h"}),
        **service("job", ["data:/data"], "echo ran >>/data/job", mode="replicated-job"),
        **service("other", ["other:/data"]),
    }
    bound = {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/shop/bound"}}
    compose = {"services": services, "volumes": {"data": {}, "other": {}, "bound": bound}}
    (swarm.project / "shop.json").write_text(json.dumps(compose))
    swarm.declare(stacks={"shop": {"file": "shop.json"}})


def run(swarm: Project, line: str, *, fails: bool = False) -> str:
    done = swarm.exec("proxmox-swarm", *shlex.split(line), "--stack", "lab", check=False)
    output = done.stdout + done.stderr
    print(f"$ {line}\n{output}")
    assert (done.returncode != 0) == fails and "Traceback" not in output, output
    return output


def follow(swarm: Project, message: str, word: str = "") -> str:
    """Run the first `volumes move` command in a message that contains ``word``."""
    return run(swarm, next(line for line in re.findall(r"(volumes move [^`]+)`", message) if word in line))


def kill_at(swarm: Project, line: str, to: str) -> None:
    """Start a move, and kill it as soon as it prints a line that starts with ``line``."""
    with swarm.open("proxmox-swarm", "volumes", "move", "shop_data", "--to", to, "--stack", "lab") as process:
        assert process.stdout is not None
        assert any(printed.startswith(line) for printed in process.stdout)
        process.kill()


def inside(swarm: Project, node: str, script: str, service: str = "shop_db") -> str:
    return swarm.ssh(ADDRESS[node], f"docker exec $(docker ps -qf name={service}) sh -c {shlex.quote(script)}")


def write(swarm: Project, node: str, mark: str) -> None:
    inside(swarm, node, f"echo {mark} | tee /data/mark /files/mark /bound/mark /file.json")


def tasks(swarm: Project) -> dict[str, str]:
    """Return the node of each running task. The tasks of a node that is down keep the state "running"."""
    return swarm.tasks(" ".join(["--filter desired-state=running", *(f"shop_{name}" for name in USERS)]), MANAGER)


def assert_running(swarm: Project, node: str, mark: str) -> None:
    assert list(tasks(swarm).values()) == [node] * len(USERS)
    assert inside(swarm, node, "cat /data/mark /files/mark /bound/mark /file.json").split() == [mark] * 4
    for log in ("/data/db", "/data/once", "/bound/slow"):
        assert re.fullmatch("(start stop )*start", " ".join(inside(swarm, node, f"cat {log}").split())), log


def test_a_refused_move_stops_nothing(shop: Project) -> None:
    before = tasks(shop)
    assert f"node.hostname == {FIRST}" in run(shop, f"volumes move shop_data --to {SECOND}", fails=True)
    refusal = run(shop, f"stacks move shop_data --to {SECOND}", fails=True)
    assert "shop_db.1." in refusal and f"on {FIRST} (running)" in refusal
    declare(shop, f"node.hostname == {SECOND}")
    shop.ssh(MANAGER, f"docker run -d --name by-hand -v /srv/shop:/all {IMAGE} sleep 999")
    assert "by-hand" in run(shop, f"volumes move shop_data --to {SECOND}", fails=True)
    shop.ssh(MANAGER, "docker rm -f by-hand")
    assert tasks(shop) == before
    assert "shop_data" not in shop.ssh(ADDRESS[SECOND], "ls /var/lib/docker/volumes")


def test_the_move_that_up_suggests_for_a_new_constraint_needs_no_further_steps(shop: Project) -> None:
    write(shop, FIRST, "one")
    before, other = shop.ssh(MANAGER, DESCRIBE), shop.tasks("shop_other", MANAGER)
    follow(shop, shop.up(check=False).stdout)
    assert_running(shop, SECOND, "one")
    assert shop.ssh(ADDRESS[SECOND], DESCRIBE) == before == shop.ssh(MANAGER, DESCRIBE)
    labels = json.loads(shop.ssh(ADDRESS[SECOND], "docker volume inspect -f '{{json .Labels}}' shop_data"))
    assert labels["com.docker.stack.namespace"] == "shop"
    moved = tasks(shop)
    shop.up("--refresh")
    declare(shop)
    shop.up()
    assert (tasks(shop), shop.tasks("shop_other", MANAGER)) == (moved, other)
    assert inside(shop, SECOND, "cat /data/job").split() == ["ran"]
    run(shop, "status")


def test_the_list_shows_storage_homes_and_copies(shop: Project) -> None:
    listed = json.loads(run(shop, "volumes --json"))
    rows = {
        (one["name"], one["node"]): (one["storage"], one["state"], one["home"], one["copies"])
        for one in listed["volumes"] + listed["paths"]
    }
    assert rows["shop_data", SECOND] == ("data-disk", "in-use", SECOND, [FIRST])
    assert rows["shop_data", FIRST] == ("boot-disk", "left-behind", SECOND, [SECOND])
    for name in ("shop_bound", "/srv/shop/files"):
        assert rows[name, SECOND] == ("boot-disk", "in-use", SECOND, [FIRST])
        assert rows[name, FIRST] == ("boot-disk", "left-behind", SECOND, [SECOND])
    assert "/srv/shop/files" in run(shop, "volumes")


def test_a_failed_copy_starts_the_services_at_the_old_home(shop: Project) -> None:
    write(shop, SECOND, "two")
    broken = "#!/bin/sh\\necho tar: Input/output error >&2; exit 2\\n"
    shop.ssh(MANAGER, f"printf '{broken}' >/usr/local/bin/tar && chmod +x /usr/local/bin/tar")
    assert "Input/output error" in run(shop, f"volumes move shop_bound --to {FIRST}", fails=True)
    shop.ssh(MANAGER, "rm /usr/local/bin/tar")
    assert_running(shop, SECOND, "two")


def test_a_killed_move_can_be_cancelled(shop: Project) -> None:
    kill_at(shop, "copied;", FIRST)
    assert not tasks(shop)
    follow(shop, run(shop, "volumes"), f"--to {SECOND}")
    assert_running(shop, SECOND, "two")
    assert "arriving" not in shop.ssh(MANAGER, "ls /var/lib/docker/volumes /srv/shop")


def test_a_move_back_is_finished_after_kills_and_keeps_the_old_copy(shop: Project) -> None:
    write(shop, SECOND, "three")
    shop.declare(stacks={"shop": {"file": "shop.json"}}, nodes={SECOND: None})  # The source is only in the state now.
    for line in ("stopping", "copying", "keeping the previous", "copying /srv/shop/files", "the home of"):
        kill_at(shop, line, FIRST)
    until(lambda: len(tasks(shop)) == len(USERS), 120, "the services start without another command")
    assert_running(shop, FIRST, "three")
    write(shop, FIRST, "four")
    before = tasks(shop)
    run(shop, f"volumes move shop_data --to {FIRST}")
    assert_running(shop, FIRST, "four")
    assert tasks(shop) == before
    declare(shop)
    run(shop, "status")
    (kept,) = shop.ssh(MANAGER, "docker volume ls -qf name=shop_data.before-move").split()
    assert shop.ssh(MANAGER, f"docker run --rm -v {kept}:/old {IMAGE} cat /old/mark").split() == ["one"]
    assert inside(shop, FIRST, "cat /data/job").split() == ["ran"]


def test_a_path_moves_away_from_a_paused_node(shop: Project) -> None:
    shop.ssh(MANAGER, f"docker node update --availability pause {FIRST}")
    assert "shop_data" in run(shop, f"volumes move /srv/shop/files/ --to {SECOND}")
    shop.ssh(MANAGER, f"docker node update --availability active {FIRST}")
    assert_running(shop, SECOND, "four")


def test_the_old_copy_or_no_data_is_used_only_on_request(shop: Project) -> None:
    write(shop, SECOND, "five")
    shop.ssh(ADDRESS[SECOND], "systemctl stop docker.socket docker")
    listed = json.loads(shop.exec("proxmox-swarm", "volumes", "--json").stdout)
    assert {"key": "shop_data", "node": SECOND, "movingTo": None, "problem": "unreachable"} in listed["homes"]
    follow(shop, run(shop, f"volumes move shop_data --to {FIRST}", fails=True), "--existing")
    assert_running(shop, FIRST, "four")
    shop.ssh(ADDRESS[SECOND], "systemctl start docker")
    until(lambda: shop.ssh(MANAGER, "docker node ls").count("Ready") == 2, 60, "both nodes are ready")
    run(shop, f"volumes move shop_data --to {SECOND} --empty")
    assert inside(shop, SECOND, "ls /data; cat /files/mark").split() == ["db", "once", "four"]
    assert "five" in shop.ssh(ADDRESS[SECOND], "cat /var/lib/docker/volumes/shop_data.before-move-*/_data/mark")
    assert shop.ssh(MANAGER, f"cat {VOLUME}/mark").split() == ["four"]


def test_stacks_move_between_stacks_down_and_up_also_changes_the_home(shop: Project) -> None:
    write(shop, SECOND, "six")
    run(shop, "stacks down shop --yes")
    until(lambda: not shop.ssh(ADDRESS[SECOND], "docker ps -aq").strip(), 60, "the containers are removed")
    assert "--replace" in run(shop, f"stacks move shop_data --to {FIRST}", fails=True)
    assert f"The original is still on {SECOND}" in run(shop, f"stacks move shop_data --to {FIRST} --replace")
    run(shop, f"stacks move shop_data --to {FIRST} --from {SECOND} --remove-source")
    assert "shop_data" not in shop.ssh(ADDRESS[SECOND], "docker volume ls --quiet").split()
    declare(shop, f"node.hostname == {FIRST}")
    run(shop, "stacks up shop --yes")
    assert_running(shop, FIRST, "six")


def test_a_manually_created_service_moves_with_its_data(shop: Project) -> None:
    options = "--name extra --endpoint-mode dnsrr --stop-grace-period 1s --mount source=extra,target=/data"
    shop.ssh(MANAGER, f"docker service create --quiet {options} {IMAGE} sleep 9999")
    (source,) = shop.tasks("extra", MANAGER).values()
    (to,) = set(NODES) - {source}
    inside(shop, source, "echo kept >/data/mark", "extra")
    run(shop, f"volumes move extra --to {to}")
    assert inside(shop, to, "cat /data/mark", "extra").split() == ["kept"]


def test_a_service_of_a_second_project_moves_after_its_constraint_is_removed(shop: Project, wiki: Any) -> None:  # noqa: F811
    wiki("up", "--yes", "--skip-preview", node=FIRST)
    inside(shop, FIRST, "echo kept >/data/mark", "wiki_db")
    before = shop.tasks("wiki_db", MANAGER)
    assert f"node.hostname == {FIRST}" in run(shop, f"volumes move wiki_data --to {SECOND}", fails=True)
    wiki("up", "--yes", "--skip-preview")
    assert shop.tasks("wiki_db", MANAGER) == before
    run(shop, f"volumes move wiki_data --to {SECOND}")
    moved = shop.tasks("wiki_db", MANAGER)
    wiki("up", "--yes", "--skip-preview")
    assert shop.tasks("wiki_db", MANAGER) == moved
    assert inside(shop, SECOND, "cat /data/mark", "wiki_db").split() == ["kept"]
