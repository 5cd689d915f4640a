"""Restores of folders that contain each other, or that would meet other data on their new node."""

from dataclasses import replace

import pytest

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.swarm.data.homes import Home
from tests.unit.swarm.transfer.backups.saved_shop import SavedShop

OUTER, INNER = "/srv/shop", "/srv/shop/db"
STAGED_INNER = f"{OUTER}.proxmox-swarm-arriving/db"


@pytest.fixture
def shop():
    shop = SavedShop()
    shop.service("shop_web", OUTER)
    shop.service("shop_db", INNER)
    shop.save(OUTER, "saved files")
    return shop


def test_an_inner_folder_gets_its_own_backup_inside_the_copy_of_the_outer_one(shop):
    """The outer backup has the files of a running database, and the inner one its dump."""
    shop.save(INNER, "saved rows")
    shop.restore(OUTER)
    assert (shop.data["a", OUTER], shop.data["a", STAGED_INNER]) == ("saved files", "saved rows")
    assert shop.previous() == ["x."] and shop.running() == {"shop_web": "a", "shop_db": "a"}


def test_a_link_in_the_outer_backup_cannot_lead_the_inner_one_elsewhere(shop, monkeypatch):
    shop.save(INNER)
    measure = shop.measure
    monkeypatch.setattr(
        shop, "measure", lambda at: replace(measure(at), path="/etc") if at.path == STAGED_INNER else measure(at)
    )
    assert INNER in str(shop.refuses(OUTER))


def test_an_inner_folder_without_a_backup_is_not_replaced(shop):
    assert INNER in str(shop.refuses(OUTER))


def test_the_outer_folder_keeps_its_files_when_the_inner_one_is_restored(shop):
    shop.save(INNER, "saved rows")
    shop.restore(INNER)
    assert (shop.data["a", OUTER].rstrip("."), shop.data["a", INNER]) == ("x", "saved rows")


def test_a_restore_does_not_replace_other_data_on_its_new_node():
    shop = SavedShop()
    shop.service("shop_web", OUTER)
    shop.save(OUTER)
    shop.record(Home(INNER, "b"))
    assert INNER in str(shop.refuses(OUTER, "b"))


def test_a_service_that_does_not_start_on_the_restored_data_fails_the_restore():
    shop = SavedShop()
    shop.service("shop_web", OUTER)
    shop.save(OUTER)
    shop.on_step = lambda call: setattr(shop, "crashes_on", "a") if call == "install" else None
    with pytest.raises(OperationError, match="shop_web"):
        shop.restore(OUTER, timeout=30)


def test_a_name_without_a_backup_is_refused_with_a_similar_name(shop):
    assert OUTER in str(shop.refuses("/srv/shp"))
