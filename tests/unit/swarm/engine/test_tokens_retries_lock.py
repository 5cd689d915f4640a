"""Join tokens, retries and the cluster lock."""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.swarm.cluster.tokens import ca_digest36, join_token, redact
from proxmox_swarm.swarm.engine.errors import EngineError, LockBusy, SwarmError
from proxmox_swarm.swarm.engine.lock import cluster_lock, lock_folder
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_as_completed
from proxmox_swarm.swarm.engine.port_check import describe
from proxmox_swarm.swarm.engine.ports import PortSpec
from proxmox_swarm.swarm.engine.retry import Retry, classify, retry_until
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.quorum import leadership
from tests import golden
from tests.unit.swarm.fake.world import NO_LEADER, SEQUENCE, TIMED_OUT, FakeEngine, World

#: A fake token in the real format: a digest of 50 digits and a secret of 25.
TOKEN = "SWMTKN-1-" + "0123456789" * 5 + "-" + "abcde" * 5


@given(st.text())
def test_the_digest_is_the_hash_in_base_36(pem: str) -> None:
    digest = ca_digest36(pem)
    assert len(digest) == 50 and int(digest, 36) == int(hashlib.sha256(pem.encode()).hexdigest(), 16)


@pytest.mark.parametrize(
    "secret",
    [
        TOKEN,
        TOKEN.replace("SWMTKN-1", "SWMTKN-2-1"),
        "SWMKEY-1-" + "Ab3" * 14 + "x",
        "-----BEGIN OPENSSH " + "PRIVATE KEY-----\nb3BlbnNzaC1rZXkt\n-----END OPENSSH PRIVATE KEY-----",
        "-----BEGIN EC " + "PRIVATE KEY-----\nMHcCAQEEI",
    ],
)
def test_secrets_are_redacted_from_text_and_errors(secret: str) -> None:
    text = redact(f"docker said: {secret}; more\nsecond line {secret}")
    assert secret not in text and "docker said" in text
    assert not any(part in text for part in secret.split("-")[3:] + secret.splitlines()[1:] if len(part) > 8)
    error = SwarmError(f"joining with {secret}", cause=f"{secret}\n{secret}", hint=f"docker swarm join {secret}")
    assert secret not in f"{error} {error!r} {error.args} {vars(error)}"


def test_a_token_that_does_not_match_the_root_ca_is_refused(world: World) -> None:
    swarm = world.build(["a"])
    engine = world.engine(world.target("a"))
    assert join_token(engine, "worker", Deadline.after(5, world.clock)) == swarm.token("worker")
    assert join_token(engine, "manager", Deadline.after(5, world.clock)) == swarm.token("manager")

    class Rotating(FakeEngine):
        def swarm_inspect(self) -> SwarmInfo:
            return SwarmInfo({**super().swarm_inspect().raw, "TLSInfo": {"TrustRoot": "the next pem"}})

    with golden.raises(SwarmError, "CA") as caught:
        join_token(Rotating(world, world.target("a")), "worker", Deadline.after(5, world.clock))
    assert "w" * 25 not in str(caught.value)


@pytest.mark.parametrize(
    ("status", "text", "kind"),
    [
        (500, SEQUENCE, Retry.REREAD),
        (500, NO_LEADER, Retry.LEADERLESS),
        (500, "rpc error: code = DeadlineExceeded desc = context deadline exceeded", Retry.LEADERLESS),
        (500, "rpc error: code = Canceled desc = context canceled", Retry.LEADERLESS),
        (503, "rpc error: code = Unavailable desc = transport is closing", Retry.LEADERLESS),
        (
            503,
            "This node is not a swarm manager. Manager is being prepared or has trouble connecting",
            Retry.LEADERLESS,
        ),
        (503, TIMED_OUT, Retry.JOINING),
        (400, "attempting to demote the last manager of the swarm", Retry.NEVER),
        (404, "node x not found", Retry.NEVER),
        (503, "This node is already part of a swarm.", Retry.NEVER),
    ],
)
def test_engine_errors_are_classified_for_retry(status: int, text: str, kind: Retry) -> None:
    assert classify(EngineError(status, text)) is kind


def test_only_retryable_errors_are_retried(world: World) -> None:
    tries: list[float] = []

    def fails(status: int, text: str) -> None:
        tries.append(world.now)
        raise EngineError(status, text)

    for status, text, least, most in ((404, "gone", 1, 1), (500, SEQUENCE, 11, 11), (500, NO_LEADER, 10, 100)):
        tries.clear()
        with pytest.raises(EngineError, match=text[:20]):
            retry_until(lambda s=status, t=text: fails(s, t), Deadline.after(600, world.clock))
        assert least <= len(tries) <= most
    assert 85 < world.now - tries[0] < 95, "the wait for a leader lasts 90 seconds"


def test_the_cluster_lock_is_reentrant_and_excludes_other_threads() -> None:
    seen: list[str] = []

    def other() -> None:
        try:
            with cluster_lock("swarm", "removing e", timeout=0.2):
                seen.append("both")
        except LockBusy as error:
            seen.append(str(error))

    with cluster_lock("swarm", "joining d"), cluster_lock("swarm", "promoting d"):
        with cluster_lock("another swarm", "joining x"):
            pass
        thread = threading.Thread(target=other)
        thread.start()
        thread.join()
    assert len(seen) == 1
    golden.check(seen[0], f"{os.getpid()}", "joining d", "removing e", volatile=rf"\b{os.getpid()}\b")
    with cluster_lock("swarm", "joining e"):
        pass


def test_the_cluster_lock_excludes_other_processes_until_its_holder_exits(tmp_path: Path) -> None:
    program = (
        "import time\n"
        "from proxmox_swarm.swarm.engine.lock import cluster_lock\n"
        "with cluster_lock('swarm', 'at work'):\n    print('held', flush=True)\n    time.sleep(60)\n"
    )
    process = subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True)
    try:
        assert process.stdout.readline() == "held\n"
        with (
            golden.raises(LockBusy, f"{process.pid}", "at work", volatile=rf"\b{process.pid}\b"),
            cluster_lock("swarm", "mine", timeout=0.1),
        ):
            pass
        process.kill()
        start = time.monotonic()
        with cluster_lock("swarm", "mine", timeout=5):
            assert time.monotonic() - start < 2
    finally:
        process.kill()
        process.wait()
    assert lock_folder().stat().st_mode & 0o077 == 0


def test_a_world_writable_lock_folder_is_refused(tmp_path: Path) -> None:
    folder = lock_folder()
    folder.chmod(0o777)
    with golden.raises(LockBusy, f"proxmox-swarm-locks-{os.getuid()}", volatile=r"(?<=locks-)\d+"):
        lock_folder()


def test_polling_checks_once_more_at_the_deadline() -> None:
    now = [0.0]
    clock = Clock(lambda: now[0], lambda seconds: now.__setitem__(0, now[0] + seconds))
    polls: list[float] = []
    assert Deadline.after(1, clock).poll(lambda: polls.append(now[0]), 0.4) is None
    assert polls == pytest.approx([0, 0.4, 0.8, 1.0])
    assert Deadline.after(0, clock).poll(lambda: "yes") == "yes"


@pytest.mark.parametrize("head_start", [0.0, 5.0])
def test_map_as_completed_propagates_an_exception(head_start: float) -> None:
    def ask(name: str) -> str:
        raise LookupError(name)

    with pytest.raises(LookupError, match="a"):
        list(map_as_completed(ask, ["a"], head_start=head_start))


def test_closed_ports_are_named_with_their_direction(world: World) -> None:
    d, a = world.target("d"), world.target("a")
    spec = PortSpec(manager=True, data_path_port=7789)
    assert (spec.tcp, spec.udp) == ((2377, 7946), (7946, 7789))
    outward = {
        "closed": [["10.0.0.1", 2377, "no answer"], ["10.0.0.2", 7946, "Connection refused"]],
        "busy": [["udp", 7789, "Address already in use"], ["tcp", 7946, "Address already in use"]],
    }
    inward = {"closed": [["tcp", 7946, "no answer"], ["udp", 7789, "no answer"], ["udp", 7946, "no answer"]]}
    golden.check(
        describe(d, a, spec, inward, outward),
        "2377/tcp d → a",
        "7946/tcp d → 10.0.0.2",
        "Connection refused",
        "Address already in use",
        "7946/udp a → d",
    )
    elsewhere = PortSpec(manager=False, data_path_port=7789, data_path="10.0.9.4")
    inward["closed"].append(["esp", 0, "no answer"])
    golden.check(
        describe(d, a, elsewhere, inward, {"closed": [], "busy": []})[1::2], "7789/udp a → d", "10.0.9.4", "ESP", "50"
    )


def test_a_shared_lock_conflicts_only_with_an_exclusive_lock() -> None:
    def other(shared: bool) -> str:
        try:
            with cluster_lock("swarm", "the other", timeout=0.2, shared=shared):
                return "held"
        except LockBusy as error:
            return error.cause

    with ThreadPoolExecutor(1) as thread:
        with cluster_lock("swarm", "joining d", shared=True), cluster_lock("swarm", "joining d", shared=True):
            assert thread.submit(other, True).result() == "held"
            golden.check(thread.submit(other, False).result())
            with golden.raises(RuntimeError), cluster_lock("swarm", "alone"):
                pass
        with cluster_lock("swarm", "demoting b"), cluster_lock("swarm", "joining d", shared=True):
            assert "demoting b" in thread.submit(other, True).result()
        assert thread.submit(other, False).result() == "held"


@pytest.mark.parametrize(("leaders", "seconds"), [("aaaa", 0), ("bbbbbbbbbbbbbbbb", 5), ("bbcbcccccccccccccccccc", 7)])
def test_settle_waits_until_a_new_leader_is_stable(leaders: str, seconds: float) -> None:
    now = [0.0]
    clock = Clock(lambda: now[0], lambda seconds: now.__setitem__(0, now[0] + seconds))
    seen = iter(leaders)

    class Engine:
        def nodes(self) -> list[Node]:
            return [Node({"ID": next(seen), "ManagerStatus": {"Leader": True}}), Node({"ID": "d"})]

    leadership.settle(Engine(), "a", clock)  # type: ignore[arg-type]
    assert now[0] == seconds
