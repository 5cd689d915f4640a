"""With the settings that `setup` proposes, a rebuild deletes no volume."""

from __future__ import annotations

import dataclasses

import pytest

from proxmox_swarm.lab.pve.storage.storages import Definition
from proxmox_swarm.setup import wizard
from tests.unit.lab.pve.support import Topology
from tests.unit.setup.test_setup_clusters import HOST_NETWORK, LOCAL, LVM, ONE, storages, usage


@pytest.mark.parametrize(
    ("free", "nodes", "boot", "data"), [(900, 2, 20, 50), (140, 2, 20, 32), (44, 2, 15, 5), (21, 1, 15, 5)]
)
def test_every_node_gets_a_data_disk_that_fits(run_on_workstation, free, nodes, boot, data):
    async def scenario(machine):
        done = await machine.setup(**HOST_NETWORK)
        assert done.exit_code == 0, done.output
        settings = machine.settings()
        assert [(node.boot, node.data_size) for node in settings.vms.values()] == [(boot, data)] * nodes
        assert not settings.guards.volume_loss
        assert await machine.findings(machine.saved_variables()["PROXMOX_VE_API_TOKEN"]) == {}

    thin = Definition("local-lvm", *LVM, tuple(ONE), usage("pve1", free=free))
    run_on_workstation(scenario, Topology(ONE, [*storages(ONE, local=LOCAL), thin]))


def test_workers_do_not_get_the_ids_of_the_managers_holder_vms(run_on_workstation, monkeypatch):
    taken, survey = frozenset({4200, 4300, 4400, 4500}), wizard.survey_cluster
    monkeypatch.setattr(wizard, "survey_cluster", lambda ask: dataclasses.replace(survey(ask), ids=taken))

    async def scenario(machine):
        done = await machine.setup()
        assert done.exit_code == 0, done.exception
        ids = {number for node in machine.settings().vms.values() for number in (node.vm_id, node.data.holder_id)}
        assert len(ids - taken) == 12

    run_on_workstation(scenario)
