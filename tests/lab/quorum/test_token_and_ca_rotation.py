"""Rotating the join tokens and the root CA with a number in the settings, including old tokens and failures."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path
from typing import Any

from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import applied_steps, assert_healthy, kill, until

TIMEOUT = 60
MANAGER = ADDRESS["docker-app-1"]
#: The worker that leaves the swarm to try old tokens, and that is offline during a CA rotation.
SPARE = "swarmpit-mgmt"
NODES = [*MANAGERS, SPARE]


def cluster_of(swarm: Project) -> dict[str, Any]:
    """Return the swarm object from `docker info`, which equals ``GET /swarm`` without the tokens."""
    found: dict[str, Any] = json.loads(swarm.ssh(MANAGER, "docker info --format '{{json .Swarm.Cluster}}'"))
    return found


def token(swarm: Project, role: str) -> str:
    return swarm.ssh(MANAGER, f"docker swarm join-token -q {role}").strip()


def digest(swarm: Project) -> str:
    """Return the digest of the engine's root CA."""
    return ca_digest36(cluster_of(swarm)["TLSInfo"]["TrustRoot"])


def rotation_count(swarm: Project) -> int:
    """Return the engine's count of forced CA rotations."""
    return int(cluster_of(swarm)["Spec"]["CAConfig"].get("ForceRotate", 0))


def ids(swarm: Project) -> dict[str, str]:
    return {name: node["ID"] for name, node in swarm.nodes().items()}


def assert_converged(swarm: Project) -> None:
    """Assert that the swarm is healthy, and that neither `up` nor `refresh` finds a change."""
    assert_healthy(swarm)
    swarm.up("--expect-no-changes")
    swarm.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab", "--expect-no-changes")


def test_tokens_rotate_independently_without_changing_members_and_old_tokens_are_refused(swarm: Project) -> None:
    members, old = ids(swarm), {role: token(swarm, role) for role in ("worker", "manager")}
    swarm.declare(cluster={"rotate": {"worker": 2}})
    assert swarm.steps() == applied_steps(swarm.up().stdout) == {"TokenRotation worker-token": "update"}
    assert token(swarm, "worker") != old["worker"] and token(swarm, "manager") == old["manager"]
    swarm.declare(cluster={"rotate": {"worker": 2, "manager": 7}})
    assert applied_steps(swarm.up().stdout) == {"TokenRotation manager-token": "update"}
    new = {role: token(swarm, role) for role in old}
    assert all(new[role] != old[role] and new[role].split("-")[:3] == old[role].split("-")[:3] for role in old)
    assert ids(swarm) == members

    swarm.ssh(ADDRESS[SPARE], "docker swarm leave")
    for role in old:
        output = swarm.ssh(ADDRESS[SPARE], f"docker swarm join --token {old[role]} {MANAGER}:2377 2>&1 || true")
        assert "A valid join token is necessary to join this cluster" in output, output
    assert swarm.engine(ADDRESS[SPARE])["LocalNodeState"] == "inactive"
    assert applied_steps(swarm.up("--refresh").stdout) == {f"Member {SPARE}": "update"}, "and no second rotation"
    assert_healthy(swarm)
    assert {role: token(swarm, role) for role in old} == new


def test_a_lower_number_is_refused_in_preview(swarm: Project) -> None:
    swarm.declare(cluster={"rotate": {"worker": 2, "manager": 6}})
    preview = swarm.pulumi("preview", "--stack", "lab", check=False)
    assert preview.returncode != 0
    assert re.search(r"cluster\.rotate\.manager .*\b7 .* 6", preview.stdout + preview.stderr)
    swarm.declare(cluster={"rotate": {"worker": 2, "manager": 7}})


def test_the_root_ca_is_rotated_repeatedly_without_restarting_tasks(swarm: Project) -> None:
    swarm.add_image()
    swarm.ssh(MANAGER, "docker service create --quiet --no-resolve-image --mode global --name web sleeper")
    until(lambda: len(swarm.tasks("web", MANAGER)) == len(NODES), TIMEOUT, "a task on each node")
    members, tasks, digests = ids(swarm), swarm.tasks("web", MANAGER), [swarm.outputs()["caDigest"]]
    assert digests == [digest(swarm)]
    for number in (2, 5):
        rotate(swarm, number)
        output = swarm.up().stdout
        assert applied_steps(output) == {"CaRotation ca": "update"}
        assert all(re.search(f"{name}: .*certificate .*CA", output) for name in NODES), output
        assert not cluster_of(swarm)["RootRotationInProgress"]
        digests.append(swarm.outputs()["caDigest"])
        assert digests[-1] == digest(swarm) == token(swarm, "worker").split("-")[2]
        roots = {node["Description"]["TLSInfo"]["TrustRoot"] for node in swarm.nodes().values()}
        assert [ca_digest36(root) for root in roots] == [digests[-1]]
    assert len(set(digests)) == 3 and rotation_count(swarm) == 2
    assert_converged(swarm)
    assert (ids(swarm), swarm.tasks("web", MANAGER)) == (members, tasks)
    swarm.ssh(MANAGER, "docker service rm web")


def rotate(swarm: Project, number: int, **more: Any) -> None:
    swarm.declare(cluster={"rotate": {"worker": 2, "manager": 7, "ca": number}, **more})


def test_the_root_ca_is_not_rotated_while_a_node_is_down(swarm: Project) -> None:
    swarm.faults.crash(VM_ID[SPARE])
    until(lambda: swarm.nodes()[SPARE]["Status"]["State"] == "down", TIMEOUT, "the node is down")
    rotate(swarm, 6)
    output = swarm.refused()
    assert f"{SPARE} ({ADDRESS[SPARE]}, down)" in output, output
    assert rotation_count(swarm) == 2 and not cluster_of(swarm)["RootRotationInProgress"]
    swarm.make("up")  # starts the VM, which unblocks the rotation
    assert rotation_count(swarm) == 3
    assert_healthy(swarm)


def test_a_killed_ca_rotation_is_resumed_and_not_restarted(swarm: Project, tmp_path: Path) -> None:
    """A worker that cannot reach any manager blocks the rotation. It counts as ready for three heartbeats."""
    rotate(swarm, 6, dispatcherHeartbeat="60s")
    swarm.up()
    time.sleep(6)  # nodes receive the new interval with their next heartbeat
    rotate(swarm, 7, dispatcherHeartbeat="60s")
    before = digest(swarm)
    first_run = swarm.start("make", "--silent", "up", log=tmp_path / "killed.log")
    with swarm.rules({ADDRESS[SPARE]: [f"OUTPUT -p tcp -d {ADDRESS[name]} --dport 2377 -j DROP" for name in MANAGERS]}):
        until(lambda: cluster_of(swarm)["RootRotationInProgress"], TIMEOUT, "the rotation")
        kill(swarm, first_run.pid, whole_group=True)
        assert first_run.wait(timeout=60) != 0
        assert cluster_of(swarm)["RootRotationInProgress"] and digest(swarm) == before
        second_run = swarm.start("make", "--silent", "up", log=tmp_path / "again.log")
        until(lambda: "; waiting for it to finish" in (tmp_path / "again.log").read_text(), TIMEOUT, "the second run")
        assert rotation_count(swarm) == 4
    assert second_run.wait(timeout=120) == 0, (tmp_path / "again.log").read_text()
    assert rotation_count(swarm) == 4 and not cluster_of(swarm)["RootRotationInProgress"]
    assert digest(swarm) != before
    assert_converged(swarm)
