"""Run a project's ``__main__.py`` without an engine: what it registers, given what an earlier state holds.

Imports nothing of the project, so that the same lines judge the released code and today's.
"""

from __future__ import annotations

import asyncio
import json
import os
import runpy
import socket
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pulumi.runtime
import yaml
from google.protobuf.json_format import MessageToDict
from pulumi.runtime import mocks
from pulumi.runtime import settings as runtime
from pulumi.runtime.stack import run_in_stack

PROJECT = "swarm"
#: How secrets and unknown values travel (sdk/go/common/resource/sig, pulumi.runtime.rpc.UNKNOWN).
SIGNATURE = "4dabf18193072939515e22adb298388d"
SECRET = "1b47061264138c4ac30d75fd1eb44270"
UNKNOWN = "04da6b54-80e4-46f7-96ec-b56ff0331ba9"
#: What another project's stack says about its swarm.
NODE = {"node": "docker-app-1", "address": "192.168.4.30", "user": "ansible", "host_key": "ssh-ed25519 AAAA"}
CLUSTER = {"clusterId": "7q3x", "access": {"managers": [NODE], "nodes": [NODE]}, "ingressAddresses": ["192.168.4.30"]}
STACK_TYPE = "pulumi:pulumi:Stack"


@dataclass
class Run:
    """What a program registered, by URN, and what it exported. ``error`` is why it refused to go on."""

    resources: dict[str, dict[str, Any]] = field(default_factory=dict)
    outputs: dict[str, Any] = field(default_factory=dict)
    error: str | None = None


def config_of(file: Path) -> dict[str, str]:
    """A stack's file as Pulumi hands it to the program."""
    content = yaml.safe_load(file.read_text())["config"]
    return {key: value if isinstance(value, str) else json.dumps(value) for key, value in content.items()}


def plain(value: Any) -> Any:
    """Inputs as they are meant: no wrapping of secrets, whole numbers whole, nothing that is nothing."""
    if isinstance(value, Mapping):
        if value.get(SIGNATURE) == SECRET:
            return plain(json.loads(value["plaintext"]) if "plaintext" in value else value.get("value"))
        return {key: plain(entry) for key, entry in sorted(value.items()) if entry is not None}
    if isinstance(value, list):
        return [plain(entry) for entry in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def wired(value: Any) -> Any:
    """A value of a state as a provider's answer has it."""
    if isinstance(value, Mapping):
        if value.get(SIGNATURE) == SECRET:
            return {SIGNATURE: SECRET, "value": wired(json.loads(value["plaintext"]))}
        return {key: wired(entry) for key, entry in value.items()}
    return [wired(entry) for entry in value] if isinstance(value, list) else value


class _Answers(mocks.Mocks):
    def __init__(self, last_outputs: Mapping[str, Any]) -> None:
        self._last_outputs = last_outputs

    def call(self, args: mocks.MockCallArgs) -> Any:
        if args.token.endswith("readStackResourceOutputs"):
            return {"outputs": {}}
        return {"name": args.args.get("name"), "outputs": dict(self._last_outputs)}

    def new_resource(self, args: mocks.MockResourceArgs) -> tuple[str | None, dict[Any, Any]]:
        """Nothing is there yet: as in a preview, what is no input is not known."""
        outputs = dict(args.inputs)
        if args.typ == "pulumi:pulumi:StackReference":
            return args.name, {**outputs, "outputs": CLUSTER, "secretOutputNames": []}
        if "disks" in outputs:
            unknown = {"pathInDatastore": UNKNOWN, "fileFormat": UNKNOWN}
            outputs["disks"] = [{**disk, **unknown} for disk in outputs["disks"]]
        return "", outputs


class _Monitor(mocks.MockMonitor):
    def __init__(self, answers: _Answers, stack: str, state: Mapping[str, Any], run: Run) -> None:
        super().__init__(answers)
        self._stack = stack
        self._state = state
        self._run = run

    def make_urn(self, parent: str, type_: str, name: str) -> str:
        """As the engine does it; the mocks' own leaves grandparents out."""
        above = parent.split("::")[2] if parent else ""
        kind = f"{above}${type_}" if above not in ("", STACK_TYPE) else type_
        return f"urn:pulumi:{self._stack}::{PROJECT}::{kind}::{name}"

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802 - the name of the call
        answer = super().RegisterResource(request)
        if request.type == STACK_TYPE:
            return answer
        urn = self.make_urn(request.parent, request.type, request.name)
        known = self._state.get(urn)
        if known and request.custom:
            answer.id = known["id"]
            answer.object.Clear()
            answer.object.update(wired(known.get("outputs", {})))
        assert urn not in self._run.resources, f"{urn} is registered twice"
        self._run.resources[urn] = {
            "inputs": plain(MessageToDict(request.object)),
            "parent": request.parent,
            "custom": request.custom,
            "protect": request.protect,
            "deletedWith": request.deletedWith,
            "ignoreChanges": sorted(request.ignoreChanges),
            "aliases": [MessageToDict(alias) for alias in request.aliases] + list(request.aliasURNs),
            "importId": request.importId,
        }
        return answer

    def RegisterResourceOutputs(self, request: Any) -> Any:  # noqa: N802
        if f"::{STACK_TYPE}::" in request.urn:
            self._run.outputs = plain(MessageToDict(request.outputs))
        return super().RegisterResourceOutputs(request)


@contextmanager
def _nobody_answers() -> Iterator[None]:
    """Programs look for an endpoint that answers, and those of settings are none of ours to knock at."""

    def refuse(*_: object, **__: object) -> None:
        raise OSError("no network in here")

    kept = {name: getattr(socket, name) for name in ("getaddrinfo", "create_connection")}
    try:
        for name in kept:
            setattr(socket, name, refuse)
        yield
    finally:
        for name, value in kept.items():
            setattr(socket, name, value)


def run(
    project: Path,
    config: Mapping[str, str],
    stack: str,
    state: Mapping[str, Any] | None = None,
    last_outputs: Mapping[str, Any] | None = None,
) -> Run:
    """Run the program with these settings. ``state`` holds the resources of an earlier one, by URN."""
    found = Run()
    answers = _Answers(last_outputs or {})
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    monitor = _Monitor(answers, stack, state or {}, found)
    runtime.set_root_resource(object())  # type: ignore[arg-type]  # else set_mocks makes a stack besides run_in_stack's
    mocks.set_mocks(
        answers, project=PROJECT, stack=stack, preview=not state, organization="organization", monitor=monitor
    )
    runtime.set_root_resource(None)  # type: ignore[arg-type]
    pulumi.runtime.set_all_config(dict(config))
    folder = Path.cwd()

    def program() -> None:
        runpy.run_path(str(project / "__main__.py"))

    try:
        os.chdir(project)
        with _nobody_answers():
            loop.run_until_complete(run_in_stack(program))
            loop.run_until_complete(loop.shutdown_default_executor())
    except pulumi.RunError as error:
        found.error = str(error)
    finally:
        os.chdir(folder)
        pulumi.runtime.set_all_config({})
        loop.close()
        asyncio.set_event_loop(None)
    return found


def main() -> None:
    """``engine.py PROJECT FILE…``: print what its program registers with each of these stack files, by stack."""
    project, *files = map(Path, sys.argv[1:])
    stacks = {file.stem.removeprefix("Pulumi."): config_of(file) for file in files}
    runs = {stack: vars(run(project, config, stack)) for stack, config in stacks.items()}
    json.dump(runs, sys.stdout, sort_keys=True)


if __name__ == "__main__":
    main()
