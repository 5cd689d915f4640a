"""The builder's context equals the workstation's after each change, and only new content is uploaded."""

import itertools
import os
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.compose.build.context import Context
from proxmox_swarm.host import images, script
from proxmox_swarm.host.remote import image_build
from proxmox_swarm.host.ssh.dialog import Dialog
from tests import golden

#: Gives the program folders of the test, and an engine that has the image after it was tagged.
ON_THIS_MACHINE = """
KEPT, MEMORY, BUILDX = Path("kept").absolute(), ".", Path(".")
def request(path, method="GET"):
    built = Path("built-" + args["image"].rpartition(":")[2])
    if method == "POST":
        built.touch()
    return {} if built.exists() else None
"""


class Builder:
    def __init__(self, server, folder):
        self.server, self.folder, self.sent, self.said = server, folder, 0, []
        self.kept = server.folder / "kept"
        self.tags = itertools.count()
        folder.mkdir()
        self.runs("true")

    def runs(self, commands):
        self.server.program("docker", f"#!/bin/sh\necho $$ >> builds\n{commands}\n")

    def started(self):
        with suppress(FileNotFoundError):
            return (self.server.folder / "builds").read_text().split()
        return []

    def build(self, stack="shop", service="web", tag=None):
        self.sent, listing = 0, Context(self.folder, "").listing()
        images.build(
            self.server.target(),
            f"localhost:0/{stack}:{tag or next(self.tags)}",
            images.Files(self.folder, listing, stack, service, [service]),
            dockerfile="",
            options=[],
            secrets={},
            logins={},
            timeout=60,
            report=self.said.append,
        )
        context = self.kept / stack / "contexts" / service / "context"
        assert Context(context, "").digest() == Context(self.folder, "").digest()
        return context


@pytest.fixture
def builder(server, tmp_path, monkeypatch):
    builder, source, write = Builder(server, tmp_path / "app"), script.definitions("image_build"), Dialog.write

    def count(dialog, data):
        builder.sent += len(data)
        return write(dialog, data)

    monkeypatch.setattr(script, "definitions", lambda _: source + ON_THIS_MACHINE)
    monkeypatch.setattr(Dialog, "write", count)
    return builder


def test_only_new_content_is_sent_and_the_copy_follows_every_change(builder, tmp_path):
    app, outside = builder.folder, tmp_path / "outside"
    for folder in (outside, app / "folder/inner", app / "many"):
        folder.mkdir(parents=True)
    for name in ("large", "other"):
        (app / name).write_bytes(random.randbytes(300_000))
    for name in (
        "folder/inner/a",
        "file",
        "start",
        "version",
        os.fsdecode(b"\xff\n"),
        *(f"many/{n}" for n in range(400)),
    ):
        (app / name).write_bytes(os.fsencode(name))
    (app / "link").symlink_to(outside)
    context = builder.build()
    assert builder.sent > 600_000 and builder.kept.stat().st_mode & 0o777 == 0o700
    times = {name: (context / name).stat().st_mtime_ns // 10**9 for name in ("version", "many/1")}

    (app / "version").write_text("VERSION")
    (app / "start").chmod(0o755)
    for old, new in (("large", "swap"), ("other", "large"), ("swap", "other"), ("folder", "moved"), ("file", "folder")):
        (app / old).rename(app / new)
    (app / "link").unlink()
    (app / "link").mkdir()
    (app / "link/twin").write_bytes((app / "large").read_bytes())
    (app / "file").symlink_to("nowhere")
    (context / "many/2").write_text("damage")
    builder.build()
    assert builder.sent < 3000 and not any(outside.iterdir()) and (context / "link/twin").stat().st_nlink == 1
    assert [name for name, then in times.items() if (context / name).stat().st_mtime_ns // 10**9 != then] == ["version"]

    builder.build()
    assert builder.sent == 0


def test_other_contexts_are_reused_and_are_removed_when_they_are_outdated(builder, monkeypatch):
    (builder.folder / "large").write_bytes(random.randbytes(100_000))
    old, expired = builder.build(), builder.build("blog")
    os.utime(expired.parent, (1, 1))
    builder.build(service="renamed")
    assert builder.sent < 1000 and not old.exists() and not expired.exists()
    monkeypatch.setattr(image_build, "KEPT", builder.kept)
    for stack in ("", "..", "shop"):
        images.remove_contexts(stack, builder.server.target())
    assert [path.name for path in builder.kept.iterdir()] == ["blog"]


def test_a_file_that_changes_during_the_upload_is_not_built(builder, monkeypatch):
    (builder.folder / "file").write_text("1")
    monkeypatch.setattr(Context, "listing", lambda _: {"file": "f" + "0" * 64})
    with golden.raises(CommandFailed, "file"):
        builder.build()
    assert not builder.started()


def test_a_full_disk_is_told_apart_from_a_failed_build(builder):
    builder.runs("echo 'ERROR: failed to solve: write /var/lib/docker/tmp/x: no space left on device'; exit 1")
    with golden.raises(images.DiskFull, "n1"):
        builder.build()


def when_started(builder, action):
    def wait():
        assert Deadline.after(60).poll(lambda: builder.started() or None, 0.02)
        action()

    return ThreadPoolExecutor(1).submit(wait)


def test_a_build_goes_on_after_a_reset_and_is_not_started_again(builder):
    builder.runs("sleep 1")
    when_started(builder, builder.server.break_connections)
    builder.build()
    assert len(builder.started()) == 1


def test_a_build_of_other_sources_stops_an_abandoned_one(builder):
    builder.runs("[ $(wc -l < builds) = 2 ] || exec sleep 50")
    later = when_started(builder, builder.build)
    with golden.raises(CommandFailed, "n1"):
        builder.build(tag="abandoned")
    later.result()
    assert (
        not any(builder.server.folder.glob("proxmox-swarm-build-*"))
        and not Path("/proc", builder.started()[0]).exists()
    )
