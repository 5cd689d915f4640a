"""What `status` and `up` do after a killed restore, and the check of the Docker stack after a complete one."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace

import pytest
import typer

from proxmox_swarm.cli.volume_backups import restore_command
from proxmox_swarm.common.errors import CommandFailed, OperationError
from proxmox_swarm.operations.stacks import backups
from proxmox_swarm.swarm.services.expected import ExpectedService
from proxmox_swarm.swarm.status.collect import look
from proxmox_swarm.swarm.status.report import Status
from proxmox_swarm.swarm.transfer.backups import unfinished
from proxmox_swarm.swarm.transfer.backups.selection import Restore
from tests import golden
from tests.unit.swarm.transfer.backups.saved_shop import SavedShop
from tests.unit.swarm.transfer.backups.test_restore import interrupted, new_shop
from tests.unit.swarm.transfer.move.test_interruptions import Killed


def status(shop: SavedShop) -> Status:
    return look([], shop.swarm.id, managers=shop.swarm.managers, hosts=False, access=shop.world)


def clean_up(shop: SavedShop) -> list[str]:
    return list(unfinished.remove(shop.swarm, shop.hosts, shop))


def killed_while_loading() -> SavedShop:
    shop, calls = new_shop(), list[str]()

    def kill(call: str) -> None:
        calls.append(call)
        if "download" in calls:
            raise Killed

    shop.on_step = kill
    with pytest.raises(Killed):
        shop.restore("shop_data")
    shop.on_step = lambda _: None
    loader = shop.service("shop_db-run-1")
    loader["Spec"]["Labels"] = {"proxmox-swarm.run": "shop_db", "proxmox-swarm.loads-dump": "shop_data"}
    return shop


def test_status_names_the_loader_and_the_staged_copy_until_they_are_removed() -> None:
    shop = killed_while_loading()
    found = status(shop)
    golden.check(found.notes, "shop_db-run-1", "shop_data.proxmox-swarm-arriving")
    assert [service.name for service in found.services or ()] == ["shop_db"]
    golden.check(clean_up(shop), "shop_db-run-1", "shop_data.proxmox-swarm-arriving")
    assert (shop.staged, status(shop).notes, shop.data["a", "shop_data"]) == ({}, (), "x")


@pytest.mark.parametrize("name", ["/srv/files", "shop_data"])
def test_the_next_restore_removes_them_too(name: str) -> None:
    shop = killed_while_loading()
    shop.restore(name)
    assert (shop.staged, status(shop).notes) == ({}, ())


def test_the_record_stays_until_the_node_has_removed_the_copy_or_has_left(monkeypatch: pytest.MonkeyPatch) -> None:
    shop = killed_while_loading()

    def fail(_: object) -> None:
        raise CommandFailed("removing", target="a", cause="Directory not empty")

    monkeypatch.setattr(shop, "clear", fail)
    assert (len(clean_up(shop)), len(status(shop).notes)) == (1, 1)
    shop.hosts = shop.hosts[:1]
    assert (clean_up(shop), status(shop).notes) == ([], ())


def test_no_kill_leaves_a_staged_copy_without_a_record() -> None:
    for shop in interrupted(Killed(), name="shop_data", to="b"):
        clean_up(shop)
        assert not shop.staged


def check(shop: SavedShop, expected: Sequence[ExpectedService] = ()) -> None:
    inventory = SimpleNamespace(expected=[], managers=shop.swarm.managers)
    declared = SimpleNamespace(
        inventory=inventory, deployed=SimpleNamespace(services=()), services=lambda: (expected, ())
    )
    backups._require_healthy(declared, shop.cluster(), Restore("prod", "shop_data", ""), {"shop"})


def test_only_the_unhealthy_services_of_the_restored_stack_fail_the_command() -> None:
    shop = new_shop()
    shop.service("wiki_web", stack="wiki", on="b")
    shop.crashes_on = "b"
    shop.nodes["a"].spec["Availability"] = shop.nodes["m"].spec["Availability"] = "pause"
    check(shop, [ExpectedService("wiki_db", "wiki")])
    shop.service("shop_web", on="b")
    with golden.raises(OperationError, "shop_web", "shop_worker", without=["wiki_web", "shop_db"]):
        check(shop, [ExpectedService("shop_worker", "shop")])


def test_a_service_has_time_to_recover() -> None:
    shop = new_shop()
    shop.service("shop_web", on="m")
    shop.crashes_on, started = "m", shop.world.now
    shop.world.events.append((started + 20, lambda: setattr(shop, "crashes_on", "")))
    check(shop)
    assert 20 < shop.world.now - started < 60


@pytest.mark.parametrize(
    "options", [{"into": ""}, {"file": "x"}, {"download": Path("x"), "into": "y"}, {"download": Path("x"), "to": "b"}]
)
def test_options_that_could_be_mistaken_for_a_restore_in_place_are_refused(options: dict) -> None:
    with golden.raises(typer.BadParameter):
        restore_command("shop", yes=True, stack="prod", **options)
