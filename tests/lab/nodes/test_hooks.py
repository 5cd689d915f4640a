"""Hooks run at the right points before and after a node joins, and the join waits until they succeed."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, Project
from tests.lab.support import kill, until

pytestmark = pytest.mark.long

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
STATE = "docker info --format '{{.Swarm.LocalNodeState}}'"
KEY = "tskey-of-the-lab"
#: Runs on the manager, and records the message of a leaving node.
LISTEN = """
cat > /root/listen.py <<END
import socket
with socket.create_server(("", 7777)) as server:
    open("/root/told", "wb").write(server.accept()[0].recv(99))
END
systemd-run --quiet python3 /root/listen.py
"""
SEND_STATE = f"""
python3 -c "import socket; socket.create_connection(('{ADDRESS[MANAGER]}', 7777)).sendall(b'$({STATE})')"
"""

AFTER_UP = {"hooks": {"afterUp": "docker node ls --format '{{.Hostname}}' | wc -l >> /root/up"}}
#: Cluster-wide hooks that run locally in the project folder.
LOCAL_HOOKS = {
    "hooks": {
        "local": True,
        "env": {"ZONE": "example.org"},
        "afterJoin": "echo $NODE_ADDRESS > $NODE_NAME.$ZONE",
        "beforeLeave": "rm $NODE_NAME.$ZONE",
        "afterUp": "echo smoke test passed",
    }
}


def records(swarm: Project) -> dict[str, str]:
    return {file.name.partition(".")[0]: file.read_text().strip() for file in swarm.project.glob("*.example.org")}


def after_up_runs(swarm: Project) -> int:
    """Return how often the afterUp hook has run."""
    return len(swarm.ssh(ADDRESS[MANAGER], "cat /root/up 2>/dev/null || true").split())


@pytest.fixture(scope="module")
def project(clusters: ClusterFactory) -> Project:
    """A project whose nodes are declared but not yet created."""
    return clusters.project(NODES)


def test_hooks_run_in_order_and_a_failed_before_join_hook_blocks_the_join(project: Project) -> None:
    def declare(before: str) -> None:
        hooks = {"beforeJoin": before, "afterJoin": f"{STATE} > /root/after", "beforeLeave": SEND_STATE}
        nodes = {WORKER: {"hooks": {**hooks, "secrets": {"VPN": "vpn_key"}}}, MANAGER: AFTER_UP}
        project.declare(nodes=nodes, cluster=LOCAL_HOOKS, secrets={"vpn_key": KEY})

    declare("echo out of paper, $VPN >&2; exit 3")
    failed = project.make("up", check=False)
    output = failed.stdout + failed.stderr
    assert (
        failed.returncode != 0 and f"running hooks.beforeJoin on {WORKER}" in output and "out of paper, (VPN)" in output
    ), output
    assert [*project.members()] == [MANAGER] and after_up_runs(project) == 0

    declare(f"{STATE} > /root/before; echo $VPN >> /root/before")
    assert project.make("up").stdout.count("smoke test passed") == 1
    assert records(project) == {name: ADDRESS[name] for name in NODES}
    assert project.ssh(ADDRESS[WORKER], "cat /root/before /root/after").split() == ["inactive", KEY, "active"]
    hook_resources = [r for r in project.state()["resources"] if r["type"].endswith(("BeforeJoin", "InSwarm"))]
    assert len(hook_resources) == 4 and KEY not in json.dumps(hook_resources)
    assert after_up_runs(project) == 1, "the hook ran once, after both nodes joined"
    assert project.steps() == {}

    project.ssh(ADDRESS[MANAGER], LISTEN)
    project.declare(nodes={WORKER: None, MANAGER: AFTER_UP}, cluster=LOCAL_HOOKS)
    project.make("up")
    assert after_up_runs(project) == 2 and [*records(project)] == [MANAGER]
    assert project.ssh(ADDRESS[MANAGER], "cat /root/told") == "active", "the hook ran before the node left"


def test_the_hook_of_a_killed_run_is_stopped_and_runs_again(project: Project) -> None:
    pid_file = project.project / "begun"
    slow = {"hooks": {"local": True, "beforeJoin": "[ -e begun ] || { echo $$ > begun; sleep 600; }; touch ended"}}
    project.declare(nodes={WORKER: slow}, cluster=LOCAL_HOOKS, os={"firewall": {"proxmox": True}})
    up = project.start("make", "--silent", "up", log=project.folder / "killed.log")
    shell = until(lambda: pid_file.exists() and pid_file.read_text().strip(), 300, "the hook")
    kill(project, up.pid, whole_group=False)
    assert up.wait(60) != 0
    project.make("up")
    assert (project.project / "ended").exists() and not Path("/proc", shell).exists()
    assert [row[:2] for row in project.summary()] == [(name, "Ready") for name in NODES]


def test_before_leave_runs_for_a_rebuild_but_not_when_the_hook_is_removed(project: Project) -> None:
    rebuilt = {WORKER: {"generation": 2}}
    project.declare(nodes=rebuilt, cluster=LOCAL_HOOKS)
    assert re.findall(r"(\S+) runs hooks.beforeLeave", project.make("up").stdout) == [WORKER]
    project.declare(nodes=rebuilt)
    project.up()
    assert set(records(project)) == set(NODES)
