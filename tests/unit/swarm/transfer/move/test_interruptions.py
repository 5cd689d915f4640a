"""A move that is killed, or that fails, at any one of its requests loses no data and leaves no service stopped."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import pytest

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.swarm.engine.errors import EngineError
from tests.unit.swarm.transfer.move.shop import Shop

KEYS = ("data", "/srv/files")
WRITES = ("swarm_update", "node_update", "service_update", "copy", "place", "clear")


class Killed(BaseException):
    """Simulates a kill of the process. Every later request raises it too, so no cleanup has any effect."""


def new_shop() -> Shop:
    shop = Shop()
    shop.add("db", *KEYS)
    shop.add("once", "data", RestartPolicy={"Condition": "none"})
    shop.put("b", "data", "old")
    return shop


def interrupted(error: BaseException, mode: str = "copy") -> Iterator[Shop]:
    """Yield a shop for each point before and after each write of a move. Reads between them change nothing."""
    shop, calls = new_shop(), list[str]()
    shop.on_step = calls.append
    shop.move(mode=mode)
    points = sorted({index + after for index, call in enumerate(calls) if call in WRITES for after in (0, 1)})
    assert len(points) > 10
    for point in points:
        shop, steps = new_shop(), iter(range(10_000))

        def fail(_: str, point: int = point, steps: Iterator[int] = steps) -> None:
            if (step := next(steps)) == point or (step > point and isinstance(error, Killed)):
                raise error

        shop.on_step = fail
        with suppress(type(error), OperationError):
            shop.move(mode=mode)
        assert next(steps) > point
        shop.on_step = lambda _: None
        yield shop


def assert_running(shop: Shop, node: str, text: str) -> None:
    assert shop.running() == {"db": node, "once": node}
    assert shop.homes() == dict.fromkeys(KEYS, node)
    assert [shop.data[node, key].rstrip(".") for key in KEYS] == [text] * 2
    assert "old" in shop.data.values() and not shop.staged


@pytest.mark.parametrize("to", ["b", "a", "m"], ids=["same command", "cancel", "third node"])
@pytest.mark.parametrize("pause", [0, 10])
def test_the_next_move_after_a_kill_keeps_the_last_write(to: str, pause: int) -> None:
    for shop in interrupted(Killed()):
        shop.wait(pause)
        if node := shop.running().get("db"):
            for key in KEYS:
                shop.put(node, key, "later")
        shop.move(to=to)
        assert_running(shop, to, "later" if node else "x")


@pytest.mark.parametrize("error", [Killed(), KeyboardInterrupt()], ids=["kill", "Ctrl-C"])
def test_a_cancelled_move_starts_no_container_while_the_old_one_is_stopping(error: BaseException) -> None:
    shop, raised = new_shop(), list[str]()
    shop.stopping = 30

    def fail(call: str) -> None:
        if shop.store.unplaced and (isinstance(error, Killed) or not raised):
            raised.append(call)
            raise error

    shop.on_step = fail
    with pytest.raises(type(error)):
        shop.move()
    shop.on_step = lambda _: None
    shop.move(to="a")
    assert_running(shop, "a", "x")


@pytest.mark.parametrize(("mode", "start"), [("empty", ""), ("existing", "old")])
def test_a_repeated_move_without_a_copy_keeps_new_data(mode: str, start: str) -> None:
    for shop in interrupted(Killed(), mode):
        shop.wait(10)
        if has_started := shop.running().get("db") == "b":
            shop.put("b", "data", "later")
        shop.move(mode=mode)
        assert shop.running() == {"db": "b", "once": "b"}
        assert (shop.data["b", "data"], shop.data["a", "data"]) == ("later" if has_started else start, "x..")


@pytest.mark.parametrize(
    "error", [EngineError(500, "failed", target="m"), KeyboardInterrupt()], ids=["error", "Ctrl-C"]
)
def test_after_a_failure_the_services_run_without_another_command(error: BaseException) -> None:
    ends = []
    for shop in interrupted(error):
        shop.wait(10)
        ends.append(shop.homes()["data"])
        assert_running(shop, ends[-1], "x")
    assert ends == sorted(ends) and set(ends) == {"a", "b"}
