"""Deleting VMs of a protected stack from an earlier release, while a storage and the recorded endpoint are offline."""

from __future__ import annotations

import os
import pty
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from proxmox_swarm.lab import Lab
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import assert_healthy, pending, task_runs, until

pytestmark = pytest.mark.scenario

#: Neither is on pve01, which has the first endpoint. The worker is there to be rebuilt.
MANAGER, WORKER = "docker-app-2", "docker-infra-3"
HOLDER_ID = VM_ID[WORKER] + 500
FLAG = "deleteUnreferencedDisksOnDestroy"
DESTROY = ("proxmox-swarm", "destroy")


def declare(project: Project, generation: int = 1, **change) -> None:
    worker = {"data": 2, "generation": generation, "startup": {"order": 3}}
    project.declare(proxmox={"protect": None}, nodes={WORKER: worker}, **change)


@pytest.fixture(scope="module")
def stack(clusters) -> Project:
    project = clusters.project([MANAGER, WORKER])
    declare(project, os={"dns": None})
    project.make("up")
    return project


def revert_to_earlier_release(project: Project) -> None:
    """Give the state the provider's defaults, which earlier releases did not override."""

    def change(deployment) -> None:
        for resource in deployment["resources"]:
            for key, default in ((FLAG, True), ("uploadTimeout", 600)):
                if key in resource.get("outputs", {}):
                    resource["inputs"][key] = resource["outputs"][key] = default

    project._edit_state(change)


def tasks(project: Project) -> list[str]:
    return [entry["type"] for entry in Lab(project.folder).record() if entry.get("event") == "task-start"]


def protected(project: Project) -> set[str]:
    return {resource["urn"] for resource in project.state()["resources"] if resource.get("protect")}


def destroy_interactively(project: Project, typed: str) -> tuple[int, str]:
    """Run ``destroy`` on a terminal, type an answer, and return the exit status and output."""
    parent_fd, child_fd = pty.openpty()
    shown = b""
    with project.open(*DESTROY, terminal=child_fd) as process:
        os.close(child_fd)
        os.write(parent_fd, f"{typed}\n".encode())
        with suppress(OSError):  # the last process has closed the terminal
            while chunk := os.read(parent_fd, 4096):
                shown += chunk
    os.close(parent_fd)
    return process.returncode, shown.decode()


def test_a_data_disk_is_in_the_backup_of_its_node_only(stack: Project) -> None:
    holder, node = stack.configuration(HOLDER_ID)["scsi0"], stack.configuration(VM_ID[WORKER])["scsi1"]
    assert holder.partition(",")[0] == node.partition(",")[0]
    assert "backup=0" in holder and "backup=0" not in node


def test_the_upgrade_and_new_name_servers_touch_no_vm(stack: Project) -> None:
    revert_to_earlier_release(stack)
    declare(stack)
    before = tasks(stack), stack.configuration(VM_ID[WORKER])
    steps = stack.steps()
    assert set(steps.values()) == {"update"}
    assert {step.split()[0] for step in steps} == {"VmLegacy", "HostState"}
    stack.up()
    assert (tasks(stack), stack.configuration(VM_ID[WORKER])) == before
    assert {r["outputs"][FLAG] for r in stack.state()["resources"] if FLAG in r.get("outputs", {})} == {False}


def test_the_first_up_of_an_old_state_rebuilds_while_a_storage_is_offline(stack: Project) -> None:
    revert_to_earlier_release(stack)
    stack.faults.add("storage-offline")
    declare(stack, generation=2)
    output = stack.make("up").stdout
    assert tasks(stack).count("qmdestroy") == 1
    assert_healthy(stack, managers=1, address=ADDRESS[MANAGER])
    assert stack.configuration(VM_ID[WORKER])["nameserver"] == "192.168.2.4 192.168.4.5 192.168.4.6"
    assert "nameserver" not in stack.configuration(VM_ID[MANAGER])
    assert "--startup" not in output
    assert stack.steps() == {}


def test_a_refresh_without_the_recorded_endpoint_leads_to_no_change_of_a_vm(stack: Project) -> None:
    stack.faults.add("api-down", host="pve01")
    stack.exec("proxmox-swarm", "refresh")
    assert stack.steps() == {}
    assert {r["inputs"].get(FLAG) for r in stack.state()["resources"] if FLAG in r.get("outputs", {})} == {False}
    stack.faults.clear()
    assert stack.steps() == {"proxmoxve proxmox": "update"}
    stack.up()


def test_nothing_is_deleted_without_the_stacks_name(stack: Project) -> None:
    before = stack.state()
    assert "--confirm lab" in stack.exec(*DESTROY, "--yes", check=False).stderr
    code, shown = destroy_interactively(stack, "yes")
    assert code == 1
    assert all(word in shown for word in (MANAGER, f"{VM_ID[WORKER]} on pve03", "2 GiB", str(HOLDER_ID))), shown
    assert stack.state() == before


def test_a_failed_destroy_leaves_the_rest_protected(stack: Project) -> None:
    before = protected(stack)
    stack.faults.add("fail", task="qmdestroy", host="pve03", count=99, message="no space left on device")
    failed = stack.make("down", check=False)
    assert failed.returncode != 0 and "no space left on device" in failed.stdout
    stack.faults.clear()
    left = {resource["urn"] for resource in stack.state()["resources"]}
    assert protected(stack) == before & left
    assert any(urn.endswith(f"::{WORKER}-data") for urn in protected(stack))
    assert stack.exec(*DESTROY, "--yes", check=False).returncode == 1


def test_sigterm_leaves_no_process_and_no_lock(stack: Project) -> None:
    stack.faults.add("slow", task="qmdestroy", host="pve03", seconds=25)
    with stack.open(*DESTROY, "--confirm", "lab") as process:
        until(lambda: task_runs(stack, "qmdestroy"), 120, "the deletion of a VM")
        session = (stack.folder / "run" / "session").read_text().split()[0]
        process.terminate()
        assert process.wait(timeout=20) == -signal.SIGTERM
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            state, _, _, its_session, *_ = stat.read_text().rpartition(")")[2].split()
            assert its_session != session or state == "Z", stat.read_text()
    assert pending(stack, "VmLegacy", WORKER, "deleting")
    assert not [*(stack.folder / "state" / ".pulumi" / "locks").rglob("*.json")]


def test_destroy_finishes_without_the_recorded_endpoint_and_with_a_storage_offline(stack: Project) -> None:
    """Proxmox VE has finished the deletion that the last step interrupted, so the state has a VM that is gone."""
    until(lambda: WORKER not in stack.machines(), 60, "the end of the interrupted deletion")
    revert_to_earlier_release(stack)
    stack.faults.add("storage-offline")
    stack.faults.add("api-down", host="pve01")
    code, shown = destroy_interactively(stack, "lab")
    assert code == 0, shown
    stack.faults.clear()
    assert (stack.resources(), stack.stored(), stack.state().get("resources") or []) == ([], [], [])
    stack.exec(*DESTROY)
