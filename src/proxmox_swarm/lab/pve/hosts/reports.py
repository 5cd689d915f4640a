"""What hosts tell of their machines: names, power and sizes in the cluster's lists are as old as the last report.

A machine has neither name nor power state there until its host has told of it (PVE::Service::pvestatd, PVE::API2Tools).
"""

from __future__ import annotations

import asyncio

from proxmox_swarm.lab.pve.core import Pve
from proxmox_swarm.lab.pve.endpoints.vm_power import summary

INTERVAL = 10.0


def report(pve: Pve) -> None:
    """Have every host that has power tell of its machines now."""
    pve.reports |= {vm.vmid: summary(pve, vm) for vm in pve.state.vms.values() if not pve.faults.is_off(vm.node)}


async def keep_reporting(pve: Pve) -> None:
    """Have them tell of it every ten seconds."""
    while True:
        report(pve)
        await asyncio.sleep(INTERVAL)
