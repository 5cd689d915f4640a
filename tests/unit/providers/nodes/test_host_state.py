from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.common.errors import (
    CommandFailed,
    DiskAbsent,
    EngineConfigRefused,
    HostError,
    HostKeyMismatch,
    OperationError,
    Unreachable,
)
from proxmox_swarm.host import data_disk, docker_install, first_boot, guest_agent
from proxmox_swarm.host import state as host_state
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.state import HostSpec
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.nodes import node_data
from proxmox_swarm.providers.nodes.host_state import HostStateProvider
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.proxmox import power
from proxmox_swarm.swarm.membership import maintenance
from tests.unit.providers.props import KEY, MANAGERS, host

TARGET = Target("app-2", "10.0.4.2", "ops", KEY)
PROVIDER = HostStateProvider()
DISK = {"serial": "data-app-2", "mount": "/srv/data", "size": 50.0, "place": "tank on pve01", "volumes": True}
MIRROR = {"url": "http://mirror/linux"}
MOUNTED = ("disk", "data-app-2", "/srv/data", None)
AS_DECLARED = {**plain(host()["wanted"]), "apt_cache": None}


class FakeHostLayer:
    """A fake host layer that records the steps in order and holds the host's actual settings."""

    def __init__(self) -> None:
        self.first_flags: list[bool] = []
        self.steps: list[Any] = []
        self.actual: dict[str, Any] = AS_DECLARED
        self.error: OperationError | None = None
        self.restarts = False
        self.has_docker = True
        self.shows_disk = True
        self.moves_volumes = False
        self.booting = False
        self.power = "running"
        self.leaving: list[Target] = []

    def ensure(
        self,
        _: Connection,
        disk: dict[str, Any],
        former: str | None,
        *,
        timeout: float,
        around_stop: Callable[..., None] | None = None,
    ) -> None:
        self.steps.append(("disk", disk["serial"], disk["mount"], former))
        if not self.shows_disk:
            raise DiskAbsent("mounting", target="app-2", cause="no disk")
        if self.moves_volumes and around_stop:
            around_stop(lambda: self.steps.append("volumes"))

    def power_cycle(self, node: str, vm_id: int, endpoints: list[str], *, insecure: bool, timeout: float) -> None:
        assert (node, vm_id, endpoints, insecure, timeout) == ("app-2", 4101, ["https://pve01:8006"], False, 300.0)
        self.steps.append("power cycle")
        self.shows_disk = True

    def wait_for_ssh(self, target: Target, deadline: float) -> Connection:
        self.steps.append(("wait", target, deadline))
        self.error = None
        return Connection(target)

    def connect(self, target: Target, timeout: float) -> Connection:
        assert target == TARGET and timeout in (15.0, 5.0)
        if self.error:
            raise self.error
        return Connection(target)

    def apply(
        self,
        ssh: Connection,
        spec: HostSpec,
        *,
        install: Callable[[], object],
        first: bool = False,
        around_restart: Callable[..., None] | None = None,
        renewing: bool = False,
    ) -> dict[str, Any]:
        self.first_flags.append(first)
        self.steps.append(("apply", spec))
        if not self.has_docker or renewing:
            install()
        if self.restarts and around_restart:
            around_restart(lambda: self.steps.append("restart"))
        return self.actual

    def restart_engine(self, target: Target, managers: Any, restart: Callable[[], None], **kwargs: Any) -> None:
        assert target == TARGET
        assert [m.address for m in managers] == [m["address"] for m in MANAGERS]
        assert kwargs == {"drain_timeout": 600.0, "back_timeout": 300.0, "retiring": self.leaving}
        self.steps.append("drain")
        restart()
        self.steps.append("activate")


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch) -> FakeHostLayer:
    fake = FakeHostLayer()
    monkeypatch.setattr(connection, "connect", fake.connect)
    monkeypatch.setattr(connection, "wait_for_ssh", fake.wait_for_ssh)
    monkeypatch.setattr(first_boot, "wait", fake.wait_for_ssh)
    monkeypatch.setattr(power, "is_booting", lambda *_, within, **__: fake.booting and within == 300.0)
    monkeypatch.setattr(power, "power_of", lambda machines, *_, **__: dict.fromkeys(machines, fake.power))
    monkeypatch.setattr(data_disk, "ensure", fake.ensure)
    monkeypatch.setattr(power, "power_cycle", fake.power_cycle)
    monkeypatch.setattr(power, "wait_until_free", lambda vm_id, *_, **__: fake.steps.append(("free", vm_id)))
    monkeypatch.setattr(
        docker_install,
        "install",
        lambda _, version, timeout, fetched=False, mirror=None, shared=False: fake.steps.append(
            ("upgrade" if fetched else "docker", version, timeout, *([mirror] if mirror else []))
        ),
    )
    monkeypatch.setattr(docker_install, "set_repository", lambda _, to, timeout: fake.steps.append(("repository", to)))
    monkeypatch.setattr(docker_install, "fetch", lambda _, version, timeout: fake.steps.append(("fetch", version)))
    monkeypatch.setattr(guest_agent, "ensure", lambda *_, **__: False)
    monkeypatch.setattr(host_state, "observe", lambda *_: fake.actual)
    monkeypatch.setattr(host_state, "apply", fake.apply)
    monkeypatch.setattr(maintenance, "restart_engine", fake.restart_engine)
    return fake


SPEC = HostSpec(
    daemon={"log-opts": {"max-file": "3"}, "default-address-pools": [{"base": "172.20.0.0/16", "size": 24}]},
    dns_servers=("192.168.2.4",),
    dns_search=(),
    apt_cache=None,
)


def needs_update(olds: Any, news: dict[str, Any]) -> bool:
    result = PROVIDER.diff("app-2", olds, news)
    assert not result.replaces
    return bool(result.changes)


def test_create_waits_for_ssh_mounts_the_disk_applies_settings_and_installs_docker(machine: FakeHostLayer) -> None:
    machine.has_docker = False
    result = PROVIDER.create(host(disk=DISK, docker="29.8.2"))
    assert result.id == "app-2"
    assert machine.steps == [("wait", TARGET, 300.0), MOUNTED, ("apply", SPEC), ("docker", "29.8.2", 300.0)]
    assert not needs_update(result.outs, host(disk=DISK))


def test_docker_is_installed_from_the_declared_mirror(machine: FakeHostLayer) -> None:
    machine.has_docker = False
    PROVIDER.create(host(repository=MIRROR))
    assert ("docker", None, 300.0, MIRROR) in machine.steps


@pytest.mark.parametrize(("old", "new"), [(None, MIRROR), (MIRROR, None)])
def test_a_changed_repository_is_applied_without_a_drain(machine: FakeHostLayer, old: Any, new: Any) -> None:
    assert needs_update(host(repository=old), host(repository=new))
    outs = PROVIDER.update("app-2", host(repository=old), host(repository=new)).outs
    assert machine.steps == [("apply", SPEC), ("repository", new)]
    assert not needs_update(outs, host(repository=new))


def test_integers_are_not_written_to_daemon_json_as_floats(machine: FakeHostLayer) -> None:
    PROVIDER.create(host())
    (spec,) = [step[1] for step in machine.steps if step[0] == "apply"]
    assert '"size": 24}' in json.dumps(spec.daemon)


def test_create_skips_an_undeclared_data_disk_and_keeps_an_installed_engine(machine: FakeHostLayer) -> None:
    PROVIDER.create(host())
    assert [step[0] for step in machine.steps] == ["wait", "apply"]


def test_docker_is_installed_without_a_version_by_default(machine: FakeHostLayer) -> None:
    machine.has_docker = False
    PROVIDER.create(host())
    assert machine.steps[-1] == ("docker", None, 300.0)


def test_read_finds_no_change_on_a_host_without_drift(machine: FakeHostLayer) -> None:
    outputs = PROVIDER.create(host()).outs or {}
    result = PROVIDER.read("app-2", outputs)
    assert (result.id, result.outs) == ("app-2", outputs)
    assert not needs_update(result.outs, host())


@pytest.mark.parametrize(
    "found",
    [
        {"daemon": {}},
        {"dns_servers": ["8.8.8.8"]},
        {"dns_search": ["lan"]},
        {"apt_cache": "http://by-hand:3142"},
        {"extra": {"/etc/docker/daemon.json": "(not loaded yet: dockerd has to restart)"}},
    ],
)
def test_drift_is_reported_by_field_and_fixed(machine: FakeHostLayer, found: dict[str, Any]) -> None:
    outputs = PROVIDER.create(host()).outs or {}
    machine.actual = {**AS_DECLARED, **found}
    result = PROVIDER.read("app-2", outputs)
    assert result.outs is not None
    assert result.inputs is not None
    assert result.inputs["wanted"] == machine.actual
    assert needs_update(result.outs, host())
    machine.steps.clear()
    machine.actual = AS_DECLARED
    updated = PROVIDER.update("app-2", result.outs, host()).outs
    assert machine.steps == [("apply", SPEC)], "what is declared is applied, not what was found"
    assert not needs_update(updated, host())


@pytest.mark.parametrize(
    "error",
    [
        Unreachable("connecting by SSH", target="app-2 (10.0.4.2)", cause="no answer\nmore", hint="Check."),
        HostKeyMismatch("checking the host key", target="app-2 (10.0.4.2)"),
    ],
)
def test_read_keeps_the_recorded_state_of_an_unreachable_host(
    machine: FakeHostLayer, capsys: pytest.CaptureFixture[str], error: OperationError
) -> None:
    outputs = PROVIDER.create(host()).outs or {}
    capsys.readouterr()
    machine.error = error
    result = PROVIDER.read("app-2", outputs)
    assert result.id == "app-2"
    assert not needs_update(result.outs, host())
    stderr = capsys.readouterr().err
    assert stderr.startswith("app-2: host settings not read: ")
    assert "app-2 (10.0.4.2)" in stderr
    assert stderr.count("\n") == 1


def test_the_first_flag_is_set_on_create_but_not_on_update(machine: FakeHostLayer) -> None:
    outputs = PROVIDER.create(host()).outs or {}
    PROVIDER.update("app-2", outputs, host(wanted={"daemon": {"debug": True}}))
    assert machine.first_flags == [True, False]


def test_an_engine_restart_drains_the_node_and_gets_the_retiring_managers(
    machine: FakeHostLayer, monkeypatch: pytest.MonkeyPatch
) -> None:
    outputs = PROVIDER.create(host()).outs or {}
    machine.steps.clear()
    machine.restarts = True
    machine.leaving = [Target(MANAGERS[2]["node"], MANAGERS[2]["address"], "ops", KEY)]
    monkeypatch.setattr(provider_run.current.declared, "managers", {m["node"]: m["address"] for m in MANAGERS[:2]})
    PROVIDER.update("app-2", outputs, host(wanted={"daemon": {"debug": True}}))
    assert machine.steps[1:] == ["drain", "restart", "activate"]


def test_an_engine_upgrade_fetches_the_packages_before_the_drain(
    machine: FakeHostLayer, capsys: pytest.CaptureFixture[str]
) -> None:
    outputs = PROVIDER.create(host(docker="29.8.2")).outs or {}
    machine.steps.clear()
    capsys.readouterr()
    new = host(docker="29.9.0", replaced_engine="29.8.2")
    assert needs_update(outputs, new)
    assert capsys.readouterr().err == "app-2: engine 29.8.2 -> 29.9.0, drained for the upgrade\n"
    updated = PROVIDER.update("app-2", outputs, new).outs or {}
    assert machine.steps == [
        ("fetch", "29.9.0"),
        "drain",
        ("apply", SPEC),
        ("upgrade", "29.9.0", 300.0),
        "activate",
    ]
    assert updated["docker"] == "29.9.0" and not updated["replaced_engine"]
    assert not needs_update(updated, host(docker="29.9.0"))


def test_a_new_version_without_a_planned_upgrade_is_neither_applied_nor_recorded(machine: FakeHostLayer) -> None:
    """The program decides on upgrades for all nodes together. It keeps an engine from another package."""
    outputs = PROVIDER.create(host(docker="29.8.2")).outs or {}
    assert not needs_update(outputs, host(docker="29.9.0"))
    updated = PROVIDER.update("app-2", outputs, host(docker="29.9.0", wanted={"daemon": {"debug": True}})).outs or {}
    assert updated["docker"] == "29.8.2"


def test_a_rebuilt_machine_installs_the_new_engine_without_an_upgrade_message(
    machine: FakeHostLayer, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    outputs = PROVIDER.create(host(docker="29.8.2")).outs or {}
    capsys.readouterr()
    new = host(docker="29.9.0", replaced_engine="29.8.2")
    assert PROVIDER.diff("app-2", outputs, {**new, "machine": UNKNOWN}).replaces == ["machine"]
    assert capsys.readouterr().err == ""
    machine.steps.clear()
    machine.has_docker = False
    outputs = PROVIDER.create(new).outs or {}
    assert machine.steps[1:] == [("apply", SPEC), ("docker", "29.9.0", 300.0)] and not outputs["replaced_engine"]


def test_a_new_data_disk_is_mounted_by_an_update(machine: FakeHostLayer) -> None:
    outputs = PROVIDER.create(host()).outs or {}
    machine.steps.clear()
    assert needs_update(outputs, host(disk=DISK))
    PROVIDER.update("app-2", outputs, host(disk=DISK))
    assert [step[0] for step in machine.steps] == ["disk", "apply"]


def test_a_new_data_disk_that_the_guest_does_not_detect_causes_a_drain_and_a_power_cycle(
    machine: FakeHostLayer,
) -> None:
    outputs = PROVIDER.create(host()).outs or {}
    machine.steps.clear()
    machine.shows_disk = False
    PROVIDER.update("app-2", outputs, host(disk=DISK))
    assert machine.steps[:-1] == [
        MOUNTED, ("free", 4101), "drain", "power cycle", ("wait", TARGET, 300.0), MOUNTED, "activate",
    ]  # fmt: skip


def test_volumes_move_to_the_data_disk_with_the_node_drained(machine: FakeHostLayer) -> None:
    """This includes a node whose data disk was added before volumes were stored on it."""
    outputs = PROVIDER.create(host(disk={**DISK, "volumes": None})).outs or {}
    machine.steps.clear()
    machine.moves_volumes = True
    assert needs_update(outputs, host(disk=DISK))
    PROVIDER.update("app-2", outputs, host(disk=DISK))
    assert machine.steps[:-1] == [MOUNTED, "drain", "volumes", "activate"]


def test_a_node_of_an_earlier_version_is_converted_once_although_no_input_changes(machine: FakeHostLayer) -> None:
    legacy_outputs = PROVIDER.read("app-2", host(disk=DISK)).outs
    assert needs_update(legacy_outputs, host(disk=DISK))
    outputs = PROVIDER.update("app-2", legacy_outputs, host(disk=DISK)).outs
    assert machine.steps == [MOUNTED, ("apply", SPEC)]
    assert not needs_update(PROVIDER.read("app-2", outputs).outs, host(disk=DISK))


def test_the_guest_agent_is_installed_after_the_dns_settings_and_a_failure_is_only_reported(
    machine: FakeHostLayer, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(*_: Any, **__: Any) -> bool:
        machine.steps.append("agent")
        raise CommandFailed("installing", target="app-2", cause="no mirror")

    monkeypatch.setattr(guest_agent, "ensure", fail)
    PROVIDER.update("app-2", host(), host())
    assert machine.steps == [("apply", SPEC), "agent"] and "no mirror" in capsys.readouterr().err
    PROVIDER.update("app-2", host(adopted=True), host(adopted=True))
    assert machine.steps.count("agent") == 1


def test_a_new_machine_without_its_data_disk_is_not_power_cycled(machine: FakeHostLayer) -> None:
    machine.shows_disk = False
    with pytest.raises(DiskAbsent):
        PROVIDER.create(host(disk=DISK))
    assert "power cycle" not in machine.steps


@pytest.mark.parametrize(
    ("mount", "step"), [("/data", ("disk", "data-app-2", "/data", "/srv/data")), ("/srv/data", MOUNTED)]
)
def test_the_former_mount_point_is_passed_only_if_it_changed(machine: FakeHostLayer, mount: str, step: object) -> None:
    outputs = PROVIDER.create(host(disk=DISK)).outs or {}
    machine.steps.clear()
    PROVIDER.update("app-2", outputs, host(disk={**DISK, "mount": mount}))
    assert [step for step in machine.steps if step[0] == "disk"] == [step]


@pytest.mark.parametrize(
    ("change", "drains"),
    [
        ({"wanted": {"daemon": {"mtu": 1400}}}, True),
        ({"wanted": {"daemon": {**AS_DECLARED["daemon"], "debug": True}}}, False),
        ({"docker": "29.9.0", "replaced_engine": "29.8.2"}, True),
        ({"disk": DISK}, True),
    ],
    ids=["restart", "reload", "upgrade", "new data disk"],
)
def test_a_preview_names_the_data_of_a_node_that_is_drained(machine, monkeypatch, change, drains):
    drained = []
    monkeypatch.setattr(node_data, "announce_drain", drained.append)
    assert PROVIDER.diff("app-2", PROVIDER.create(host()).outs, host(**change)).changes
    assert len(drained) == drains


def test_recreating_a_data_disk_in_another_location_is_refused(machine: FakeHostLayer) -> None:
    """Pulumi calls diff with the old inputs, and marks those that come from the replaced VM as unknown."""
    outputs = PROVIDER.create(host(disk=DISK)).outs or {}
    with pytest.raises(HostError, match=r"data disk of app-2.*in tank on pve01 .*`data: 0`"):
        PROVIDER.diff("app-2", outputs, host(disk=UNKNOWN))


def test_domain_errors_propagate_unchanged(machine: FakeHostLayer, monkeypatch: pytest.MonkeyPatch) -> None:
    error = EngineConfigRefused("loading the new daemon.json", target="app-2 (10.0.4.2)", cause="bad", hint="Mend.")

    def refuse(*_: Any, **__: Any) -> None:
        raise error

    monkeypatch.setattr(host_state, "apply", refuse)
    for call in (lambda: PROVIDER.create(host()), lambda: PROVIDER.update("app-2", host(), host())):
        with pytest.raises(EngineConfigRefused) as raised:
            call()
        assert raised.value is error


@pytest.mark.parametrize("booting", [True, False], ids=["started by this run", "dead"])
def test_a_change_waits_for_a_machine_that_has_just_been_started(machine: FakeHostLayer, booting: bool) -> None:
    """A stopped machine is started by the run that updates it, and needs time to boot."""
    outputs = PROVIDER.create(host()).outs or {}
    machine.steps.clear()
    machine.booting = booting
    machine.error = Unreachable("connecting by SSH", target="app-2", cause="Connection refused", hint="Check.")
    if booting:
        PROVIDER.update("app-2", outputs, host())
        assert machine.steps[0] == ("wait", TARGET, 300.0)
    else:
        with pytest.raises(Unreachable):
            PROVIDER.update("app-2", outputs, host())
        assert machine.steps == []


def test_delete_syncs_the_data_disk(machine: FakeHostLayer, monkeypatch: pytest.MonkeyPatch) -> None:
    """Delete does nothing else, and skips the sync without a data disk or on an unreachable machine."""
    monkeypatch.setattr(Connection, "check", lambda _, argv, timeout: machine.steps.append((*argv, timeout)))
    PROVIDER.delete("app-2", host())
    assert machine.steps == []
    PROVIDER.delete("app-2", host(disk=DISK))
    assert machine.steps == [("sync", 120.0)]
    machine.error = Unreachable("connecting by SSH", target="app-2", cause="no answer", hint="Check.")
    PROVIDER.delete("app-2", host(disk=DISK))


def test_a_recreated_machine_is_set_up_even_after_an_interrupted_run(machine: FakeHostLayer) -> None:
    declared = host(disk=DISK)
    outputs = PROVIDER.create(declared).outs
    machine.error, machine.power = Unreachable("connecting by SSH", target="app-2"), "absent"
    outputs = PROVIDER.read("app-2", outputs).outs
    machine.error, machine.power = None, "running"
    outputs = PROVIDER.read("app-2", outputs).outs
    assert needs_update(outputs, declared)
    machine.steps.clear()
    outputs = PROVIDER.update("app-2", outputs, declared).outs
    assert machine.steps == [("wait", TARGET, 300.0), MOUNTED, ("apply", SPEC)] and machine.first_flags[-1]
    assert not needs_update(outputs, declared)
    assert PROVIDER.update("app-2", outputs, declared).outs["recreated"] == outputs["recreated"], "or hooks run again"
