"""`update` handles one node at a time, workers before managers and the leader last, and stops at a failure."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandError, Unreachable
from proxmox_swarm.host.system_update import Updated
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.nodes import update

MANAGERS, WORKERS = ("app-1", "app-2", "app-3"), ("infra-1", "infra-2")
TARGETS = {name: Target(name, f"10.0.4.{at}", "ops", "") for at, name in enumerate((*MANAGERS, *WORKERS), 30)}


@pytest.fixture
def actions(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the steps in order. app-1 is the leader. All nodes need a reboot, after which infra-2 is unreachable."""
    done: list[str] = []
    nodes = SimpleNamespace(
        swarm=None,
        settings=SimpleNamespace(
            nodes=TARGETS,
            hosts={"infra-2"},
            os=SimpleNamespace(update_window=None),
            managers=[SimpleNamespace(name=name) for name in MANAGERS],
            file_servers={"infra-1": "10.0.12.33"},
            deadlines=SimpleNamespace(drain=300),
        ),
        managers=[TARGETS[name] for name in MANAGERS],
        cluster_id="c1",
        target=TARGETS.__getitem__,
        declared=lambda name: SimpleNamespace(name=name),
    )

    def fake_update(conn: Target, *, install: bool, security: bool) -> Updated:
        done.append(f"{'update' if install else 'look at'} {conn.node}")
        return Updated({"openssl": ("1", "2")}, reboot=True)

    def reboot(_: object, target: Target, _say: object) -> None:
        done.append(f"reboot {target.node}")
        if target.node == "infra-2":
            raise Unreachable("rebooting", target=target.node)

    monkeypatch.setattr(update, "read_inventory", lambda *_: nodes)
    monkeypatch.setattr(update, "connect", lambda target, _: nullcontext(target))
    monkeypatch.setattr(update.leadership, "address_of_leader", lambda *_: TARGETS["app-1"].address)
    monkeypatch.setattr(update.system_update, "update", fake_update)
    monkeypatch.setattr(update, "_reboot", reboot)
    monkeypatch.setattr(update.glusterfs, "wait_for_healing", lambda target, *_: done.append(f"copies {target.node}"))
    return done


def test_nodes_are_updated_one_at_a_time_with_the_leader_last(actions: list[str]) -> None:
    update.update("prod", Path(), [*MANAGERS, "infra-1"], print, security=False, dry_run=False)
    order = ("infra-1", "app-2", "app-3", "app-1")
    steps = [step for name in order for step in (f"update {name}", f"reboot {name}")]
    assert actions == ["copies infra-1", steps[0], "copies infra-1", *steps[1:]], "only one node serves files"


def test_update_stops_at_a_node_that_is_unreachable_after_its_reboot(actions: list[str]) -> None:
    with pytest.raises(Unreachable, match="infra-2"):
        update.update("prod", Path(), [], print, security=False, dry_run=False)
    assert actions == [
        "copies infra-1",
        "update infra-1",
        "copies infra-1",
        "reboot infra-1",
        "update infra-2",
        "reboot infra-2",
    ]


def test_a_dry_run_installs_nothing(actions: list[str]) -> None:
    update.update("prod", Path(), ["infra-2"], print, security=False, dry_run=True)
    assert actions == ["look at infra-2"]


def test_a_dry_run_warns_that_a_reboot_stops_the_containers_of_an_existing_host(actions: list[str]) -> None:
    messages: list[str] = []
    update.update("prod", Path(), WORKERS, messages.append, security=False, dry_run=True)
    assert ["containers" in line for line in messages] == [False, True]


def test_a_closing_update_window_finishes_the_current_node_and_lists_the_rest(actions: list[str]) -> None:
    update.read_inventory().settings.os.update_window = SimpleNamespace(
        written="02:00-03:00", is_open=lambda _: not actions
    )
    with pytest.raises(CommandError, match=r"02:00-03:00.*update app-3 app-1 --security .*--now"):
        update.update("prod", Path(), MANAGERS, print, security=True, dry_run=False)
    assert actions == ["update app-2", "reboot app-2"]
