"""A disconnected, stopped, migrated or untrusted worker is kept and reported, and causes no change once it is back."""

from __future__ import annotations

import json
import re

from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import assert_healthy, user_labels

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
LABELS = {"portainer.data": "true"}


def assert_as_declared(swarm: Project) -> None:
    """Assert that the engines and the state match the stack file."""
    assert_healthy(swarm, managers=1)
    assert user_labels(swarm.nodes()[WORKER]["Spec"]) == LABELS
    assert swarm.verdicts() == {}


def test_a_disconnected_node_is_kept_and_reported_and_needs_no_change_when_it_reconnects(swarm: Project) -> None:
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


def test_plan_drift_and_preview_report_a_stopped_vm(swarm: Project) -> None:
    swarm.faults.crash(VM_ID[WORKER])
    changes = json.loads(swarm.run("proxmox-swarm", "plan", "--format", "json").stdout)["changes"]
    assert [change["impact"] for change in changes if change["names"] == [WORKER]] == ["change"]
    drift = swarm.run("proxmox-swarm", "drift", check=False)
    assert drift.returncode == 2 and f"node {WORKER}: " in drift.stdout, drift.stdout + drift.stderr
    assert swarm.steps("--refresh") == {"VmLegacy swarmpit-mgmt": "update", "Member swarmpit-mgmt": "update"}
    assert swarm.machines()[WORKER] == "stopped"
    swarm.make("up")
    assert_as_declared(swarm)


def test_a_migrated_vm_stays_on_its_new_host(swarm: Project) -> None:
    """The VM is declared on pve01, so the provider alone would recreate it there."""
    before = _ids(swarm)
    swarm.migrate(VM_ID[WORKER], "pve03")
    try:
        drift = swarm.run("proxmox-swarm", "drift", check=False)
        assert drift.returncode == 0 and re.search(f"{WORKER} .*pve03", drift.stdout), drift.stdout + drift.stderr
        output = swarm.make("up").stdout
        assert "no change" in output and re.search(rf"{WORKER} .*pve03\b.*pve01", output), output
        assert _ids(swarm) == before
    finally:
        swarm.migrate(VM_ID[WORKER], "pve01")
    assert "no change" in swarm.make("up").stdout
    assert_as_declared(swarm)


def test_a_host_key_that_changed_on_the_machine_is_refused(swarm: Project) -> None:
    address = ADDRESS[WORKER]
    skip_host_key_check = ("-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null")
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
        output = swarm.refused()
        assert WORKER in output and address in output, output
        assert "host key" in output and "pinned" in output, output
    finally:
        script = "cd /etc/ssh && mv -f kept/* . && rmdir kept && systemctl restart ssh"
        swarm.exec("ssh", *skip_host_key_check, f"ansible@{address}", "sudo", "-n", "sh", "-c", f"'{script}'")
    swarm.up("--refresh")
    assert _ids(swarm) == before
    assert_as_declared(swarm)


def _ids(swarm: Project) -> dict[str, str]:
    return {name: node["ID"] for name, node in swarm.nodes().items()}
