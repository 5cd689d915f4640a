"""Run a project's ``__main__.py`` on an earlier state without an engine, and record the registered resources.

This module imports nothing from the project, so it works with both the released and the current code.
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
#: The markers of secrets and unknown values (sdk/go/common/resource/sig, pulumi.runtime.rpc.UNKNOWN).
SIGNATURE = "4dabf18193072939515e22adb298388d"
SECRET = "1b47061264138c4ac30d75fd1eb44270"
UNKNOWN = "04da6b54-80e4-46f7-96ec-b56ff0331ba9"
#: The outputs of a referenced cluster stack.
NODE = {"node": "docker-app-1", "address": "192.168.4.30", "user": "ansible", "host_key": "ssh-ed25519 AAAA"}
CLUSTER = {"clusterId": "7q3x", "access": {"managers": [NODE], "nodes": [NODE]}, "ingressAddresses": ["192.168.4.30"]}
STACK_TYPE = "pulumi:pulumi:Stack"


@dataclass
class Run:
    """A program's resources by URN, and its outputs. ``error`` is the message if the program failed."""

    resources: dict[str, dict[str, Any]] = field(default_factory=dict)
    outputs: dict[str, Any] = field(default_factory=dict)
    error: str | None = None


def config_of(file: Path) -> dict[str, str]:
    """Return a stack file's configuration as Pulumi passes it to the program."""
    content = yaml.safe_load(file.read_text())["config"]
    return {key: value if isinstance(value, str) else json.dumps(value) for key, value in content.items()}


def plain(value: Any) -> Any:
    """Normalize inputs: unwrap secrets, convert integral floats to integers, and drop null entries."""
    if isinstance(value, Mapping):
        if value.get(SIGNATURE) == SECRET:
            return plain(json.loads(value["plaintext"]) if "plaintext" in value else value.get("value"))
        return {key: plain(entry) for key, entry in sorted(value.items()) if entry is not None}
    if isinstance(value, list):
        return [plain(entry) for entry in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def to_wire_format(value: Any) -> Any:
    """Convert a value from the state to the format of a provider's response."""
    if isinstance(value, Mapping):
        if value.get(SIGNATURE) == SECRET:
            return {SIGNATURE: SECRET, "value": to_wire_format(json.loads(value["plaintext"]))}
        return {key: to_wire_format(entry) for key, entry in value.items()}
    return [to_wire_format(entry) for entry in value] if isinstance(value, list) else value


class _Mocks(mocks.Mocks):
    def __init__(self, last_outputs: Mapping[str, Any]) -> None:
        self._last_outputs = last_outputs

    def call(self, args: mocks.MockCallArgs) -> Any:
        if args.token.endswith("readStackResourceOutputs"):
            return {"outputs": {}}
        return {"name": args.args.get("name"), "outputs": dict(self._last_outputs)}

    def new_resource(self, args: mocks.MockResourceArgs) -> tuple[str | None, dict[Any, Any]]:
        """Mock a new resource. As in a preview, only its inputs are known."""
        outputs = dict(args.inputs)
        if args.typ == "pulumi:pulumi:StackReference":
            return args.name, {**outputs, "outputs": CLUSTER, "secretOutputNames": []}
        if "disks" in outputs:
            unknown = {"pathInDatastore": UNKNOWN, "fileFormat": UNKNOWN}
            outputs["disks"] = [{**disk, **unknown} for disk in outputs["disks"]]
        return "", outputs


class _Monitor(mocks.MockMonitor):
    def __init__(self, provider_mocks: _Mocks, stack: str, state: Mapping[str, Any], run: Run) -> None:
        super().__init__(provider_mocks)
        self._stack = stack
        self._state = state
        self._run = run

    def make_urn(self, parent: str, type_: str, name: str) -> str:
        """Build a URN as the engine does. The inherited method omits grandparent types."""
        parent_type = parent.split("::")[2] if parent else ""
        kind = f"{parent_type}${type_}" if parent_type not in ("", STACK_TYPE) else type_
        return f"urn:pulumi:{self._stack}::{PROJECT}::{kind}::{name}"

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802 - the gRPC method name
        response = super().RegisterResource(request)
        if request.type == STACK_TYPE:
            return response
        urn = self.make_urn(request.parent, request.type, request.name)
        known = self._state.get(urn)
        if known and request.custom:
            response.id = known["id"]
            response.object.Clear()
            response.object.update(to_wire_format(known.get("outputs", {})))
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
        return response

    def RegisterResourceOutputs(self, request: Any) -> Any:  # noqa: N802
        if f"::{STACK_TYPE}::" in request.urn:
            self._run.outputs = plain(MessageToDict(request.outputs))
        return super().RegisterResourceOutputs(request)


@contextmanager
def _no_network() -> Iterator[None]:
    """Block network access: programs probe the endpoints in the settings, which tests must not contact."""

    def refuse(*_: object, **__: object) -> None:
        raise OSError("no network in here")

    originals = {name: getattr(socket, name) for name in ("getaddrinfo", "create_connection")}
    try:
        for name in originals:
            setattr(socket, name, refuse)
        yield
    finally:
        for name, value in originals.items():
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
    provider_mocks = _Mocks(last_outputs or {})
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    monitor = _Monitor(provider_mocks, stack, state or {}, found)
    runtime.set_root_resource(object())  # type: ignore[arg-type]  # prevents a second root stack from set_mocks
    mocks.set_mocks(
        provider_mocks, project=PROJECT, stack=stack, preview=not state, organization="organization", monitor=monitor
    )
    runtime.set_root_resource(None)  # type: ignore[arg-type]
    pulumi.runtime.set_all_config(dict(config))
    folder = Path.cwd()

    def program() -> None:
        runpy.run_path(str(project / "__main__.py"))

    try:
        os.chdir(project)
        with _no_network():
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
    """``engine.py PROJECT FILE…``: print the registered resources for each stack file, by stack."""
    project, *files = map(Path, sys.argv[1:])
    stacks = {file.stem.removeprefix("Pulumi."): config_of(file) for file in files}
    runs = {stack: vars(run(project, config, stack)) for stack, config in stacks.items()}
    json.dump(runs, sys.stdout, sort_keys=True)


if __name__ == "__main__":
    main()
