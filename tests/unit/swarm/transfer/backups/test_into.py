"""`volumes restore --into` replaces the data of another Docker stack, and leaves the source as it is."""

from __future__ import annotations

from dataclasses import replace

import pytest

from proxmox_swarm.swarm.transfer.volume_data import DataPath, Measurement
from tests import golden
from tests.unit.swarm.transfer.backups.saved_shop import SavedShop


def new_shop(*files: str) -> SavedShop:
    """Return production on a, and its staging copy on b."""
    shop = SavedShop()
    for stack, node, own in (("shop", "a", ["/srv/shop"]), ("shop_staging", "b", files or ["/srv/staging"])):
        shop.service(f"{stack}_db", f"{stack}_data", stack=stack, on=node, networks=["proxy"])
        shop.service(f"{stack}_web", *own, stack=stack, on=node)
        shop.job(f"{stack}_migrate", stack=stack, hours_ago=99, networks=["proxy"], env=["A=shop_staging_db"])
        shop.after[f"{stack}_web"] = [f"{stack}_migrate"]
    shop.save("shop_data", "rows")
    shop.save("/srv/shop", "photos")
    shop.save("shop_staging_data", "own rows", hours_ago=1, node="b", stack="shop_staging")
    shop.log.clear()
    return shop


def production(shop: SavedShop) -> list[object]:
    services = [one.raw for one in shop.engine.services() if one.spec.stack == "shop"]
    return [services, shop.data["a", "shop_data"], shop.data["a", "/srv/shop"], shop.homes()]


def test_a_stack_gets_the_volumes_and_paths_that_have_the_same_role() -> None:
    shop, questions = new_shop(), list[str]()
    before = production(shop)
    golden.check(shop.restore(into="shop_staging", confirm=questions.append), "shop_staging_data")
    golden.check(questions, "shop_staging_db", "shop_staging_migrate", without=["shop_db"])
    assert (shop.data["b", "shop_staging_data"], shop.data["b", "/srv/staging"]) == ("rows", "photos")
    assert shop.log == ["shop_staging_db", "shop_staging_migrate complete on a", "shop_staging_web"]
    assert (production(shop), shop.series, shop.stacks) == (before, {}, {"shop_staging"})
    assert shop.volume_labels["shop_staging_data"] == {"com.docker.stack.namespace": "shop_staging"}
    assert shop.previous() == ["x.", "x."]


@pytest.mark.parametrize("into", ["shop_staging", "shop_staging_data"])
def test_one_volume_and_an_earlier_time(into: str) -> None:
    shop = new_shop()
    shop.save("shop_data", "old rows", hours_ago=50)
    shop.restore("shop_data", into=into, at="2d")
    assert (shop.data["b", "shop_staging_data"], shop.data["b", "/srv/staging"]) == ("old rows", "x")


def test_a_dump_is_loaded_by_the_service_of_the_target() -> None:
    shop = new_shop()
    shop.save("shop_data", "dumped", hours_ago=2, dump="postgres", target="/0")
    shop.engine.remove("services", "shop_db")
    shop.world["a"].containers.pop(0)
    shop.restore("shop_data", into="shop_staging")
    assert shop.data["b", "shop_staging_data"] == "dumped"


def test_a_stack_that_this_cluster_lacks_is_matched_by_the_names_of_its_volumes() -> None:
    shop = new_shop()
    shop.save("old_data", "old rows", stack="old", node="gone", in_swarm=False)
    shop.save("old_cache", stack="old", node="gone", in_swarm=False)
    golden.check_lines(shop.restore("old", into="shop_staging"), "old_cache")
    assert shop.data["b", "shop_staging_data"] == "old rows"


def test_the_same_stack_of_another_cluster_runs_its_migration_and_begins_its_own_series() -> None:
    shop = new_shop()
    shop.saved = {replace(backup, in_swarm=False): text for backup, text in shop.saved.items()}
    shop.restore(into="shop")
    assert (shop.data["a", "shop_data"], shop.series) == ("rows", {})
    assert "shop_migrate complete on a" in shop.log


def test_a_second_database_of_the_same_stack_must_be_named() -> None:
    shop = new_shop()
    shop.service("shop_copy", "shop_spare", networks=["proxy"])
    shop.restore("shop_data", into="shop_spare")
    assert (shop.data["a", "shop_spare"], shop.log) == ("rows", ["shop_copy"] * 2)


@pytest.mark.parametrize(
    ("name", "into", "files"),
    [
        ("shop", "shop", "/srv/staging"),
        ("shop_data", "shop", "/srv/staging"),
        ("shop", "shop_staging", "/srv/shop"),
        ("shop", "shop_staging", "/srv/shop/staging"),
        ("shop_data", "/srv/shop", "/srv/shop"),
        ("shop", "shop_staging_data", "/srv/staging"),
        ("shop", "shop_stagin", "/srv/staging"),
        ("shop_data", "/usr", "/srv/staging"),
    ],
)
def test_a_target_that_is_shared_unknown_or_unclear_is_refused(name: str, into: str, files: str) -> None:
    shop = new_shop(files)
    golden.check(shop.refuses(name, into=into), name)


def test_data_that_is_shared_is_refused_also_if_its_backup_is_from_a_removed_node() -> None:
    shop = new_shop("/srv/shop")
    shop.saved = {replace(backup, in_swarm=False): text for backup, text in shop.saved.items()}
    shop.refuses(into="shop_staging")


def test_a_target_that_production_reads_is_refused() -> None:
    shop = new_shop()
    reader = shop.service("shop_report", "shop_staging_data", on="b")
    reader["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["ReadOnly"] = True
    golden.check(shop.refuses(into="shop_staging"), "shop_report")


def test_a_target_that_is_a_link_to_the_source_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    shop = new_shop()
    measure = shop.measure

    def resolved(data: DataPath) -> Measurement:
        return replace(measure(data), path=str(data).replace("/srv/staging", "/srv/shop"))

    monkeypatch.setattr(shop, "measure", resolved)
    golden.check(shop.refuses(into="shop_staging"), "/srv/staging", "/srv/shop")


def test_a_stack_without_a_counterpart_is_refused() -> None:
    shop = new_shop()
    shop.service("wiki_app", "wiki_pages", stack="wiki")
    golden.check(shop.refuses(into="wiki"), "wiki")


def test_a_source_with_two_counterparts_is_refused() -> None:
    shop = new_shop()
    shop.service("shop_worker", "/srv/shop")
    shop.service("shop_staging_worker", "/srv/other", stack="shop_staging", on="b")
    golden.check(shop.refuses(into="shop_staging"), "/srv/other", "/srv/staging")
