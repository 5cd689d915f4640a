from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.nodes import power_cycle as steps
from proxmox_swarm.providers.nodes.power_cycle import power_cycle
from proxmox_swarm.proxmox import power, removal
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.swarm.engine.errors import MachineOff
from tests.unit.providers.props import member
from tests.unit.providers.swarm.test_member import Api


class FailingApi(Api):
    def power_cycle(self, *_: Any, timeout: float) -> None:
        raise ProxmoxError("Cannot allocate memory")


@pytest.mark.parametrize(("status", "error"), [("stopped", MachineOff), ("running", ProxmoxError)])
def test_a_failed_power_cycle_raises_machine_off_if_the_vm_is_stopped(
    monkeypatch: pytest.MonkeyPatch, status: str, error: type
) -> None:
    monkeypatch.setattr(power, "Client", FailingApi())
    monkeypatch.setattr(power, "power_of", lambda *_, **__: {"app-2": status})
    with pytest.raises(error, match="Cannot allocate memory"):
        power_cycle(member())


def test_a_machine_without_proxmox_settings_is_never_looked_up_in_proxmox(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (power, removal):
        monkeypatch.setattr(module, "Client", lambda *_, **__: pytest.fail("Proxmox VE was asked"))
    props = {key: value for key, value in member().items() if key != "proxmox"}
    assert not any(query(props) for query in (steps.is_booting, steps.is_pending, steps.is_deleted))
    for step in (steps.wait_for_boot, steps.require_removable, steps.wait_until_free):
        step(props)
    with pytest.raises(OperationError) as refused:
        power_cycle(props)
    assert props["node"] in refused.value.target
