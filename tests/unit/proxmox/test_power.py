"""A VM's power state comes from its host, because the cluster's resource list can be minutes old."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from proxmox_swarm.proxmox import power
from proxmox_swarm.proxmox.api.client import Guest, ProxmoxError


class Api:
    """A fake client that maps each listed VM to the status that its host reports."""

    def __init__(self, guests: Mapping[Guest, Mapping[str, Any] | None], offline: str = "") -> None:
        self._guests = guests
        self._offline = offline

    def __call__(self, *_: Any, **__: Any) -> Api:
        return self

    def require_all_guests_visible(self) -> None:
        pass

    def hosts(self) -> Mapping[str, str]:
        return {host: "offline" if host == self._offline else "online" for host in ("pve01", "pve02")}

    def guests(self) -> tuple[Guest, ...]:
        return tuple(self._guests)

    def status(self, guest: Guest) -> Mapping[str, Any]:
        assert guest.host != self._offline, "a request to it would wait for the timeout"
        found = self._guests[guest]
        if found is None:
            raise ProxmoxError("no answer")
        return found


def listed(vm_id: int, status: str, name: str = "", host: str = "pve01") -> Guest:
    return Guest(vm_id, name, host, "qemu", status, ("swarm-prod",))


@pytest.mark.parametrize(
    ("guest", "current", "expected"),
    [
        (listed(4100, "stopped", "app-1"), {"name": "app-1", "status": "running"}, "running"),
        (listed(4100, "unknown"), {"name": "app-1", "status": "stopped"}, "stopped"),
        (listed(4100, "running", "app-1"), {"name": "mail", "status": "running"}, "VM 4100 is mail"),
        (listed(4100, "running", "app-1"), None, "unknown on pve01"),
        (listed(4100, "running", "app-1", "pve02"), {}, "unknown on pve02"),
        (listed(999, "running", "app-1"), {}, "absent"),
        (listed(4100, "running"), {"name": "app-1", "status": "running", "qmpstatus": "prelaunch"}, "stopped"),
    ],
    ids=[
        "just started",
        "just created",
        "foreign",
        "silent",
        "on an offline host with a stale status",
        "gone",
        "backed up",
    ],
)
def test_the_power_state_is_read_from_the_host_of_the_vm(
    monkeypatch: pytest.MonkeyPatch, guest: Guest, current: dict[str, str] | None, expected: str
) -> None:
    monkeypatch.setattr(power, "Client", Api({guest: current}, offline="pve02"))
    assert power.power_of({"app-1": 4100}, ["https://pve01:8006"], insecure=False) == {"app-1": expected}


@pytest.mark.parametrize(
    ("current", "booting"),
    [
        ({"status": "running", "uptime": 20}, True),
        ({"status": "running", "uptime": 400}, False),
        ({"status": "stopped", "uptime": 0}, False),
        (None, False),
    ],
)
def test_a_running_vm_counts_as_booting_until_the_boot_timeout(
    monkeypatch: pytest.MonkeyPatch, current: dict[str, Any] | None, booting: bool
) -> None:
    monkeypatch.setattr(power, "Client", Api({listed(4100, "stopped", "app-1"): current}))
    assert power.is_booting(4100, ["https://pve01:8006"], insecure=False, within=300) is booting
