"""Reusing a node's id or address is refused. `renamedFrom` renames the node in the state and replaces nothing."""

import copy
import json

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.runner.scope import renamed_nodes
from proxmox_swarm.state import Resource, State
from tests.unit.components.test_preflight import (
    UP,
    WITH_DISK,
    WITHOUT_DISK,
    assert_one_line_mentions,
    declared,
    refusal_without_proxmox,
)
from tests.upgrade.compare import recorded
from tests.upgrade.engine import plain

OLD = declared().nodes[WITH_DISK]
SAME = {"pool": OLD.pool, "host": OLD.host, "id": OLD.vm_id, "ip": OLD.ip, "data": OLD.data_size}


@pytest.fixture(autouse=True)
def no_credentials(monkeypatch):
    for name in ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME"):
        monkeypatch.delenv(name, raising=False)


def renamed(**more):
    return declared({WITH_DISK: None, "db1": {**SAME, **more}})


def deployment():
    return copy.deepcopy(recorded("state.json.gz")["deployment"])


@pytest.mark.parametrize("change", [{}, {"id": 4299}, {"ip": 99}])
def test_a_new_name_is_refused_with_a_renamed_from_hint(change):
    for prepared in (False, True):
        assert_one_line_mentions(
            refusal_without_proxmox(renamed(**change), prepared=prepared), "db1", f"renamedFrom: {WITH_DISK}"
        )
    with pytest.raises(CommandError, match="renamedFrom"):
        renamed_nodes.require_no_conflict(renamed(**change), State(deployment()))


def test_swapped_addresses_are_refused():
    one, other = "docker-app-1", "docker-app-2"
    lines = refusal_without_proxmox(declared({one: {"ip": 31}, other: {"ip": 30}}))
    assert len(lines) == 2 and all(one in line and other in line and "renamedFrom" not in line for line in lines)


def test_a_rename_requires_proxmox_swarm_up():
    assert_one_line_mentions(refusal_without_proxmox(renamed(renamedFrom=WITH_DISK)), "db1", WITH_DISK, UP)


def test_a_rename_that_changes_the_vm_id_is_refused():
    assert_one_line_mentions(
        refusal_without_proxmox(renamed(renamedFrom=WITH_DISK, id=4299, ip=99)), "db1", str(OLD.vm_id), "4299"
    )


@pytest.mark.parametrize("written", [WITH_DISK, "its-first-name"])
def test_a_rename_updates_the_state_and_then_passes_preflight(written):
    settings, state, before = renamed(renamedFrom=written), deployment(), deployment()
    assert renamed_nodes.record_renames(State(state), renamed_nodes.pending_renames(settings, State(state)))
    assert renamed_nodes.pending_renames(settings, State(state)) == {}
    assert [r.get("id") for r in state["resources"]] == [r.get("id") for r in before["resources"]]
    assert not [
        r for r in state["resources"] if WITH_DISK in (Resource(r).node, Resource(r).name.removesuffix("-data"))
    ]
    assert f"::{WITH_DISK}" not in json.dumps(state) and f'"node": "{WITH_DISK}"' not in json.dumps(state)
    after = State.from_invoke(
        {"outputs": {r["urn"]: {"outputs": plain(r.get("outputs", {}))} for r in state["resources"]}}
    )
    assert refusal_without_proxmox(settings, after) == refusal_without_proxmox(renamed(), after) == []
    assert [rebuild.file_stem(settings, name, after) for name in ("db1", WITHOUT_DISK, "new")] == [
        WITH_DISK,
        WITHOUT_DISK,
        "new",
    ]


def test_a_services_own_values_are_not_renamed():
    state = deployment()
    service = next(r for r in state["resources"] if r["type"].endswith(":Service"))
    service["inputs"]["env"] = {"node": WITH_DISK}
    renamed_nodes.record_renames(State(state), {WITH_DISK: "db1"})
    assert next(r for r in state["resources"] if r["urn"] == service["urn"])["inputs"]["env"] == {"node": WITH_DISK}


def test_a_rename_is_refused_while_the_state_has_pending_operations():
    with pytest.raises(CommandError, match="refresh"):
        renamed_nodes.pending_renames(
            renamed(renamedFrom=WITH_DISK),
            State(
                {
                    **deployment(),
                    "pending_operations": [{"type": "updating", "resource": deployment()["resources"][-1]}],
                }
            ),
        )
