"""`update` goes from node to node: workers before managers, the leader last, and no further where one fails."""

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
def did(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What is done, in turn. app-1 leads; all of them want a reboot, from which infra-2 does not come back."""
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

    def look(conn: Target, *, install: bool, security: bool) -> Updated:
        done.append(f"{'update' if install else 'look at'} {conn.node}")
        return Updated({"openssl": ("1", "2")}, reboot=True)

    def reboot(_: object, target: Target, _say: object) -> None:
        done.append(f"reboot {target.node}")
        if target.node == "infra-2":
            raise Unreachable("rebooting", target=target.node)

    monkeypatch.setattr(update, "read_inventory", lambda *_: nodes)
    monkeypatch.setattr(update, "connect", lambda target, _: nullcontext(target))
    monkeypatch.setattr(update.leadership, "address_of_leader", lambda *_: TARGETS["app-1"].address)
    monkeypatch.setattr(update.system_update, "update", look)
    monkeypatch.setattr(update, "_reboot", reboot)
    monkeypatch.setattr(update.glusterfs, "wait_for_healing", lambda target, *_: done.append(f"copies {target.node}"))
    return done


def test_each_node_is_back_before_the_next_and_the_leader_is_the_last(did: list[str]) -> None:
    update.update("prod", Path(), [*MANAGERS, "infra-1"], print, security=False, dry_run=False)
    turns = ("infra-1", "app-2", "app-3", "app-1")
    steps = [step for name in turns for step in (f"update {name}", f"reboot {name}")]
    assert did == ["copies infra-1", steps[0], "copies infra-1", *steps[1:]], "one alone keeps files for others"


def test_one_that_does_not_come_back_is_the_last(did: list[str]) -> None:
    with pytest.raises(Unreachable, match="infra-2"):
        update.update("prod", Path(), [], print, security=False, dry_run=False)
    assert did == [
        "copies infra-1",
        "update infra-1",
        "copies infra-1",
        "reboot infra-1",
        "update infra-2",
        "reboot infra-2",
    ]


def test_a_dry_run_only_looks(did: list[str]) -> None:
    update.update("prod", Path(), ["infra-2"], print, security=False, dry_run=True)
    assert did == ["look at infra-2"]


def test_a_dry_run_warns_that_a_reboot_stops_a_host_s_own_containers(did: list[str]) -> None:
    said: list[str] = []
    update.update("prod", Path(), WORKERS, said.append, security=False, dry_run=True)
    assert ["containers" in line for line in said] == [False, True]


def test_a_window_that_closes_lets_the_node_finish_and_names_the_rest(did: list[str]) -> None:
    update.read_inventory().settings.os.update_window = SimpleNamespace(
        written="02:00-03:00", is_open=lambda _: not did
    )
    with pytest.raises(CommandError, match=r"02:00-03:00.*update app-3 app-1 --security .*--now"):
        update.update("prod", Path(), MANAGERS, print, security=True, dry_run=False)
    assert did == ["update app-2", "reboot app-2"]
