from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base import offline
from proxmox_swarm.providers.nodes import vm_control
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.providers.swarm.member import Inputs, Member, MemberProvider
from proxmox_swarm.proxmox import power, removal
from proxmox_swarm.proxmox.api.client import Guest, ProxmoxError, VmNotFree
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.swarm.engine.errors import QuorumAtRisk
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, maintenance
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from tests import golden
from tests.unit.providers.props import KEY, MANAGERS, manager, member, settings

OK = MemberState("ok", "", "n2", "manager", "active", {"zone": "a"}, engine_id="e2")
TARGETS = [Target(m["node"], m["address"], "ops", KEY) for m in MANAGERS]
SPEC = MemberSpec(TARGETS[1], "manager", "active", {"zone": "a"}, 4789)
SWARM = Swarm(TARGETS, "c1")
PROVIDER = MemberProvider()


class Domain:
    """A fake domain layer that records each call, and returns ``state`` or raises ``error``."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, tuple[Any, ...], dict[str, Any]]] = []
        self.state = OK
        self.error: Exception | None = None

    def recorder(self, name: str) -> Callable[..., MemberState]:
        def call(*args: Any, **kwargs: Any) -> MemberState:
            self.calls.append((name, args, kwargs))
            if self.error:
                raise self.error
            return self.state

        return call


MARKER = str(Marker("swarm", "prod", "app-2", "c0ffee"))


class Api:
    """A Proxmox VE with one VM."""

    def __init__(self, vm_id: int = 4101, description: str = MARKER) -> None:
        self.guest = Guest(vm_id, "app-2", "pve02", "qemu", "running", ())
        self.description = description
        self.cycled: list[tuple[int, float]] = []
        self.lock = ""
        self.protected = False
        self.disks: dict[str, str] = {}
        self.uptime = 86400
        # One row for each option, whether it is pending or not (qemu-server, vm_pending).
        self.options: list[dict[str, Any]] = [
            {"key": "cores", "value": 4, "pending": 8},
            {"key": "digest", "value": "0"},
        ]

    def __call__(self, endpoints: list[str], *, insecure: bool) -> Api:
        assert (endpoints, insecure) == (["https://pve01:8006"], False)
        return self

    def guests(self) -> tuple[Guest, ...]:
        return (Guest(100, "web", "pve01", "qemu", "running", ()), self.guest)

    def config(self, guest: Guest) -> dict[str, str | int]:
        assert guest is self.guest
        return {"description": self.description, **self.disks, **({"protection": 1} if self.protected else {})}

    def wait_unlocked(self, guest: Guest, *, timeout: float, say: Callable[[str], None]) -> None:
        assert guest is self.guest
        if self.lock:
            say("locked")
            raise VmNotFree(self.lock)

    def status(self, guest: Guest) -> dict[str, Any]:
        return {"status": "running", "uptime": self.uptime}

    def read(self, path: str) -> list[dict[str, Any]]:
        assert path == "nodes/pve02/qemu/4101/pending"
        return self.options

    def require_writable(self, guest: Guest) -> None:
        assert guest is self.guest and not self.lock

    def power_cycle(self, guest: Guest, *, timeout: float) -> None:
        self.cycled.append((guest.vm_id, timeout))


def use_api(monkeypatch: pytest.MonkeyPatch, api: Callable[..., Api]) -> None:
    for module in (power, removal, vm_control):
        monkeypatch.setattr(module, "Client", api)


@pytest.fixture
def domain(monkeypatch: pytest.MonkeyPatch) -> Domain:
    fake = Domain()
    for name in ("reconcile", "observe", "remove"):
        monkeypatch.setattr(lifecycle, name, fake.recorder(name))
    monkeypatch.setattr(maintenance, "with_node_drained", fake.recorder("with_node_drained"))
    use_api(monkeypatch, Api())
    return fake


def created(domain: Domain) -> dict[str, Any]:
    """Create a member and return its outputs."""
    outputs = PROVIDER.create(member()).outs
    assert outputs is not None
    domain.calls.clear()
    return outputs


def needs_update(olds: dict[str, Any], news: dict[str, Any]) -> bool:
    result = PROVIDER.diff("app-2", olds, news)
    assert not result.replaces
    return bool(result.changes)


def test_create_joins_the_swarm_and_uses_the_node_name_as_id(domain: Domain) -> None:
    result = PROVIDER.create(member())
    assert result.id == "app-2"
    assert domain.calls == [("reconcile", (SWARM, SPEC), {"join_timeout": 120.0, "role_timeout": 60.0})]
    outs = result.outs or {}
    assert (outs["node_id"], outs["engine_id"], outs["verdict"], outs["detail"]) == ("n2", "e2", "ok", "")
    assert not needs_update(outs, member())


def test_delete_needs_only_the_outputs(domain: Domain) -> None:
    outputs = created(domain)
    PROVIDER.delete("app-2", outputs)
    expected = {"drain_timeout": 600.0, "role_timeout": 60.0, "retiring": []}
    assert domain.calls == [("remove", (SWARM, SPEC, "n2"), expected)]


@pytest.mark.parametrize(
    ("declared", "leaving"),
    [
        (MANAGERS[:2], TARGETS[2:]),
        ([manager(9)], TARGETS),
        # Another node now has this address, so an unreachable manager at it is not the retiring one.
        ([*MANAGERS[:2], {**MANAGERS[2], "node": "app-9"}], []),
    ],
)
def test_removal_and_demotion_get_the_retiring_managers(
    domain: Domain, declared: list[dict[str, Any]], leaving: list[Target]
) -> None:
    outputs = created(domain)
    assert not ClusterSettingsProvider().check({}, settings(managers=declared)).failures
    PROVIDER.delete("app-2", outputs)
    PROVIDER.update("app-2", outputs, member(role="worker", managers=MANAGERS[:1]))
    assert [kwargs["retiring"] for _, _, kwargs in domain.calls] == [leaving, leaving]


def test_outputs_are_declared_on_the_resource_class() -> None:
    """Otherwise Pulumi would not pass them to the program."""
    assert {"node_id", "engine_id", "verdict", "detail", "role", "availability", "labels"} <= set(
        Member.__annotations__
    )


def test_read_finds_no_change(domain: Domain) -> None:
    outputs = created(domain)
    result = PROVIDER.read("app-2", outputs)
    assert result.id == "app-2"
    assert result.outs == outputs
    assert result.inputs == {key: outputs[key] for key in (*Inputs.__annotations__, "verdict") if key in outputs}
    (call,) = domain.calls
    assert call == ("observe", (SWARM, SPEC, "n2"), {"last": OK})


@pytest.mark.parametrize(
    "found",
    [
        {"verdict": "drifted", "role": "worker"},
        {"verdict": "drifted", "availability": "drain"},
        {"verdict": "drifted", "labels": {"zone": "a", "by": "hand"}},
        {"verdict": "unreachable"},
        {"verdict": "left"},
        {"verdict": "rebuilt", "engine_id": "e9"},
        {"verdict": "removed"},
        {"verdict": "foreign"},
        {"verdict": "not_ready"},
    ],
)
def test_each_verdict_is_recorded_by_a_refresh_and_fixed_in_place(domain: Domain, found: dict[str, Any]) -> None:
    outputs = created(domain)
    domain.state = replace(OK, detail="in words", **found)
    result = PROVIDER.read("app-2", outputs)
    assert result.id == "app-2", "never gone"
    assert result.outs is not None
    assert result.inputs is not None
    assert {key: result.inputs[key] for key in found if key != "engine_id"} == {
        key: value for key, value in found.items() if key != "engine_id"
    }
    assert result.outs["detail"] == "in words"
    assert needs_update(result.outs, member())
    domain.state = OK
    domain.calls.clear()
    updated = PROVIDER.update("app-2", result.outs, member()).outs
    ((name, args, _),) = domain.calls
    assert name == "reconcile"
    assert args[:2] == (SWARM, SPEC)
    assert args[2].verdict == found["verdict"]
    assert args[2].node_id == "n2"
    assert updated == outputs


def test_a_second_refresh_still_compares_with_the_declared_values(domain: Domain) -> None:
    outputs = created(domain)
    domain.state = replace(OK, verdict="drifted", role="worker", availability="drain", labels={})
    for _ in range(2):
        outputs = PROVIDER.read("app-2", outputs).outs or {}
    assert [args[1] for _, args, _ in domain.calls] == [SPEC, SPEC]
    assert outputs["role"] == "worker"
    assert needs_update(outputs, member())


def test_older_state_without_the_declared_values_can_be_read(domain: Domain) -> None:
    outputs = created(domain)
    del outputs["declared"], outputs["engine_id"], outputs["detail"]
    PROVIDER.read("app-2", outputs)
    ((_, args, kwargs),) = domain.calls
    assert args[1] == SPEC
    assert kwargs["last"].engine_id == ""


@pytest.mark.parametrize(
    "change",
    [
        {"role": "worker"},
        {"availability": "drain"},
        {"labels": {}},
        {"labels": {}, "managers": MANAGERS[:2]},
    ],
)
def test_an_edit_converges_without_a_power_cycle(domain: Domain, change: dict[str, Any]) -> None:
    outputs = created(domain)
    news = member(**change)
    assert needs_update(outputs, news)
    domain.state = replace(OK, **{key: value for key, value in change.items() if key != "managers"})
    updated = PROVIDER.update("app-2", outputs, news).outs or {}
    assert [name for name, _, _ in domain.calls] == ["reconcile"]
    assert not needs_update(updated, news)
    assert updated["declared"] == {key: news[key] for key in ("role", "availability", "labels")}


def test_a_changed_manager_list_is_recorded_without_contacting_the_node(domain: Domain) -> None:
    outputs = created(domain)
    news = member(managers=MANAGERS[:2])
    assert needs_update(outputs, news)
    updated = PROVIDER.update("app-2", outputs, news).outs or {}
    assert domain.calls == []
    assert updated == {**outputs, "managers": MANAGERS[:2]}
    assert not needs_update(updated, news)


@pytest.mark.parametrize("provider_call", ["create", "read", "update", "delete"])
def test_domain_errors_propagate_unchanged(domain: Domain, provider_call: str) -> None:
    outputs = created(domain)
    domain.error = QuorumAtRisk("demoting", target="app-2 (10.0.4.2)", cause="1 of 3 left", hint="Wait.")
    calls: dict[str, Callable[[], Any]] = {
        "create": lambda: PROVIDER.create(member()),
        "read": lambda: PROVIDER.read("app-2", outputs),
        "update": lambda: PROVIDER.update("app-2", outputs, member()),
        "delete": lambda: PROVIDER.delete("app-2", outputs),
    }
    with pytest.raises(QuorumAtRisk) as raised:
        calls[provider_call]()
    assert raised.value is domain.error


def test_a_hardware_change_is_applied_by_a_power_cycle_with_the_node_drained(
    domain: Domain, monkeypatch: pytest.MonkeyPatch
) -> None:
    outputs = created(domain)
    api = Api()
    use_api(monkeypatch, api)
    steps: list[str] = []

    def with_node_drained(handle: Any, target: Target, action: Callable[[], None], **timeouts: float) -> None:
        assert (target, handle.managers, handle.id) == (SPEC.target, TARGETS, "c1")
        assert timeouts == {"drain_timeout": 600.0, "back_timeout": 300.0, "retiring": []}
        steps.append("out")
        action()
        steps.append("back")

    monkeypatch.setattr(maintenance, "with_node_drained", with_node_drained)
    news = member(hardware={"cpu": 8.0, "memory": 8.0})
    assert needs_update(outputs, news)
    updated = PROVIDER.update("app-2", outputs, news).outs or {}
    assert steps == ["out", "back"]
    assert api.cycled == [(4101, 300.0)]
    assert [name for name, _, _ in domain.calls] == ["reconcile"]
    assert not needs_update(updated, news)


@pytest.mark.parametrize(
    ("change", "cycles"), [({"memory": 16.0}, False), ({"memory": 16.0, "boot": 40.0}, True), ({"gateways": []}, True)]
)
def test_without_pending_changes_only_boot_time_settings_need_a_power_cycle(
    domain: Domain, monkeypatch: pytest.MonkeyPatch, change: dict[str, Any], cycles: bool
) -> None:
    outputs = created(domain)
    api = Api()
    del api.options[0]["pending"]
    use_api(monkeypatch, api)
    PROVIDER.update("app-2", outputs, member(hardware={**outputs["hardware"], **change}))
    assert [name for name, _, _ in domain.calls] == ["with_node_drained"] * cycles + ["reconcile"]


@pytest.mark.parametrize(("uptime", "waits"), [(5, [300.0]), (301, [])])
def test_a_machine_that_has_just_been_started_gets_the_boot_deadline(
    domain: Domain, monkeypatch: pytest.MonkeyPatch, uptime: int, waits: list[float]
) -> None:
    def no_route(*_: Any) -> None:
        raise Unreachable("connecting by SSH", cause="No route to host")

    outputs, api, waited = created(domain), Api(), []
    api.uptime = uptime
    use_api(monkeypatch, api)
    monkeypatch.setattr(connection, "connect", no_route)
    monkeypatch.setattr(connection, "wait_for_ssh", lambda _, deadline: waited.append(deadline))
    PROVIDER.update("app-2", {**outputs, "verdict": "unreachable"}, member())
    assert waited == waits


@pytest.mark.parametrize(
    ("api", "words"),
    [
        (Api(vm_id=999), ["4101"]),
        (Api(description="somebody else's"), []),
        (
            Api(description=str(Marker("swarm", "prod", "app-3", "c0ffee"))),
            ["4101", "app-2", "pve02"],
        ),
    ],
)
def test_a_vm_that_the_node_does_not_own_is_not_power_cycled(
    domain: Domain, monkeypatch: pytest.MonkeyPatch, api: Api, words: list[str]
) -> None:
    outputs = created(domain)
    use_api(monkeypatch, api)
    monkeypatch.setattr(maintenance, "with_node_drained", lambda *args, **_: args[2]())
    with golden.raises(ProxmoxError, *words):
        PROVIDER.update("app-2", outputs, member(hardware={"cpu": 8.0, "memory": 8.0}))
    assert api.cycled == []
    assert domain.calls == [], "nothing else changes"


def test_a_node_is_not_drained_while_its_vm_is_being_backed_up(
    domain: Domain, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    outputs = created(domain)
    api = Api()
    api.lock = "backup"
    use_api(monkeypatch, api)
    with pytest.raises(VmNotFree):
        PROVIDER.update("app-2", outputs, member(hardware={"cpu": 8.0, "memory": 8.0}))
    with pytest.raises(VmNotFree):
        PROVIDER.delete("app-2", outputs)
    assert domain.calls == []
    assert capsys.readouterr().err.endswith("swarm: app-2 is waiting: locked\n" * 2)


def test_a_protected_vm_blocks_the_node_removal_but_not_a_power_cycle(
    domain: Domain, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Proxmox VE would refuse to delete the VM after it was stopped. A power cycle is safe."""
    outputs = created(domain)
    api = Api()
    api.protected = True
    use_api(monkeypatch, api)
    with golden.raises(VmNotFree, "app-2", "qm set 4101 --protection 0"):
        PROVIDER.delete("app-2", outputs)
    assert domain.calls == []
    PROVIDER.update("app-2", outputs, member(hardware={"cpu": 8.0, "memory": 8.0}))
    assert [name for name, _, _ in domain.calls] == ["with_node_drained", "reconcile"]


def test_manually_added_disks_block_the_node_removal(domain: Domain, monkeypatch: pytest.MonkeyPatch) -> None:
    """Proxmox VE deletes the disks with the VM. For an adopted machine, the claim has already checked them."""
    outputs = created(domain)
    api = Api()
    api.disks = {"scsi0": "tank:vm-4101-disk-0,size=50G", "scsi1": "tank:vm-4701-disk-0,size=9G"}
    use_api(monkeypatch, api)
    PROVIDER.delete("app-2", outputs)
    api.disks |= {"scsi2": "tank:vm-4101-disk-1,size=200G", "unused0": "tank:vm-4101-disk-2"}
    domain.calls.clear()
    with pytest.raises(VmNotFree, match=r"scsi2 \(tank:vm-4101-disk-1\), unused0 \(tank:vm-4101-disk-2\)"):
        PROVIDER.delete("app-2", outputs)
    assert domain.calls == []
    PROVIDER.delete("app-2", {**outputs, "adopted": True})
    assert [name for name, _, _ in domain.calls] == ["remove"]


def test_a_node_is_not_removed_if_its_disks_cannot_be_checked(domain: Domain, monkeypatch: pytest.MonkeyPatch) -> None:
    outputs = created(domain)

    def unreachable(*_: Any, **__: Any) -> Api:
        raise ProxmoxError("no Proxmox VE endpoint answered")

    use_api(monkeypatch, unreachable)
    with pytest.raises(VmNotFree, match="4101"):
        PROVIDER.delete("app-2", outputs)
    assert domain.calls == []


def test_progress_output_names_the_node_and_contains_no_key(domain: Domain, capsys: pytest.CaptureFixture[str]) -> None:
    PROVIDER.create(member())
    captured = capsys.readouterr()
    assert captured.out == ""
    assert captured.err == "app-2: manager active\n"


def test_an_unreachable_host_fails_the_update(domain: Domain) -> None:
    outputs = created(domain)
    domain.error = Unreachable("connecting by SSH", target="app-2 (10.0.4.2)", cause="refused", hint="Check.")
    with pytest.raises(Unreachable, match=r"app-2 \(10.0.4.2\)"):
        PROVIDER.update("app-2", {**outputs, "verdict": "unreachable"}, member())


@pytest.mark.parametrize(
    ("option", "restarts"),
    [
        ({"key": "memory", "value": "16384", "pending": "8192"}, True),
        ({"key": "memory", "value": "current=16384", "pending": "8192"}, True),
        ({"key": "cores", "value": 6, "pending": 4}, True),
        ({"key": "cpu", "value": "kvm64,flags=+aes", "delete": 1}, True),
        ({"key": "memory", "value": "8192", "pending": "16384"}, False),
        ({"key": "agent", "value": "1", "pending": "enabled=1"}, False),
    ],
)
def test_a_vm_that_runs_with_other_hardware_than_declared_is_restarted(domain, monkeypatch, option, restarts):
    outputs, api = created(domain), Api()
    api.options = [option]
    use_api(monkeypatch, api)
    refreshed = PROVIDER.read("app-2", outputs).outs
    assert needs_update(refreshed, member()) is restarts
    PROVIDER.update("app-2", refreshed, member())
    assert ("with_node_drained" in [call[0] for call in domain.calls]) is restarts


def test_an_offline_worker_gets_its_name_label_when_it_is_online_again():
    provider, olds = MemberProvider(), member(role="worker", may_be_offline="true")
    assert not provider.diff("app-2", olds, {**olds, offline.OFFLINE: True}).changes
    assert provider.diff("app-2", olds, {**olds, "name_label": "app-2"}).changes
