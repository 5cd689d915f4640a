"""Events in Proxmox VE that affect a node's VM: backups, protection, devices, extra disks and host failures."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab.paths import Paths
from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import LabShell, until

pytestmark = pytest.mark.long

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
#: Shared storage on a file server.
SHARED: dict[str, Any] = {"hosts": {"pve01": {"datastore": "nas", "snippets": "nas"}}}
HA: dict[str, Any] = {"default": {"ha": {}}}
#: Logs in as root, because only root can set and remove locks.
SET_CONFIG = """
import sys
from pathlib import Path
from proxmox_swarm.proxmox.api.first_login import FirstLogin, fingerprint_of
at, (path, file, *change) = "https://192.168.2.11:8006", sys.argv[1:]
login = FirstLogin(at, fingerprint_of(at), "root@pam", Path(file).read_text().strip())
login.change("PUT", path, dict(pair.split("=", 1) for pair in change))
"""


@pytest.fixture(scope="module")
def swarm(site: LabShell, clusters: ClusterFactory) -> Project:
    """Both nodes, with their disks on shared storage."""
    project = clusters.project(NODES)
    site.run("lab", "up")
    project.add_file_server("nas")
    project.declare(proxmox=SHARED)
    project.make("up")
    return project


def _declare(swarm: Project, **worker: Any) -> None:
    swarm.declare(proxmox=SHARED, nodes={WORKER: worker})


def _set_config(swarm: Project, *change: str) -> None:
    password = Paths(swarm.folder).secrets / "root-password"
    swarm.exec(".venv/bin/python", "-c", SET_CONFIG, f"nodes/pve01/qemu/{VM_ID[WORKER]}/config", str(password), *change)


@contextmanager
def _backup_lock(swarm: Project) -> Iterator[None]:
    _set_config(swarm, "lock=backup")
    try:
        yield
    finally:
        _set_config(swarm, "delete=lock", "skiplock=1")


def _boot_time(swarm: Project) -> str:
    return swarm.ssh(ADDRESS[WORKER], 'cut -d" " -f22 /proc/1/stat')


def _boot_disk(swarm: Project) -> str:
    return str(swarm.configuration(VM_ID[WORKER])["scsi0"]).partition(":")[0]


def test_a_change_during_a_backup_is_refused_with_instructions(swarm: Project) -> None:
    before = _boot_time(swarm)
    _declare(swarm, memory=0.5)
    with _backup_lock(swarm):
        failed = swarm.make("up", check=False)
        assert failed.returncode != 0
        assert "VM is locked (backup)" in failed.stdout and "`qm unlock`" in failed.stdout
        assert _boot_time(swarm) == before
        assert [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 2
    swarm.move_disk(VM_ID[WORKER], "scsi0", "local-lvm")
    swarm.make("up")
    assert _boot_time(swarm) != before
    assert _boot_disk(swarm) == "local-lvm", "a manually moved disk is not moved back"


def test_no_node_is_stopped_without_a_proxmox_quorum(swarm: Project) -> None:
    before = _boot_time(swarm)
    for host in ("pve02", "pve03"):
        swarm.faults.add("host-down", host=host)
    try:
        swarm.make("up")
        _declare(swarm, memory=1)
        failed = swarm.make("up", check=False)
    finally:
        for host in ("pve02", "pve03"):
            swarm.faults.host_up(host)
    assert failed.returncode != 0
    assert "quorum" in failed.stdout and "`pvecm status`" in failed.stdout, failed.stdout
    assert _boot_time(swarm) == before
    assert [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 2
    _declare(swarm, memory=0.5)
    swarm.make("up")
    assert _boot_time(swarm) == before


def test_a_rebuild_waits_until_the_backup_lock_is_released(swarm: Project, tmp_path: Path) -> None:
    _declare(swarm, memory=0.5, generation=2)
    before, log = _boot_time(swarm), tmp_path / "up.log"
    with _backup_lock(swarm):
        up = swarm.start("make", "--silent", "up", log=log)
        message = f"{WORKER} is waiting: VM {VM_ID[WORKER]} '{WORKER}' on pve01 is locked (backup)"
        until(lambda: message in log.read_text(), 120, message)
        assert _boot_time(swarm) == before
        assert [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 2
    assert up.wait(300) == 0, log.read_text()
    assert _boot_time(swarm) != before
    assert _boot_disk(swarm) == "nas", "the disk is on the declared storage"


def test_a_vm_protected_in_proxmox_stays_protected_and_is_not_rebuilt(swarm: Project) -> None:
    _set_config(swarm, "protection=1")
    swarm.refresh()
    assert swarm.steps() == {}
    before = _boot_time(swarm)
    _declare(swarm, memory=0.5, generation=3)
    failed = swarm.make("up", check=False)
    assert failed.returncode != 0
    assert f"`qm set {VM_ID[WORKER]} --protection 0`" in failed.stdout, failed.stdout
    assert _boot_time(swarm) == before
    assert [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 2
    _set_config(swarm, "protection=0")
    swarm.make("up")
    assert _boot_time(swarm) != before


def test_options_set_manually_in_proxmox_are_kept(swarm: Project) -> None:
    """A token is not allowed to remove some of these options, so trying to would fail every run."""
    options = ("startup=order=3,up=60", "usb0=host=10c4:ea60", "affinity=0-1", "vga=serial0", "watchdog=i6300esb")
    options = (*options, "tags=ann;swarm-lab")
    notes = f"ask Ann before a change\n{swarm.configuration(VM_ID[WORKER])['description']}"
    options = (*options, f"description={notes}")
    _set_config(swarm, *options)
    swarm.refresh()
    assert swarm.steps() == {}
    _set_config(swarm, "tags=ann")  # removes the stack's tag, which identifies its VMs in listings
    _declare(swarm, memory=1, generation=3)
    swarm.make("up")
    config = swarm.configuration(VM_ID[WORKER])
    assert {pair.partition("=")[::2] for pair in options} <= {(key, str(value)) for key, value in config.items()}
    assert config["memory"] == "1024"


def _vms_run_on(swarm: Project, *hosts: str) -> bool:
    """Return whether both VMs are running on these hosts."""
    places = swarm.vm_hosts()
    return sorted(places) == sorted(NODES) and set(places.values()) <= set(hosts)


def _is_healthy(swarm: Project) -> bool:
    with suppress(AssertionError):  # the manager does not respond yet
        return [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 2
    return False


def test_ha_starts_vms_on_another_host_after_a_host_failure(swarm: Project) -> None:
    before = _boot_time(swarm)
    swarm.declare(proxmox=SHARED, pools=HA, nodes={WORKER: {"memory": 1, "generation": 3}})
    swarm.make("up")
    assert _boot_time(swarm) == before
    swarm.faults.add("host-down", host="pve01")
    until(lambda: _vms_run_on(swarm, "pve02", "pve03"), 60, "the VMs run on other hosts")
    until(lambda: _is_healthy(swarm), 120, "a healthy swarm")
    output = swarm.make("up").stdout
    assert all(re.search(rf"pve01 is offline: .*{name} \(now on pve0[23]\)", output) for name in NODES), output
    before = _boot_time(swarm)
    swarm.faults.host_up("pve01")
    until(lambda: _vms_run_on(swarm, "pve01"), 60, "the VMs run on their declared hosts")
    assert _boot_time(swarm) == before


def test_up_ignores_vms_that_ha_migrated_for_host_maintenance(swarm: Project) -> None:
    before = _boot_time(swarm)
    swarm.faults.add("maintenance", host="pve01")
    try:
        until(lambda: _vms_run_on(swarm, "pve02", "pve03"), 20, "the VMs run on other hosts")
        output = swarm.make("up").stdout
        assert _vms_run_on(swarm, "pve02", "pve03") and len(swarm.resources()) == len(NODES)
    finally:
        swarm.faults.host_up("pve01")
    assert "no change" in output and "Migrate it back" not in output, output
    assert re.search(rf"{WORKER} .*pve0[23]\b.*pve01 .*maintenance", output), output
    until(lambda: _vms_run_on(swarm, "pve01"), 20, "the VMs run on their declared hosts")
    assert "no change" in swarm.make("up").stdout
    assert _boot_time(swarm) == before


def test_a_rebuilt_vm_is_managed_by_ha_again(swarm: Project) -> None:
    before = _boot_time(swarm)
    swarm.declare(proxmox=SHARED, pools=HA, nodes={WORKER: {"memory": 1, "generation": 4}})
    output = swarm.make("up").stdout
    assert _boot_time(swarm) != before
    assert "--description $'ask Ann before a change\\n" in output, output
    assert "--startup order=3,up=60 --tags 'ann;swarm-lab'" in output, output
    assert swarm.ha_resources() == {f"vm:{VM_ID[name]}": "pve01:1" for name in NODES}
    assert swarm.steps() == {}


def _memory(swarm: Project) -> int:
    """Return the current memory of the worker's VM in MiB."""
    return next(int(machine["maxmem"]) >> 20 for machine in swarm.resources() if machine["vmid"] == VM_ID[WORKER])


def test_a_renamed_host_does_not_rebuild_its_vms(swarm: Project) -> None:
    """The state and the settings refer to pve01 by its previous name."""
    creation_meta, nodes = swarm.configuration(VM_ID[WORKER])["meta"], {WORKER: {"memory": 0.75, "generation": 4}}
    swarm.rename_host_in_state("pve01", "rack-1")
    old = {"hosts": {"pve01": None, "rack-1": SHARED["hosts"]["pve01"]}}
    named = {name: {**nodes.get(name, {}), "host": "rack-1"} for name in NODES}
    swarm.declare(proxmox=old, pools=HA, nodes=named)
    failed = swarm.make("up", check=False)
    assert failed.returncode != 0
    assert re.search(r"rack-1 .*pve01\b.*rack-1 .*pve01", failed.stdout), failed.stdout
    swarm.declare(proxmox=SHARED, pools=HA, nodes=nodes)
    swarm.make("up")
    assert swarm.configuration(VM_ID[WORKER])["meta"] == creation_meta, "the VM was not recreated"
    until(lambda: _memory(swarm) == 768, 20, "the VM is listed with its new memory")


def test_a_start_order_is_set_on_a_running_vm_and_kept_when_the_setting_is_removed(swarm: Project) -> None:
    def apply_startup(**keys: Any) -> str:
        swarm.declare(proxmox=SHARED, pools=HA, nodes={WORKER: {"memory": 0.75, "generation": 4, **keys}})
        swarm.make("up")
        return str(swarm.configuration(VM_ID[WORKER])["startup"])

    assert apply_startup(startup={"order": 2, "up": 30, "down": 90}) == "order=2,up=30,down=90"
    before = _boot_time(swarm)
    assert apply_startup(startup={"order": 0}) == "order=0"
    assert "no change" in swarm.make("up").stdout
    assert apply_startup() == "order=0"
    assert _boot_time(swarm) == before
    assert "startup" not in swarm.configuration(VM_ID[MANAGER])


def test_a_manually_added_disk_is_kept_and_blocks_a_rebuild(swarm: Project) -> None:
    _set_config(swarm, "scsi1=tank:5")
    before = _boot_time(swarm)
    swarm.make("up")
    assert swarm.configuration(VM_ID[WORKER])["scsi1"].startswith(f"tank:vm-{VM_ID[WORKER]}-disk-0")
    assert _boot_time(swarm) == before
    _declare(swarm, generation=5)
    failed = swarm.make("up", check=False)
    assert failed.returncode != 0
    assert f"scsi1 (tank:vm-{VM_ID[WORKER]}-disk-0)" in failed.stdout, failed.stdout
    assert _boot_time(swarm) == before
