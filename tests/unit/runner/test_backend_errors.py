"""A failure of the state backend is told apart from one of the cluster. The quoted errors are from Pulumi 3.259.0."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.steps import BOARD, Step
from proxmox_swarm.runner import backend_errors, backend_watch
from proxmox_swarm.runner.backend_errors import BackendError, DamagedState
from proxmox_swarm.runner.lock import Locked
from proxmox_swarm.runner.operations.up import up
from proxmox_swarm.runner.stack import Stack
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi
from tests.unit.runner.operations.test_up import pulumi

__all__ = ["pulumi"]

REFUSED = "dial tcp 127.0.0.1:9: connect: connection refused"
UNSAVED = f"post-step event returned an error: failed to save snapshot: An IO error occurred while writing: {REFUSED}"
UNREAD = f'error: read ".pulumi/meta.yaml": blob (key ".pulumi/meta.yaml") (code=Unknown): {REFUSED}'
DENIED = 'error: read ".pulumi/meta.yaml": blob (key ".pulumi/meta.yaml") (code=Unknown): StatusCode: 403'
SERVICE = "urn:pulumi:prod::swarm::swarm:index:Workloads$swarm:index:Stack$pulumi-python:dynamic/swarm:Service::shop_a"


def scripted(folder: Path, *responses: str, url: str = "s3://state") -> Stack:
    """Return a stack whose CLI gives these responses in turn. Each call uses up the file of its response."""
    for number, text in enumerate(responses):
        (folder / f"{number}.response").write_text(text)
    (folder / "pulumi").write_text(
        f'#!/bin/sh\nset -- {folder}/*.response; text=$(cat "$1"); rm "$1"\n'
        'case "$text" in error:*) echo "$text" >&2; exit 1;; esac; echo "$text"\n'
    )
    (folder / "pulumi").chmod(0o755)
    return Stack("prod", folder, {"PATH": f"{folder}:/usr/bin:/bin", "PULUMI_BACKEND_URL": url})


@pytest.fixture(autouse=True)
def no_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("proxmox_swarm.runner.stack.RETRY_PAUSE", 0)


@pytest.mark.parametrize("code", [255, 0])
def test_a_state_that_cannot_be_saved_blames_no_service(pulumi: FakePulumi, code: int) -> None:
    said: list[str] = []
    event = {"diagnosticEvent": {"severity": "error", "urn": SERVICE, "message": f"<{{%reset%}}>{UNSAVED}\n"}}
    pulumi.events, pulumi.codes = f"{json.dumps(event)}\n" * 2, {"up": code}
    with golden.raises(BackendError, str(pulumi.backend), REFUSED):
        up(pulumi.stack, said.append)
    assert len(pulumi.command_lines("up")) == 1
    assert not [line for line in said if "shop_a" in line or REFUSED in line]


@pytest.mark.parametrize(
    ("message", "is_backend"),
    [
        (UNSAVED, True),
        (UNSAVED.replace("post-step", "resource complete"), True),
        ("pre-step event returned an error: failed to save snapshot: write: no space left on device", True),
        (f"post-step event returned an error: performing HTTP request: {REFUSED}", True),
        ("post-step event returned an error: failed to save snapshot: x: snapshot integrity failure", False),
        (f"job shop_migrate failed: {UNSAVED}", False),
        ("the job failed\nfailed to save snapshot", False),
    ],
)
def test_only_the_engines_own_errors_count_as_the_backends(message: str, is_backend: bool) -> None:
    assert (backend_errors.cause_in_diagnostic(message) is not None) == is_backend


def test_a_read_is_repeated_within_its_retry_timeout(tmp_path: Path) -> None:
    stack, said = scripted(tmp_path, UNREAD, UNREAD, UNREAD, '{"deployment": {"a": 1}}'), []
    stack.reading.retry_timeout, stack.reading.say = 45, said.append
    assert stack.deployment() == {"a": 1}
    golden.check(said, volatile=r"\b4\d\b")


@pytest.mark.parametrize(("response", "unused"), [(UNREAD, 1), (DENIED, 2)], ids=["refused", "denied"])
def test_without_retry_timeout_a_read_is_repeated_once_unless_it_was_denied(
    tmp_path: Path, response: str, unused: int
) -> None:
    with golden.raises(BackendError, "s3://state"):
        scripted(tmp_path, *[response] * 3).state()
    assert len([*tmp_path.glob("*.response")]) == unused


def test_a_silent_backend_ends_a_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stack = scripted(tmp_path)
    (tmp_path / "pulumi").write_text("#!/bin/sh\nexec sleep 60\n")
    monkeypatch.setattr("proxmox_swarm.runner.stack.READ_TIMEOUT", 0.05)
    with golden.raises(BackendError, "s3://state"):
        stack.state()


def test_no_password_is_printed(tmp_path: Path) -> None:
    url = "postgres://me:hunter2@db/pulumi?password=hunter2"
    error = scripted(tmp_path, url=url).failed("up", f'error: unable to open state database "{url}": {REFUSED}')
    assert isinstance(error, BackendError)
    golden.check(str(error), "postgres://me@db", without=["hunter2"])


@pytest.mark.parametrize(
    "cause", ["unexpected EOF", "unexpected end of JSON input", "flate: corrupt input before offset 61"]
)
def test_a_damaged_state_names_its_backup(tmp_path: Path, cause: str) -> None:
    with golden.raises(DamagedState, "prod.json.gz.bak"):
        scripted(tmp_path, f"error: failed to load checkpoint: place 1: {cause}").state()


@pytest.mark.parametrize(
    "output",
    [
        'error: failed to load checkpoint: blob (key "prod.json") (code=Unknown): unexpected EOF',
        "error: failed to load checkpoint: EOF",
        'error: read ".pulumi/meta.yaml": operation error S3: GetObject, request send failed: EOF',
    ],
)
def test_a_broken_download_is_not_taken_for_damage(tmp_path: Path, output: str) -> None:
    assert isinstance(scripted(tmp_path).failed("stack", output), BackendError)


def test_a_lock_without_a_state_is_not_a_new_stack(tmp_path: Path) -> None:
    locked = "error: locked\n  s3://a/b.json: created by anna@desk (pid 4711) at 2026-12-23T01:03:24Z"
    with golden.raises(DamagedState, "prod.json.bak"):
        scripted(tmp_path, locked, "error: no stack named 'prod' found").create()
    with pytest.raises(Locked):
        scripted(tmp_path, locked, "").create()


def test_an_empty_state_is_refused_if_it_was_deployed_and_not_destroyed(tmp_path: Path) -> None:
    done, failed = {"kind": "update", "result": "succeeded"}, {"kind": "update", "result": "failed"}
    for history in ([], [failed], [{"kind": "destroy", "result": "succeeded"}, done]):
        scripted(tmp_path, json.dumps(history)).require_never_deployed()
    with golden.raises(DamagedState, ".pulumi/history/swarm/prod"):
        scripted(tmp_path, json.dumps([failed, done])).require_never_deployed()


def test_a_conflict_in_pulumi_cloud_is_a_lock(tmp_path: Path) -> None:
    output = "error: [409] Conflict: Another update is currently in progress.\nTo learn more"
    assert isinstance(scripted(tmp_path, url="https://api.pulumi.com").failed("up", output), Locked)


def test_an_uncompressed_file_is_not_read_beside_a_compressed_one(tmp_path: Path) -> None:
    (files := tmp_path / ".pulumi/stacks/swarm").mkdir(parents=True)
    (files / "prod.json").write_text('{"version": 3, "checkpoint": {"latest": {"stale": true}}}')
    os.utime(files / "prod.json", (0, 0))
    (files / "prod.json.gz").touch()
    assert scripted(tmp_path, '{"deployment": {"a": 1}}', url=tmp_path.as_uri()).deployment() == {"a": 1}


def test_a_full_disk_is_named_once_and_replaces_the_steps_until_pulumi_continues(tmp_path, monkeypatch, capsys) -> None:
    monkeypatch.setattr(backend_watch, "SILENCE", 0)
    monkeypatch.setattr(backend_watch.shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    monkeypatch.setattr(BOARD, "running", {"urn": (step := Step("shop_a", "own"))})
    with ExitStack() as cleanup:
        watch = backend_watch.BackendWatch(scripted(tmp_path, url="file:///state"), cleanup, writes=True)
        for _ in range(2):
            watch.tick()
            assert step.doing == backend_watch.WAITING
            assert not watch.takes(b"{}")
            assert step.doing == "own"
    golden.check(capsys.readouterr().err, "file:///state")


def test_the_advice_skips_copies_that_are_damaged_too(tmp_path: Path) -> None:
    whole, history = b'{"version": 3, "checkpoint": {}}', "history/swarm/prod/prod-{}.checkpoint.json"
    files = {
        history.format(1): whole,
        history.format(2): whole,
        history.format(3): b"",
        "stacks/swarm/prod.json.bak": whole[:9],
    }
    for age, (name, content) in enumerate(files.items()):
        (file := tmp_path / ".pulumi" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        os.utime(file, (age, age))
    error = backend_errors.damaged("prod", "swarm", tmp_path.as_uri(), "", tmp_path)
    assert f"`cp {tmp_path}/.pulumi/{history.format(2)} {tmp_path}/.pulumi/stacks/swarm/prod.json`" in str(error)
