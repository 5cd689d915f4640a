"""The options that delete data apply to the named volume only, and never to the data that follows it."""

import pytest

from tests.unit.swarm.transfer.move.shop import Shop


@pytest.fixture
def shop():
    shop = Shop()
    shop.add("db", "data", "logs")
    return shop


def test_replace_keeps_the_targets_copy_of_other_data(shop):
    shop.put("b", "data", "old data")
    shop.put("b", "logs", "old logs")
    shop.move(replace=True)
    assert (shop.homes(), shop.kept("b")) == ({"data": "b", "logs": "b"}, ["old logs"])


def test_remove_source_keeps_the_original_of_other_data(shop):
    shop.move(remove_source=True)
    assert list(shop.world["a"].volumes) == ["logs"]


@pytest.mark.parametrize("option", ["replace", "remove_source"])
def test_a_folder_of_the_node_is_never_deleted(option):
    shop = Shop()
    shop.add("web", "/srv/files")
    assert "--replace" in shop.refused("/srv/files", **{option: True})
