"""A worker that is cut off, powered off, on another host or not to be trusted: it is kept and told, and quiet when back."""

from __future__ import annotations

import json
import re

from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import assert_whole, user_labels

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
LABELS = {"portainer.data": "true"}


def assert_as_declared(swarm: Project) -> None:
    """The engines agree with the stack file, and so does state."""
    assert_whole(swarm, managers=1)
    assert user_labels(swarm.nodes()[WORKER]["Spec"]) == LABELS
    assert swarm.verdicts() == {}


def test_a_host_that_is_cut_off_is_kept_and_told_and_quiet_when_it_is_back(swarm: Project) -> None:
    node_id = swarm.members()[WORKER]["node_id"]
    swarm.faults.cut(VM_ID[WORKER])
    try:
        swarm.refresh()
        found = swarm.members()[WORKER]
        assert swarm.verdicts() == {WORKER: "unreachable"}
        assert found["node_id"] == node_id
        assert found["labels"] == LABELS
        assert "192.168.4.50" in found["detail"] or "port 22" in found["detail"], found["detail"]
        assert swarm.steps() == {f"Member {WORKER}": "update"}
    finally:
        swarm.faults.mend(VM_ID[WORKER])
    assert "no change" in swarm.make("up").stdout
    assert_as_declared(swarm)


def test_preview_says_what_becomes_of_a_machine_that_is_off(swarm: Project) -> None:
    swarm.faults.crash(VM_ID[WORKER])
    changes = json.loads(swarm.run("proxmox-swarm", "plan", "--format", "json").stdout)["changes"]
    assert [change["impact"] for change in changes if change["names"] == [WORKER]] == ["change"]
    drift = swarm.run("proxmox-swarm", "drift", check=False)
    assert drift.returncode == 2 and f"node {WORKER}: " in drift.stdout, drift.stdout + drift.stderr
    assert swarm.steps("--refresh") == {"VmLegacy swarmpit-mgmt": "update", "Member swarmpit-mgmt": "update"}
    assert swarm.machines()[WORKER] == "stopped"
    swarm.make("up")
    assert_as_declared(swarm)


def test_a_machine_that_was_migrated_stays_where_it_is(swarm: Project) -> None:
    """Declared on pve01. To the provider it would have to be made anew there."""
    before = _ids(swarm)
    swarm.migrate(VM_ID[WORKER], "pve03")
    try:
        drift = swarm.run("proxmox-swarm", "drift", check=False)
        assert drift.returncode == 0 and re.search(f"{WORKER} .*pve03", drift.stdout), drift.stdout + drift.stderr
        said = swarm.make("up").stdout
        assert "no change" in said and re.search(rf"{WORKER} .*pve03\b.*pve01", said), said
        assert _ids(swarm) == before
    finally:
        swarm.migrate(VM_ID[WORKER], "pve01")
    assert "no change" in swarm.make("up").stdout
    assert_as_declared(swarm)


def test_a_host_key_that_changed_on_the_machine_is_refused(swarm: Project) -> None:
    address = ADDRESS[WORKER]
    careless = ("-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null")
    before = _ids(swarm)
    swarm.ssh(
        address,
        "cd /etc/ssh && mkdir kept && cp -p ssh_host_ed25519_key* kept/ && rm ssh_host_ed25519_key* &&"
        " ssh-keygen -q -t ed25519 -N '' -f ssh_host_ed25519_key && systemctl restart ssh",
    )
    try:
        swarm.refresh()
        assert swarm.verdicts() == {WORKER: "unreachable"}
        assert "pinned" in swarm.members()[WORKER]["detail"]
        said = swarm.refused()
        assert WORKER in said and address in said, said
        assert "host key" in said and "pinned" in said, said
    finally:
        script = "cd /etc/ssh && mv -f kept/* . && rmdir kept && systemctl restart ssh"
        swarm.exec("ssh", *careless, f"ansible@{address}", "sudo", "-n", "sh", "-c", f"'{script}'")
    swarm.up("--refresh")
    assert _ids(swarm) == before
    assert_as_declared(swarm)


def _ids(swarm: Project) -> dict[str, str]:
    return {name: node["ID"] for name, node in swarm.nodes().items()}
