"""The cleanup removes only resources with the selftest's marker."""

from __future__ import annotations

import pytest

from proxmox_swarm.proxmox.api.client import Guest, ProxmoxError
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.selftest import leftovers
from proxmox_swarm.selftest.plan import Options, choose


class Hosts:
    """VMs with their notes, and files on a storage that all hosts share."""

    def __init__(self, notes, files, stuck=()):
        self.notes, self.files, self.stuck = notes, files, stuck

    def guests(self):
        return [Guest(vm_id, "", "pve01", "qemu", "running", ()) for vm_id in self.notes]

    def config(self, guest):
        return {"description": self.notes[guest.vm_id]}

    def read(self, path, content="", **_):
        return [{"volid": file} for file in self.files if path.endswith("content") and f":{content}/" in file]

    def destroy(self, guest, timeout):
        if guest.vm_id in self.stuck:
            raise ProxmoxError("dataset is busy")
        del self.notes[guest.vm_id]

    def delete_file(self, host, volume, timeout):
        self.files.remove(volume)


@pytest.fixture
def settings(project):
    return choose(project, read_settings(project, "prod"), lambda *_, **__: [], Options(), lambda *_: []).settings()


def test_unrelated_vms_and_files_are_kept_even_with_the_same_id(settings) -> None:
    manager, worker, holder = leftovers.vm_ids(settings)
    others = {worker: str(Marker("swarm", "selftest-000000", "selftest-2", "c")), holder: "made by hand"}
    files = ["local:import/swarm-prod-debian.qcow2", f"local:snippets/copy-of-{settings.marker}-1.yaml"]
    own = [f"local:import/{settings.marker}-debian.qcow2", f"local:snippets/{settings.marker}-selftest-1-ab.yaml"]
    hosts = Hosts({**others, manager: str(Marker("swarm", settings.stack, "selftest-1", "c"))}, [*files, *own])
    leftovers.remove(hosts, settings)
    assert (hosts.notes, hosts.files) == (others, files)


def test_a_failed_vm_removal_is_reported_and_the_cleanup_continues(settings) -> None:
    ids = leftovers.vm_ids(settings)
    notes = dict.fromkeys(ids, str(Marker("swarm", settings.stack, "selftest-1", "c")))
    hosts = Hosts(notes, [f"local:import/{settings.marker}-debian.qcow2"], stuck=[ids[0]])
    with pytest.raises(ProxmoxError, match=rf"(?s){ids[0]}.*dataset is busy"):
        leftovers.remove(hosts, settings)
    assert (list(hosts.notes), hosts.files) == ([ids[0]], [])


def test_an_offline_host_does_not_block_the_cleanup_of_other_hosts(settings) -> None:
    class OneOffline(Hosts):
        def read(self, path, **parameters):
            if path.startswith("nodes/pve02/"):
                raise ProxmoxError("pve02: no route to host")
            return super().read(path, **parameters)

    notes = {leftovers.vm_ids(settings)[0]: str(Marker("swarm", settings.stack, "selftest-1", "c"))}
    hosts = OneOffline(notes, [f"local:import/{settings.marker}-debian.qcow2"])
    with pytest.raises(ProxmoxError, match="pve02"):
        leftovers.remove(hosts, settings)
    assert (hosts.notes, hosts.files) == ({}, [])
