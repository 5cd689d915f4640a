"""The preflight and removal checks after a manual change in Proxmox VE."""

import re
import time

import pytest

from proxmox_swarm.common import effects
from proxmox_swarm.proxmox import failover, removal
from proxmox_swarm.proxmox.api.client import VmNotFree
from proxmox_swarm.settings import run_options
from tests.unit.components.test_preflight import declared
from tests.unit.proxmox.support import HOLDER, NAME, NODE

REPAIR = f"repair --node {NAME}"
CHANGES = {
    "restored node": lambda pve: pve.restore(),
    "restored to another storage": lambda pve: pve.restore(storage="local-lvm"),
    "restored holder": lambda pve: pve.restore(4700),
    "detached": lambda pve: pve.shell("qm set 4200 --delete scsi1"),
    "deleted holder": lambda pve: pve.shell("qm destroy 4700"),
    "earlier VM": lambda pve: pve.shell("qm set 4200 --cicustom user=local:snippets/a-0123456789ab.yaml"),
}


@pytest.fixture
def announced(tmp_path, monkeypatch):
    (file := tmp_path / "effects").touch()
    monkeypatch.setenv(effects.VARIABLE, str(file))
    return lambda: effects.recorded(file.read_text())


def remove(**options):
    return removal.require_removable(4200, ["lab"], insecure=False, adopted=False, **options)


@pytest.mark.parametrize("change", CHANGES)
def test_a_run_is_refused_until_the_node_is_repaired_or_excluded(pve, change):
    assert (pve.refusals(), pve.warnings) == ([], [])
    CHANGES[change](pve)
    [refusal] = pve.refusals()
    assert REPAIR in refusal
    assert pve.refusals(excluded=[NAME]) == []


def test_a_restored_disk_blocks_deletion_and_the_error_suggests_repair(pve):
    pve.restore()
    with pytest.raises(VmNotFree, match=REPAIR) as refusal:
        remove()
    assert "Remove" not in str(refusal.value)
    assert pve.refusals(generation=9)


def test_an_empty_disk_replaces_a_deleted_one_only_in_an_announced_rebuild(pve, announced):
    pve.shell("qm set 4700 --delete scsi0 && qm set 4700 --delete unused0")
    [refusal] = pve.refusals(generation=9)
    pve.shell(re.search(r"`(qm .*?)`", refusal)[1])
    assert pve.refusals(generation=9) == []
    assert [(effect.name, effect.impact) for effect in announced()] == [(NAME, effects.Impact.DATA)]


def test_a_state_that_names_the_previous_volume_needs_a_refresh(pve):
    pve.root("PUT", f"{HOLDER}/config", scsi0=f"tank:{pve.node.data.size}")
    pve.shell("qm set 4200 --scsi1 tank:vm-4700-disk-1,serial=data-4700")
    [refusal] = pve.refusals(generation=9)
    assert "proxmox-swarm refresh" in refusal


def test_a_grown_boot_disk_is_refused_with_the_size_to_declare(pve):
    pve.root("PUT", f"{NODE}/resize", disk="scsi0", size="60G")
    [refusal] = pve.refusals()
    assert "`boot: 60`" in refusal
    assert pve.refusals(boot=60) == pve.refusals(generation=9) == []


def test_a_grown_data_disk_is_a_warning_and_counts_as_drift(pve, announced, monkeypatch):
    pve.root("PUT", f"{NODE}/resize", disk="scsi1", size="70G")
    assert (pve.refusals(data=70), pve.warnings) == ([], [])
    assert pve.refusals() == [] and "`data: 70`" in "".join(pve.warnings)
    assert pve.refusals(data=60)
    monkeypatch.setenv(run_options.VARIABLE, run_options.with_lenient_rules({})[run_options.VARIABLE])
    pve.refusals()
    assert ["`data: 70`" in effect.text for effect in announced()] == [True]


@pytest.mark.parametrize("key", ["boot", "data"])
def test_older_settings_cannot_shrink_a_disk(pve, key):
    [refusal] = pve.refusals(**{key: 10})
    assert f"{key} disk" in refusal and "cannot shrink" in refusal


def test_a_generation_cannot_be_lowered_once_its_vm_exists(pve):
    first_boot = pve.recorded.first_boots[NAME].outputs
    first_boot["generation"] = 3
    [refusal] = pve.refusals(generation=2)
    assert "`generation: 3`" in refusal
    assert pve.refusals(generation=3) == []
    first_boot["digest"] = "0" * 12  # the rebuild stopped before it replaced the VM
    assert pve.refusals(generation=2) == []


def test_snapshots_block_a_rebuild_but_not_a_removal(pve):
    for name in ("first", "second"):
        pve.root("POST", f"{NODE}/snapshot", snapname=name)
    assert remove() == ""
    with pytest.raises(VmNotFree) as refusal:
        remove(rebuilt=True)
    pve.shell(re.search("`(.*?)`", str(refusal.value))[1])
    assert remove(rebuilt=True) == ""


@pytest.mark.parametrize("ha", [True, False])
def test_a_replicated_vm_is_rebuilt_after_its_job_is_deleted(pve, ha):
    job = "pvesr create-local-job 4200-3 pve03 --schedule '*/5'"
    pve.shell(job)
    with pytest.raises(VmNotFree) as refusal:
        remove(rebuilt=True, purge=ha)
    delete, _, create = re.findall("`(.*?)`", str(refusal.value))
    pve.shell(delete)
    deadline = time.monotonic() + 30
    while pve.root("GET", "cluster/replication") and time.monotonic() < deadline:
        time.sleep(0.1)
    assert (remove(rebuilt=True, purge=ha), create) == ("", job)


def test_a_missing_replication_job_under_ha_is_a_warning(pve):
    pve.root("POST", "storage", storage="nas", type="nfs", content="snippets")
    pve.shell("pveum acl modify /storage/nas --users swarm@pve --roles SwarmFiles")
    settings = declared({NAME: {"ha": {}, "data": 0}}, rename=('"pve01": {', '"pve01": {"snippets": "nas", '))

    def problems():
        return [found for found in failover.check_ha(settings, "9.0", pve.client.read) if found.problem]

    [found] = problems()
    assert not found.blocks
    pve.shell(re.search("`(.*?)`", found.fix)[1].replace("OTHER_HOST", "pve03"))
    assert problems() == []
