"""With real Pulumi: the events of `--refresh` give the verdict, and a program that is stopped leaves a refreshed state."""

import os
import sys
from types import SimpleNamespace

import pytest

from proxmox_swarm.runner import engine
from proxmox_swarm.runner.environment import open_stack, use_environment
from proxmox_swarm.runner.inline_refresh import Drifted, InlineRefresh
from tests.contract.test_plain_pulumi import project

__all__ = ["project"]

#: The resource is the file `thing`, which is declared to say "declared".
PROVIDER = """
import pathlib
from pulumi.dynamic import *

class Provider(ResourceProvider):
    def create(self, props):
        pathlib.Path("thing").write_text(props["text"])
        return CreateResult("id", props)

    def read(self, id, props):
        return ReadResult(id, {**props, "text": pathlib.Path("thing").read_text()})

    def diff(self, id, olds, news):
        return DiffResult(olds["text"] != news["text"])

    def update(self, id, olds, news):
        return UpdateResult(self.create(news).outs)
"""
PROGRAM = """
import os, pathlib, pulumi
from pulumi.dynamic import Resource
from provider import Provider
from proxmox_swarm.components.base import recorded
from proxmox_swarm.components.planning import refresh_verdict
from proxmox_swarm.common.run_options import RunOptions

class Thing(Resource):
    pass

async def main():
    recorded.read_sync(after=refresh_verdict.wait(RunOptions.of(os.environ)))
    if not pathlib.Path("nothing").exists():
        Thing(Provider(), "thing", {"text": "declared"})
    pulumi.export("kept", "yes")

pulumi.run(main)
"""
UP = ["up", "--yes", "--skip-preview"]
NULL_LISTENER = SimpleNamespace(feed=lambda line: None)


def test_a_drift_stops_the_program_and_only_up_stores_it(project):
    (project / "__main__.py").write_text(PROGRAM)
    (project / "provider.py").write_text(PROVIDER)
    if not (project / ".venv").exists():
        (project / ".venv").symlink_to(sys.prefix)
    use_environment("prod", os.environ)
    stack, record = open_stack("prod", project), project / "session"

    def run(*words):
        return InlineRefresh(stack.state(), NULL_LISTENER, lambda: None).run(stack, record, words, NULL_LISTENER)

    def stored(kind):
        return [r.get("outputs", {}).get("text") for r in stack.deployment()["resources"] if r["type"] == kind]

    (project / "nothing").touch()
    assert engine.run(stack, record, UP, NULL_LISTENER).code == 0
    (project / "nothing").unlink()
    assert run(*UP).code == 0
    assert len(stored("pulumi:providers:pulumi-python")) == 1

    (project / "thing").write_text("by hand")
    for words, is_stored, text in ((["preview", "--json"], False, "declared"), (UP, True, "by hand")):
        with pytest.raises(Drifted) as drift:
            run(*words)
        assert drift.value.stored is is_stored
        assert stored("pulumi-python:dynamic:Resource") == [text]
        assert (project / "thing").read_text() == "by hand"
    assert stack.outputs() == {"kept": "yes"}, "the next program reads them to know that the cluster exists"

    assert run(*UP).code == 0
    assert (project / "thing").read_text() == "declared"
