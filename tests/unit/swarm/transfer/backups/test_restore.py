"""A restore asks, stops the data's services, keeps the present data and sets the homes, wherever it is interrupted."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest

from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.errors import EngineError
from tests import golden
from tests.unit.swarm.transfer.backups.saved_shop import SavedShop
from tests.unit.swarm.transfer.move.test_interruptions import Killed

KEYS = ("shop_data", "/srv/files")
WRITES = ("swarm_update", "node_update", "service_update", "stage", "download", "install", "clear")


def new_shop() -> SavedShop:
    shop = SavedShop()
    shop.service("shop_db", *KEYS)
    for key in KEYS:
        shop.save(key)
    shop.log.clear()
    return shop


def interrupted(error: BaseException, make: Callable[[], SavedShop] = new_shop, **options) -> Iterator[SavedShop]:
    """Yield a shop for each point before and after each write of a restore."""
    shop, calls = make(), list[str]()
    shop.on_step = calls.append
    shop.restore(**options)
    points = sorted({index + after for index, call in enumerate(calls) if call in WRITES for after in (0, 1)})
    assert len(points) > 10
    for point in (point for point in points if point < len(calls)):
        shop, steps = make(), iter(range(10_000))

        def fail(_: str, point: int = point, steps: Iterator[int] = steps) -> None:
            if (step := next(steps)) == point or (step > point and isinstance(error, Killed)):
                raise error

        shop.on_step = fail
        with suppress(type(error), OperationError):
            shop.restore(**options)
        assert next(steps) > point
        shop.on_step = lambda _: None
        yield shop


def assert_restored(shop: SavedShop, node: str = "a") -> None:
    assert shop.running() == {"shop_db": node}
    assert shop.homes() == dict.fromkeys(KEYS, node)
    assert [shop.data[node, key] for key in KEYS] == ["saved"] * 2
    assert not shop.staged


def test_a_restore_keeps_the_present_data_with_its_last_write_and_continues_the_series() -> None:
    shop = new_shop()
    shop.service("shop_other", "other")
    golden.check(shop.restore(), "shop_db", "shop_data.before-restore-TIME", without=["shop_other"])
    assert [shop.data["a", key] for key in (*KEYS, "other")] == ["saved", "saved", "x"]
    assert shop.previous() == ["x.", "x."]
    assert shop.log == ["shop_other", "shop_db"]
    assert shop.series == {key: key for key in KEYS}
    assert shop.volume_labels["shop_data"] == {"com.docker.stack.namespace": "shop"}


def test_nothing_is_written_before_the_user_has_confirmed() -> None:
    shop, calls = new_shop(), list[str]()
    shop.on_step = calls.append

    def decline(question: str) -> None:
        raise CommandError(question)

    with golden.raises(CommandError, "shop", "shop_db"):
        shop.restore(confirm=decline)
    assert not {*calls} & {*WRITES}


def test_a_restore_to_another_node_makes_it_the_home() -> None:
    shop = new_shop()
    shop.restore(to="b")
    assert_restored(shop, "b")
    assert shop.data["a", "shop_data"] == "x."


def test_data_without_a_home_gets_one_and_its_service_stays_with_it() -> None:
    shop = SavedShop()
    shop.service("shop_db", *KEYS, held=False, on="b")
    for key in KEYS:
        shop.save(key)
    shop.restore()
    assert_restored(shop, "b")


@pytest.mark.parametrize("seconds", [5, 100])
def test_the_data_is_replaced_only_after_a_slow_stop(seconds: int) -> None:
    shop = new_shop()
    (service,) = shop.store.services.values()
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"] = 240 * 10**9
    shop.stopping = seconds
    shop.restore()
    assert_restored(shop)
    assert shop.previous() == ["x.", "x."]


def test_a_container_that_starts_meanwhile_ends_the_restore_and_the_services_run_again() -> None:
    shop = new_shop()
    shop.on_step = lambda call: shop.container("a", "manual", "shop_data") if call == "download" else None
    with golden.raises(OperationError, "manual"):
        shop.restore("shop_data")
    shop.wait(2)
    assert (shop.data["a", "shop_data"], shop.running()["shop_db"], shop.staged) == ("x.", "a", {})


def test_a_container_outside_the_swarm_is_named_in_a_refusal() -> None:
    shop = new_shop()
    shop.container("a", "manual", "shop_data")
    golden.check(shop.refuses(), "manual")


def test_a_full_disk_is_refused() -> None:
    shop = new_shop()
    shop.save("shop_data", hours_ago=1, used=2000)
    shop.disks["a"]["free"] = 1000
    golden.check(shop.refuses(), "a", "--to")


def test_other_data_of_the_service_follows_to_the_new_node() -> None:
    shop = new_shop()
    shop.restore("shop_data", to="b")
    assert [shop.data["b", key] for key in KEYS] == ["saved", "x."]
    assert shop.homes() == dict.fromkeys(KEYS, "b")


def test_other_data_on_a_lost_node_is_restored_from_the_same_night() -> None:
    shop = new_shop()
    shop.save("/srv/files", "a day later", hours_ago=1)
    shop.world["a"].online = False
    shop.wait(20)
    shop.restore("shop_data", to="b", at="00000001")
    assert_restored(shop, "b")


def test_a_lost_home_needs_another_node() -> None:
    shop = new_shop()
    shop.world["a"].online = False
    golden.check(shop.refuses(), "--to", "b")


def test_a_new_cluster_restores_to_the_node_of_the_backup_or_beside_the_other_data() -> None:
    shop = SavedShop()
    shop.save("alone", node="b")
    shop.save("gone", node="old")
    shop.restore("alone")
    shop.restore("gone")
    assert shop.homes() == {"alone": "b", "gone": "a"}


def test_separate_copies_are_restored_one_at_a_time() -> None:
    shop = SavedShop()
    for node in "ab":
        shop.service(f"shop_{node}", "cache", on=node, held=False)
        shop.store.services[[*shop.store.services][-1]]["Spec"]["TaskTemplate"]["Placement"] = {
            "Constraints": [f"node.hostname=={node}"]
        }
        shop.save("cache", f"of {node}", node=node, series=node)
    golden.check(shop.refuses("cache"), "a", "b", "--from")
    shop.restore("cache", source="b")
    assert (shop.data["a", "cache"], shop.data["b", "cache"]) == ("x", "of b")


def test_an_unfinished_move_must_be_cancelled_first() -> None:
    shop = new_shop()
    shop.record(Home("shop_data", "a", moving_to="b"))
    shop.wait(10)
    shop.follow(str(shop.refuses("shop_data")))
    shop.restore()
    assert_restored(shop)


def test_a_folder_that_contains_data_without_a_backup_is_refused() -> None:
    shop = new_shop()
    shop.service("wiki_web", "/srv/files/wiki", stack="wiki")
    golden.check(shop.refuses("/srv/files"), "/srv/files/wiki")


@pytest.mark.parametrize("to", ["a", "b"])
def test_a_killed_restore_loses_nothing_and_can_be_repeated(to: str) -> None:
    for shop in interrupted(Killed(), to=to):
        shop.wait(3)
        shop.restore(to=to)
        assert_restored(shop, to)
        assert sum(text.rstrip(".") == "x" for text in shop.data.values()) == 2


def test_after_a_failure_a_service_never_runs_with_a_part_of_the_restored_data() -> None:
    ends = set()
    for shop in interrupted(EngineError(500, "failed", target="m")):
        shop.wait(3)
        texts = {shop.data["a", key].rstrip(".") for key in KEYS}
        ends.add((*sorted(texts), bool(shop.running())))
    assert ends >= {("x", True), ("saved", "x", False), ("saved", True)}
    assert ("saved", "x", True) not in ends


def test_a_global_service_starts_only_after_its_slow_container_has_exited() -> None:
    """Swarm rejects its task at once, while the container is still stopping."""
    shop = SavedShop()
    shop.service("shop_db", "shop_data", held=False)["Spec"]["Mode"] = {"Global": {}}
    shop.save("shop_data")
    shop.stopping = 20
    shop.restore()
    assert (shop.data["a", "shop_data"], shop.previous(), shop.running()) == ("saved", ["x."], {"shop_db": "a"})


def test_after_ctrl_c_the_service_starts_again_once_its_container_has_exited() -> None:
    shop, raised = new_shop(), list[str]()
    shop.stopping = 20

    def interrupt(call: str) -> None:
        if shop.world.events and not raised:
            raised.append(call)
            raise KeyboardInterrupt

    shop.on_step = interrupt
    with pytest.raises(KeyboardInterrupt):
        shop.restore()
    shop.wait(1)
    assert (shop.data["a", "shop_data"], shop.running(), shop.log) == ("x.", {"shop_db": "a"}, ["shop_db"])


def test_a_container_that_never_exits_gets_no_second_one_beside_it() -> None:
    shop = new_shop()
    shop.stopping = 10_000
    with golden.raises(OperationError, "shop_db"):
        shop.restore()
    golden.check(shop.output[-1], "shop_db")
    shop.wait(1)
    assert (shop.data["a", "shop_data"], shop.log) == ("x", [])


def test_a_failed_repetition_does_not_start_a_service_with_partly_restored_data() -> None:
    shop = new_shop()

    def kill(call: str) -> None:
        if shop.previous():
            raise Killed

    shop.on_step = kill
    with pytest.raises(Killed):
        shop.restore()
    shop.on_step = lambda call: shop.container("a", "manual", "shop_data") if call == "download" else None
    with pytest.raises(OperationError):
        shop.restore()
    shop.wait(2)
    assert "shop_db" not in shop.running()
