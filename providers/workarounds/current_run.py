"""Pulumi's SDK does not say whether a program runs under mocks, or which run it is in. Its monitor does (3.259)."""

from __future__ import annotations

from proxmox_swarm.providers.workarounds import private_names


def monitor() -> object | None:
    """Return an object that is new for each run of a program and each ``set_mocks``, or None if there is neither."""
    get_monitor = private_names.find("pulumi.runtime.settings:get_monitor")
    return get_monitor() if get_monitor else None


def is_mocked() -> bool:
    """Return whether mocks answer instead of Pulumi's engine."""
    return any(kind.__name__ == "MockMonitor" for kind in type(monitor()).__mro__)


def is_unit_test() -> bool:
    """Return whether the program must contact no machine. A mock monitor with ``has_machines`` brings its own."""
    return is_mocked() and not getattr(monitor(), "has_machines", False)
