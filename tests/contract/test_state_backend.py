"""With real Pulumi and real servers: a compressed state, a failing backend, a damaged state, and waiting for the lock."""

from __future__ import annotations

import os
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from proxmox_swarm.runner import attempts, backend_url, backend_watch
from proxmox_swarm.runner.backend_errors import BackendError, DamagedState
from proxmox_swarm.runner.operations.apply import apply
from proxmox_swarm.runner.run import lock_stack
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import load, read_stack_file
from tests.contract import servers
from tests.contract.faulty_link import DENIED, FaultyLink, faulty_link
from tests.contract.test_shared_state import Workstation, url, workstation

pytestmark = pytest.mark.slow

__all__ = ["url", "workstation"]

ROOT = Path(__file__).parents[2]
STATE = ".pulumi/stacks/proof/prod.json"
#: Counts its runs in an output, which it reads from its own state as the components do. The resource has a workload's URN.
PROGRAM = """
import pathlib, time, pulumi
from proxmox_swarm.providers.workarounds import own_state

def pause(name):
    pathlib.Path(f"reached-{name}").touch()
    while pathlib.Path(f"hold-{name}").exists():
        time.sleep(0.1)

pause("read")
runs = int(own_state.outputs_sync().get("runs", 0)) + 1
pause("write")
pulumi.ComponentResource("swarm:index:Workloads", f"shop{runs}")
pulumi.export("runs", runs)
"""


@pytest.fixture
def link(workstation: Workstation) -> Iterator[FaultyLink]:
    with servers.s3() as address, faulty_link(address) as found:
        yield found


def deployed(workstation: Workstation, backend: str, **variables: str) -> Stack:
    (workstation.project / "__main__.py").write_text(PROGRAM)
    stack = workstation.stack(backend)
    up(stack.with_environment(stack.environment | variables))
    return stack


def up(stack: Stack, said: list[str] | None = None, wait: float = 0) -> int:
    """Do what `up` does around Pulumi. Return the number of runs in the state that the last attempt was based on."""
    say = print if said is None else said.append
    settings = load(read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm"), project="swarm", stack="prod", base=ROOT)

    def attempt(is_first: bool) -> int:
        with lock_stack(stack, say, create=True, pulumi_first=is_first) as run:
            assert run is not None
            apply(run, settings, Exclusions(), ())
            return int(run.state.outputs.masked().get("runs", 0))

    return attempts.repeat(attempt, lambda: stack, say, wait)


def runs(stack: Stack) -> int:
    return int(stack.state().outputs.masked()["runs"])


def s3(stack: Stack, key: str, *options: str) -> str:
    endpoint = re.findall(r"endpoint=([^&]+)", stack.backend())[0]
    login = ["--aws-sigv4", "aws:amz:local:s3", "--user", f"admin:{servers.SECRET}"]
    headers = ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    return subprocess.check_output(["curl", "-sSf", *login, *headers, *options, f"{endpoint}/state/{key}"], text=True)


def keys(stack: Stack, prefix: str) -> list[str]:
    return sorted(key for key in re.findall(r"<Key>(.*?)</Key>", s3(stack, "")) if key.startswith(prefix))


def copy(stack: Stack, source: str, target: str) -> None:
    s3(stack, target, "-X", "PUT", "-H", f"x-amz-copy-source: /state/{source}")


def at(project: Path, pause: str, action) -> threading.Thread:
    """Call ``action`` when the program reaches a pause, and then let it continue."""
    reached, hold = project / f"reached-{pause}", project / f"hold-{pause}"
    reached.unlink(missing_ok=True)
    hold.touch()

    def watch() -> None:
        while not reached.exists():
            time.sleep(0.05)
        action()
        hold.unlink()

    (thread := threading.Thread(target=watch, daemon=True)).start()
    return thread


def test_workstations_with_and_without_compression_share_one_state(
    workstation: Workstation, url: str, tmp_path
) -> None:
    """Plain Pulumi and the earlier releases do not set the variable."""
    ours = deployed(workstation, url, **{backend_url.GZIP: ""})
    plain = Stack("prod", ours.project, {**ours.environment, backend_url.GZIP: ""})
    for number, (writer, reader) in enumerate([(ours, plain), (plain, ours), (ours, plain)], 2):
        writer.run("up", "--yes", "--skip-preview")
        assert runs(reader) == number
        if url.startswith("s3:"):
            assert [key for key in keys(ours, STATE) if ".bak" not in key] == [STATE + ".gz" * (writer is ours)]
    (other := tmp_path / "other").mkdir()
    (other / "Pulumi.yaml").write_text("name: other\nruntime: python\n")
    reference = "pulumi.StackReference('organization/proof/prod')"
    (other / "__main__.py").write_text(f"import pulumi\npulumi.export('runs', {reference}.get_output('runs'))")
    (user := Stack("prod", other, plain.environment)).create()
    user.run("up", "--yes", "--skip-preview")
    assert runs(user) == 4


@pytest.mark.parametrize("keeps_lock", [True, False])
def test_a_state_that_vanished_while_it_was_compressed_is_not_taken_for_a_new_stack(
    workstation, link, keeps_lock
) -> None:
    stack = deployed(workstation, link.url, **{backend_url.GZIP: ""})
    command = stack.command("up", "--yes", "--skip-preview")
    with subprocess.Popen(command, cwd=stack.project, env=stack.environment, start_new_session=True) as process:
        link.fault = lambda data: (
            os.killpg(process.pid, 9) or b"" if f"PUT /state/{STATE}.gz?".encode() in data else None
        )
    link.mend()
    assert not stack.exists(), "Pulumi deletes the old file first"
    if keeps_lock:
        with pytest.raises(DamagedState, match=r"prod\.json\.bak"):
            up(stack)
        copy(stack, f"{STATE}.bak", STATE)
    else:
        s3(stack, keys(stack, ".pulumi/locks/")[0], "-X", "DELETE")
        for _ in range(2):
            with pytest.raises(DamagedState, match=r"\.pulumi/history/proof/prod"):
                up(stack)
        copy(
            stack,
            [key for key in keys(stack, ".pulumi/history/proof/prod/") if ".checkpoint" in key][-1],
            f"{STATE}.gz",
        )
    assert up(stack) == 1


def test_a_damaged_state_in_s3_leads_to_its_backup_and_blocks_no_other_stack(workstation, link) -> None:
    stack = deployed(workstation, link.url)
    up(stack)
    for content in ("", "\x1f\x8b", '{"version": 3, "check'):
        s3(
            stack,
            f"{STATE}.gz",
            "-X",
            "PUT",
            "--data-binary",
            content.encode("latin-1").decode(errors="surrogateescape"),
        )
        with pytest.raises(DamagedState, match=r"prod\.json\.gz\.bak"):
            up(stack)
    assert up(Stack("staging", stack.project, stack.environment)) == 0
    copy(stack, f"{STATE}.gz.bak", f"{STATE}.gz")
    assert up(stack) in (1, 2)


def test_the_manual_restores_a_damaged_state_in_postgresql(workstation: Workstation) -> None:
    with servers.postgres() as address:
        stack = deployed(workstation, address)
        up(stack)
        psql = ["psql", "-v", "ON_ERROR_STOP=1", address, "-c"]
        subprocess.run(
            [*psql, f"""UPDATE pulumi_state SET data = '{{"data": "H4sI"}}' WHERE key LIKE '%{STATE}.gz'"""], check=True
        )
        with pytest.raises(DamagedState, match=r"prod\.json\.gz\.bak") as raised:
            up(stack)
        assert servers.SECRET not in str(raised.value)
        (statement,) = re.findall(r"```sql\n(.*?)```", (ROOT / "docs/state.md").read_text(), re.DOTALL)
        subprocess.run([*psql, statement.replace("/swarm/", "/proof/")], check=True)
        assert up(stack) in (1, 2)


def test_the_advised_command_restores_a_damaged_state_file(workstation: Workstation, tmp_path: Path) -> None:
    (folder := tmp_path / "my state").mkdir()
    stack = deployed(workstation, f"file://{folder}")
    up(stack)
    os.truncate(folder / STATE, 100)
    with pytest.raises(DamagedState) as raised:
        up(stack)
    subprocess.run(["sh", "-c", re.findall(r"`(cp .*?)`", str(raised.value))[0]], check=True)
    assert up(stack) in (1, 2)


def test_checking_the_lock_never_writes_the_state(workstation, link) -> None:
    """`pulumi stack init` writes an empty state if it cannot tell whether the stack exists."""
    stack = deployed(workstation, link.url)
    link.fault = lambda data: DENIED if data.startswith(f"HEAD /state/{STATE}".encode()) else None
    with pytest.raises(Exception) as raised:  # the state matters more than the error
        assert stack.locks()
    link.mend()
    assert stack.state().resources
    assert raised.type is BackendError


def test_a_backend_that_cannot_save_is_reported_once_and_the_same_command_finishes(
    workstation, link, monkeypatch, capsys
):
    stack, said = deployed(workstation, link.url), []
    monkeypatch.setattr(backend_watch, "SILENCE", 8.0)
    at(stack.project, "write", lambda: setattr(link, "fault", lambda _: DENIED))
    with pytest.raises(BackendError, match="s3://state") as raised:
        up(stack, said)
    assert raised.value.is_unsaved
    assert said == []
    assert capsys.readouterr().err.count("s3://state") == 1
    link.mend()
    assert up(stack, said) == 1
    assert said[0].startswith("lock")


@pytest.mark.parametrize("moment", ["start", "read", "write"])
def test_a_short_outage_is_survived(workstation: Workstation, url: str, moment: str) -> None:
    with faulty_link(url) as link:
        stack = deployed(workstation, link.url)

        def cut() -> None:
            end = time.monotonic() + 15
            link.fault = lambda _: b"" if time.monotonic() < end else None

        cut() if moment == "start" else at(stack.project, moment, cut)
        assert up(stack) == 1
        assert (runs(stack), stack.locks()) == (2, [])


def test_two_waiting_runs_each_start_from_the_state_of_the_run_before(workstation, link, tmp_path: Path) -> None:
    stack, said, based_on = deployed(workstation, link.url), {"b": [], "c": []}, []

    def wait(name: str) -> None:
        (clone := tmp_path / name).mkdir()
        for file in ("Pulumi.yaml", "Pulumi.prod.yaml", "__main__.py"):
            (clone / file).write_text((stack.project / file).read_text())
        based_on.append(up(Stack("prod", clone, stack.environment), said[name], wait=600))

    waiters = [threading.Thread(target=wait, args=(name,)) for name in said]

    def until_both_wait() -> None:
        for waiter in waiters:
            waiter.start()
        while not all(said.values()) and all(waiter.is_alive() for waiter in waiters):
            time.sleep(0.1)

    at(stack.project, "write", until_both_wait)
    assert up(stack) == 1
    for waiter in waiters:
        waiter.join()
    assert all(os.uname().nodename in lines[0] for lines in said.values())
    assert (sorted(based_on), runs(stack)) == ([2, 3], 4)


def test_a_full_disk_is_reported_as_the_backends_failure(workstation: Workstation, tmp_path: Path, capsys) -> None:
    (disk := tmp_path / "disk").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2m", "state", disk], check=True)
    try:
        stack, said = deployed(workstation, f"file://{disk}"), []
        (stack.project / "__main__.py").write_text(PROGRAM + 'pulumi.export("large", "x" * 100_000)')
        at(stack.project, "write", lambda: subprocess.run(["cp", "/dev/zero", disk / "filler"], check=False))
        with pytest.raises(BackendError, match="no space left"):
            up(stack, said)
        assert said == []
        assert capsys.readouterr().err.count(str(disk)) == 1
        (disk / "filler").unlink()
        with pytest.raises(DamagedState) as raised:  # Pulumi has replaced the file with the part that it could write
            up(stack)
        subprocess.run(["sh", "-c", re.findall(r"`(cp .*?)`", str(raised.value))[0]], check=True)
        assert up(stack) == 1
    finally:
        subprocess.run(["umount", disk], check=True)
