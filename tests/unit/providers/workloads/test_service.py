"""The service resource: updates, replacements, and the state of a service that does not converge."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.common import run_id
from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.providers.workarounds import init_failed
from proxmox_swarm.providers.workloads import service as provider_module
from proxmox_swarm.providers.workloads.service import ServiceProvider
from proxmox_swarm.swarm.engine import managers
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.services import deploy, image_check
from proxmox_swarm.swarm.services.rollout import watch
from proxmox_swarm.swarm.services.rollout.failure import ServiceNotConverged
from tests import golden
from tests.unit.providers.props import manager
from tests.unit.swarm.fake.world import FakeEngine, FakeSwarm, World, in_world
from tests.unit.swarm.services.test_bad_deployment import NO_DNS, UNKNOWN_TAG
from tests.unit.swarm.services.test_deploy import declared

SERVICE = ServiceProvider()


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    world = World(["app-1", "app-2", "app-3"])
    for name in ("write", "observe", "remove"):
        monkeypatch.setattr(deploy, name, in_world(getattr(deploy, name), world))
    monkeypatch.setattr(image_check, "check", in_world(image_check.check, world))
    monkeypatch.setattr(image_check, "require_login", in_world(image_check.require_login, world))
    monkeypatch.setattr(managers, "REFRESH_AGE", 0)  # each read represents a separate refresh
    monkeypatch.setattr(watch, "_watches", {})
    clocked = type("Clocked", (), {"after": staticmethod(lambda seconds: Deadline.after(seconds, world.clock))})
    monkeypatch.setattr(provider_module, "Deadline", clocked)
    return world


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["app-1", "app-2", "app-3"])


@pytest.fixture
def reported(monkeypatch: pytest.MonkeyPatch) -> list[dict[str, Any]]:
    """The outputs that Pulumi would store for services that do not converge."""
    found: list[dict[str, Any]] = []
    monkeypatch.setattr(init_failed, "report", lambda _id, outputs, _why, **_: found.append(dict(outputs)))
    return found


def over_the_wire(value: Any) -> Any:
    """Convert integers to floats, as Pulumi's wire format does."""
    if isinstance(value, dict):
        return {key: over_the_wire(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [over_the_wire(entry) for entry in value]
    return float(value) if isinstance(value, int) and not isinstance(value, bool) else value


def service(swarm: FakeSwarm, image: str = "web:1", **change: Any) -> dict[str, Any]:
    """A service's inputs."""
    return {
        **over_the_wire(declared(image, ContainerSpec={"Env": ["__X=1", "TZ=UTC"]})),
        "managers": [{**manager(n), "address": f"10.0.0.{n}"} for n in (1, 2, 3)],
        "cluster_id": swarm.id,
        "network_ids": [],
        "timeout": 60.0,
        "volumes": "keep",
        "__provider": "pickled",
        **change,
    }


def test_a_service_is_created_read_updated_and_deleted(swarm: FakeSwarm) -> None:
    inputs = service(swarm)
    created = SERVICE.create(inputs)
    outs = created.outs or {}
    assert created.id == "lemp_web"
    assert not SERVICE.diff("lemp_web", outs, inputs).changes
    read = SERVICE.read("lemp_web", outs)
    assert not SERVICE.diff("lemp_web", read.outs or {}, inputs).changes
    (live,) = swarm.services.values()
    assert live["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"] == ["TZ=UTC", "__X=1"]
    live["Spec"]["Mode"]["Replicated"]["Replicas"] = 5
    read = SERVICE.read("lemp_web", outs)
    assert (read.inputs or {})["replicas"] == 5
    assert SERVICE.diff("lemp_web", read.outs or {}, inputs).changes
    after = SERVICE.update("lemp_web", read.outs or {}, inputs).outs or {}
    assert live["Spec"]["Mode"]["Replicated"]["Replicas"] == 2
    SERVICE.delete("lemp_web", after)
    assert swarm.services == {}
    assert not SERVICE.read("lemp_web", after).id


def test_an_update_changes_the_written_output_and_a_refresh_does_not(swarm: FakeSwarm) -> None:
    """`hooks.afterUp` runs again when it changes."""
    before = SERVICE.create(service(swarm)).outs
    assert SERVICE.read("lemp_web", before).outs["written"] == before["written"]
    after = SERVICE.update("lemp_web", before, service(swarm, replicas=1.0)).outs
    assert after["written"] != before["written"]


@pytest.mark.parametrize(
    ("change", "replaces"),
    [
        ({"image": "web:2"}, []),
        ({"env": {"TZ": "UTC"}}, []),
        ({"TaskTemplate.Resources.SwapBytes": 5.0}, []),
        ({"volumes": "remove"}, None),
        ({"mode": "global"}, ["mode"]),
        ({"network_ids": UNKNOWN}, ["network_ids"]),
        ({"auth": "new"}, []),
        ({"auth": ""}, None),
        ({"auth": UNKNOWN}, []),
        (
            {
                "timeout": 90.0,
                "accept": 1.0,
                "managers": [{**manager(1), "address": "10.0.0.1"}],
                "nodes": [manager(4)],
            },
            None,
        ),
        ({"cluster_id": UNKNOWN}, []),
        ({"managers": [manager(7)]}, []),
    ],
)
def test_a_changed_input_is_an_update_a_replacement_or_no_change(
    swarm: FakeSwarm, change: dict[str, Any], replaces: list[str] | None
) -> None:
    outs = {**service(swarm, auth="old"), "written": {}}
    diff = SERVICE.diff("lemp_web", outs, service(swarm, **{"auth": "old", **change}))
    assert (diff.changes, diff.replaces) == (replaces is not None, replaces or [])


@pytest.mark.parametrize(
    ("old", "new", "replaced"),
    [
        ({"a": "1"}, {"a": "1", "b": UNKNOWN}, False),
        ({"a": "1", "b": "2"}, {"a": "1"}, False),
        ({"a": "1", "b": "2"}, {"a": "1", "b": UNKNOWN}, True),
        ({"a": "1"}, {"a": "3"}, True),
        ({"a": "1"}, {"b": "2"}, False),
    ],
)
def test_a_service_is_replaced_when_an_attached_network_is_replaced(
    swarm: FakeSwarm, old: dict[str, str], new: dict[str, str], replaced: bool
) -> None:
    olds, news = (
        service(swarm, networks={name: {} for name in networks}, network_ids=list(networks.values()))
        for networks in (old, new)
    )
    assert (SERVICE.diff("lemp_web", olds, news).replaces == ["network_ids"]) is replaced


def test_a_service_that_does_not_converge_is_recorded_and_fixed_by_the_next_run(
    swarm: FakeSwarm, world: World, reported: list[dict[str, Any]]
) -> None:
    world.images = {"web:1": "missing"}
    inputs = service(swarm)
    with pytest.raises(ServiceNotConverged, match="No such image"):
        SERVICE.create(inputs)
    (kept,) = reported
    assert kept["image"] == "web:1"
    assert "No such image" in kept["trouble"]
    # The image now exists. The Compose file may also have been reverted.
    world.images = {}
    assert "trouble" not in (SERVICE.update("lemp_web", kept, inputs).outs or {})
    (live,) = swarm.services.values()
    assert live["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == "web:1@sha256:d1"


def test_the_output_of_a_service_is_shown_and_not_recorded(
    swarm: FakeSwarm, world: World, reported: list[dict[str, Any]], capsys: pytest.CaptureFixture[str]
) -> None:
    world.images = {"web:1": "crashes"}
    with pytest.raises(ServiceNotConverged):
        SERVICE.create(service(swarm))
    assert "lemp_web: | cannot open /data" in capsys.readouterr().err
    assert "cannot open" not in str(reported)
    assert "non-zero exit" in reported[0]["trouble"]


def test_a_refresh_reports_a_service_whose_tasks_failed(
    swarm: FakeSwarm, world: World, reported: list[dict[str, Any]]
) -> None:
    outs = SERVICE.create(service(swarm)).outs or {}
    for node in swarm.nodes.values():
        for task in node.tasks:
            task["Status"] = {"State": "failed", "Err": "task: non-zero exit (1)"}
    SERVICE.read("lemp_web", outs)
    golden.check(reported[0]["trouble"], "0 of 2", "failed")


def test_read_keeps_the_recorded_outputs_if_no_manager_responds(swarm: FakeSwarm, world: World) -> None:
    outs = SERVICE.create(service(swarm)).outs or {}
    for machine in world.machines.values():
        machine.online = False
    assert SERVICE.read("lemp_web", outs).outs == outs


def test_a_tag_updated_or_rolled_back_in_the_swarm_is_no_change(swarm: FakeSwarm, world: World) -> None:
    inputs = service(swarm)
    outs = SERVICE.create(inputs).outs or {}
    (live,) = swarm.services.values()
    world.digests = {"web:1": "d3"}
    for digest in ("d2", "d1"):
        live["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = f"web:1@sha256:{digest}"
        live["Spec"]["TaskTemplate"]["Placement"]["Platforms"] = [{"Architecture": "amd64", "OS": "linux"}]
        read = SERVICE.read("lemp_web", outs).outs or {}
        assert not SERVICE.diff("lemp_web", read, inputs).changes
        inputs = {**inputs, "labels": {"a": digest}}
        outs = SERVICE.update("lemp_web", read, inputs).outs or {}
        assert live["Spec"]["Labels"] == {"a": digest}
        assert live["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] == f"web:1@sha256:{digest}"


@pytest.mark.parametrize("cause", ["node away", "rolled back", "crashes"])
def test_a_service_that_has_run_keeps_its_digest_in_a_repair(
    swarm: FakeSwarm, world: World, reported, cause: str
) -> None:
    inputs = service(swarm, mode="global", replicas=None)
    outs = SERVICE.create(inputs).outs or {}
    (live,) = swarm.services.values()
    if cause == "node away":
        world["app-3"].online = False
        world.pass_time(60)
    elif cause == "rolled back":
        outs["image"] = "web:2"
        live["UpdateStatus"] = {"State": "rollback_completed"}
    else:
        for node in swarm.nodes.values():
            for task in node.tasks:
                task["Status"] = {"State": "failed", "Err": "task: non-zero exit (1)"}
    world.digests = {"web:1": "d2"}
    with pytest.raises(ServiceNotConverged) if cause == "crashes" else nullcontext():
        SERVICE.update("lemp_web", {**outs, "trouble": "2 of 3 running"}, {**inputs, "labels": {"a": "b"}})
    assert live["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].endswith("d1")


def test_externally_scaled_replicas_are_not_changed(swarm: FakeSwarm) -> None:
    scaled = {"proxmox-swarm.replicas": "external"}
    inputs = service(swarm, labels=scaled)
    outs = SERVICE.create(inputs).outs or {}
    (live,) = swarm.services.values()
    assert live["Spec"]["Mode"]["Replicated"]["Replicas"] == 2
    live["Spec"]["Mode"]["Replicated"]["Replicas"] = 5
    outs = SERVICE.read("lemp_web", outs).outs or {}
    assert not SERVICE.diff("lemp_web", outs, inputs).changes
    assert not SERVICE.diff("lemp_web", outs, {**inputs, "replicas": 3.0}).changes
    for change in (
        {"env": {"TZ": "CET"}},
        {"max_replicas_per_node": 2.0},
        {"max_replicas_per_node": 1.0, "accept": 1.0},
    ):
        outs = SERVICE.update("lemp_web", outs, {**inputs, **change}).outs or {}
        assert live["Spec"]["Mode"]["Replicated"]["Replicas"] == 5, change
    without_label = {**inputs, "labels": {}}
    assert SERVICE.diff("lemp_web", outs, without_label).changes
    SERVICE.update("lemp_web", outs, without_label)
    assert live["Spec"]["Mode"]["Replicated"]["Replicas"] == 2


def test_an_invalid_value_of_a_proxmox_swarm_label_is_refused(swarm: FakeSwarm) -> None:
    for label in ("proxmox-swarm.replicas", "proxmox-swarm.auto-update", "proxmox-swarm.volumes"):
        (failure,) = SERVICE.check({}, service(swarm, labels={label: "yes"})).failures
        golden.check(failure.reason, f"{label}", "yes")
    assert SERVICE.check({}, service(swarm, labels=UNKNOWN)).failures == []


def test_a_rotated_registry_login_is_applied_without_restarting_tasks(swarm: FakeSwarm) -> None:
    inputs = service(swarm, auth="old")
    outs = SERVICE.create(inputs).outs or {}
    before = [task["ID"] for node in swarm.nodes.values() for task in node.tasks]
    inputs["auth"] = "new"
    assert SERVICE.diff("lemp_web", outs, inputs).changes
    outs = SERVICE.update("lemp_web", outs, inputs).outs or {}
    assert [*swarm.objects["logins"].values()] == ["new"]
    assert [task["ID"] for node in swarm.nodes.values() for task in node.tasks] == before
    assert not SERVICE.diff("lemp_web", outs, inputs).changes
    job = {"mode": "replicated-job"}
    assert not SERVICE.diff("lemp_web", {**outs, **job}, {**inputs, **job, "auth": "newer"}).changes


@pytest.mark.parametrize(
    ("change", "answer", "refused"),
    [
        ({"preview": True}, UNKNOWN_TAG, True),
        ({"preview": True, "managers": UNKNOWN, "nodes": UNKNOWN}, UNKNOWN_TAG, True),
        ({"preview": True, "auth": UNKNOWN}, UNKNOWN_TAG, False),
        ({"preview": True}, NO_DNS, False),
        ({"mode": "global"}, UNKNOWN_TAG, True),
        ({"mode": "global"}, NO_DNS, True),
        ({}, UNKNOWN_TAG, False),  # the update fails instead, so other resources continue
    ],
)
def test_a_missing_image_is_refused_in_a_preview_and_before_a_replacement(swarm, world, change, answer, refused):
    olds = service(swarm)
    SERVICE.create(olds)
    world.refusals = {"web:2": answer}
    checked = SERVICE.check(olds, service(swarm, "web:2", **change))
    assert [failure.property for failure in checked.failures] == ["image"] * refused
    assert "preview" not in checked.inputs


def test_a_preview_continues_if_no_manager_responds(swarm, world, monkeypatch):
    for machine in world.machines.values():
        machine.online = False
    assert not SERVICE.check(service(swarm), service(swarm, "web:2", preview=True)).failures


def test_a_service_that_ran_when_it_was_deployed_is_started_again(swarm, reported):
    inputs = service(swarm, replicas=1.0, restart_policy={"condition": "on-failure"})
    outs = SERVICE.create(inputs).outs
    (task,) = (task for node in swarm.nodes.values() for task in node.tasks)
    task.update(DesiredState="shutdown", Status={"State": "complete"})
    SERVICE.read("lemp_web", outs)
    deployed = SERVICE.update("lemp_web", reported[0], inputs).outs["written"]["deployed"]
    assert (deployed["running"], deployed["outcome"]) == (True, "running")


def roll_back(world: World, swarm: FakeSwarm) -> None:
    (live,) = swarm.services.values()
    world.engine(world.target("app-1")).service_rollback(live["ID"], live["Version"]["Index"], live["Spec"])
    world.pass_time(10)


@pytest.fixture
def defaults(monkeypatch: pytest.MonkeyPatch) -> None:
    """The engine completes a restart policy (moby daemon/cluster/convert/service.go, restartPolicyFromGRPC)."""
    kept = FakeEngine._stored_spec

    def completed(self: FakeEngine, body: dict[str, Any]) -> dict[str, Any]:
        spec = kept(self, body)
        if policy := spec["TaskTemplate"].get("RestartPolicy"):
            policy.setdefault("MaxAttempts", 0)
        return spec

    monkeypatch.setattr(FakeEngine, "_stored_spec", completed)


@pytest.mark.usefixtures("defaults")
@pytest.mark.parametrize("attempts", [1, 2])
@pytest.mark.parametrize(
    ("good", "bad"),
    [
        ({"image": "web:1"}, {"image": "web:2"}),
        ({"image": "web"}, {"image": "web:2"}),
        ({"image": "web:1"}, {"image": "web@sha256:02"}),
        ({"restart_policy": {"condition": "any", "delay": 1}}, {"restart_policy": {"condition": "any", "delay": 2}}),
        ({"restart_policy": {"condition": "any"}}, {"image": "web:2"}),
    ],
)
def test_after_a_rollback_only_the_undone_version_is_a_change(world, swarm, good, bad, attempts) -> None:
    good, bad = service(swarm, **good), service(swarm, **bad)
    state = SERVICE.create(good).outs
    for _ in range(attempts):
        state = SERVICE.update("lemp_web", state, bad).outs
        roll_back(world, swarm)
        state = SERVICE.read("lemp_web", state).outs
    assert not SERVICE.diff("lemp_web", state, good).changes
    assert SERVICE.diff("lemp_web", state, bad).changes


def test_a_service_records_the_run_that_changed_it_and_not_one_that_repaired_it(swarm, monkeypatch) -> None:
    def update(run: str, state: dict[str, Any], image: str) -> dict[str, Any]:
        monkeypatch.setenv(run_id.VARIABLE, run)
        return SERVICE.update("lemp_web", state, service(swarm, image)).outs

    changed = update("second", SERVICE.create(service(swarm)).outs, "web:2")
    repaired = update("third", changed, "web:2")
    assert changed["written"]["deployed"]["change"]["run"] == "second"
    assert repaired["written"]["deployed"]["change"] == changed["written"]["deployed"]["change"]


def test_a_rejected_login_does_not_replace_the_working_one(world, swarm):
    outputs = SERVICE.create(service(swarm, auth="old")).outs
    world.refusals = {"web:1": (401, "unauthorized")}
    with pytest.raises(SwarmError, match="unauthorized"):
        SERVICE.update("lemp_web", outputs, service(swarm, auth="typo"))
    assert [*swarm.objects["logins"].values()] == ["old"]


def test_the_reads_of_one_refresh_share_their_requests(world, swarm, monkeypatch):
    outputs = SERVICE.create(service(swarm)).outs
    monkeypatch.setattr(managers, "REFRESH_AGE", 1)
    world.clock.sleep(2)
    first, calls = SERVICE.read("lemp_web", outputs).outs, len(world.calls)
    assert (SERVICE.read("lemp_web", outputs).outs, world.calls[calls:]) == (first, [])
