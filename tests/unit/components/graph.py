"""Build the cluster's graph without an engine, and look at what was registered.

Pulumi's own mocks do not hand resource options on, so the monitor underneath records whole registration requests.
"""

from __future__ import annotations

import asyncio
import copy
import json
import os
import runpy
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pulumi
import pulumi.runtime
from google.protobuf.json_format import MessageToDict
from pulumi.runtime import mocks
from pulumi.runtime import resource as registration
from pulumi.runtime import settings as runtime
from pulumi.runtime.proto import resource_pb2, source_pb2
from pulumi.runtime.stack import ResourceRegistrationFailed, run_in_stack

from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.settings import Settings, load, read_stack_file
from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade

ROOT = Path(__file__).parents[3]
PROJECT = "swarm"
STACK = "prod"
DYNAMIC = "pulumi-python:dynamic/swarm:"
#: What the mocks give as a host key's private half, wherever it goes.
PRIVATE = "the private half"
UNLOCK = "the key that unlocks"
#: How a secret travels in a registration request (sdk/go/common/resource/sig).
SECRET = {"4dabf18193072939515e22adb298388d": "1b47061264138c4ac30d75fd1eb44270"}
#: How a value that is not known yet travels (pulumi.runtime.rpc.UNKNOWN).
UNKNOWN = "04da6b54-80e4-46f7-96ec-b56ff0331ba9"


def stack_config() -> dict[str, str]:
    """The production stack's configuration as Pulumi hands it to the program."""
    raw = read_stack_file(ROOT / "Pulumi.prod.yaml", PROJECT)
    return {f"{PROJECT}:{key}": value if isinstance(value, str) else json.dumps(value) for key, value in raw.items()}


@cache
def _prod_file() -> dict[str, object]:
    return read_stack_file(ROOT / "Pulumi.prod.yaml", PROJECT)


def prod(**changes: Callable[[Any], Any]) -> Settings:
    """The production stack's settings; each change is given what is under its key and returns what shall be there."""
    raw = copy.deepcopy(_prod_file())
    for key, change in changes.items():
        raw[key] = change(raw.get(key))
    return load(raw, project=PROJECT, stack=STACK, base=ROOT)


@dataclass(frozen=True)
class Registered:
    """One resource as the engine would have got it."""

    urn: str
    request: Any
    inputs: Mapping[str, Any]

    @property
    def kind(self) -> str:
        """The last word of the type."""
        return str(self.request.type).rpartition(":")[2]

    @property
    def name(self) -> str:
        return str(self.request.name)

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


class Graph:
    """All resources of one run, addressed as ``"Member docker-app-1"``, and the stack's outputs."""

    def __init__(self) -> None:
        self.resources: dict[str, Registered] = {}
        self.outputs: dict[str, Any] = {}
        self.component_outputs: dict[str, dict[str, Any]] = {}
        self.calls: list[tuple[str, Any]] = []
        self._by_urn: dict[str, str] = {}

    def add(self, resource: Registered) -> None:
        assert str(resource) not in self.resources, f"{resource} is there twice"
        self.resources[str(resource)] = resource
        self._by_urn[resource.urn] = str(resource)

    def __getitem__(self, key: str) -> Registered:
        return self.resources[key]

    def of(self, kind: str) -> list[Registered]:
        return [resource for resource in self.resources.values() if resource.kind == kind]

    def urns(self) -> list[str]:
        return sorted(self._by_urn)

    def key_of(self, urn: str) -> str:
        return self._by_urn[urn]

    def direct(self, key: str) -> set[str]:
        """What a resource depends on, explicitly or through its inputs."""
        return {self._by_urn[urn] for urn in self[key].request.dependencies}

    def behind(self, key: str) -> set[str]:
        """Everything that must be done before a resource, however long the way."""
        found: set[str] = set()
        todo = [key]
        while todo:
            for name in self.direct(todo.pop()) - found:
                found.add(name)
                todo.append(name)
        return found


class _Answers(mocks.Mocks):
    """Answers as the providers would in ``up``; in a preview only inputs are known, as from a real engine."""

    def __init__(self, graph: Graph, last_outputs: Mapping[str, Any], preview: bool, state: Mapping[str, Any]) -> None:
        self._state = state
        self._graph = graph
        self._last_outputs = last_outputs
        self._preview = preview

    def call(self, args: mocks.MockCallArgs) -> Any:
        self._graph.calls.append((args.token, args.args))
        outputs = self._state if args.token.endswith("readStackResourceOutputs") else self._last_outputs
        return {"name": args.args.get("name"), "outputs": dict(outputs)}

    def new_resource(self, args: mocks.MockResourceArgs) -> tuple[str | None, dict[Any, Any]]:
        outputs = dict(args.inputs)
        name, kind = args.name, args.typ.rpartition(":")[2]
        if kind == "StackReference":
            return name, {**outputs, "outputs": dict(self._last_outputs)}
        if self._preview:
            if kind == "VmLegacy":
                unknown = {"pathInDatastore": UNKNOWN, "fileFormat": UNKNOWN}
                outputs["disks"] = [{**disk, **unknown} for disk in outputs.get("disks", [])]
            return "", outputs
        if kind == "FirstBoot":
            outputs["host_public_key"] = f"ssh-ed25519 {name}"
            outputs["host_private_key"] = {**SECRET, "value": PRIVATE}
            outputs["user_data"] = {**SECRET, "value": f"#cloud-config {PRIVATE}"}
            outputs["digest"] = f"digest of {name}"
        elif kind == "Claim":
            outputs |= {"claim": f"claim of {name}", "marker": f"marker of {name}"}
        elif kind == "Cluster":
            return "the cluster's id", outputs | {"cluster_id": "the cluster's id"}
        elif kind == "Autolock":
            outputs |= {"key": {**SECRET, "value": UNLOCK}, "previous_key": {**SECRET, "value": UNLOCK}}
        elif kind == "CaRotation":
            outputs |= {"ca_digest": "the CA's digest"}
        elif kind == "Member":
            outputs |= {"node_id": f"node id of {name}", "engine_id": f"engine id of {name}", "detail": ""}
        elif kind == "Undeclared":
            outputs["nodes"] = []
        elif kind == "Generated":
            outputs["value"] = {**SECRET, "value": f"random {name}"}
        elif kind == "Network":
            outputs["network_id"] = f"network id of {name}"
        elif kind == "VmLegacy":
            outputs["disks"] = [
                {**disk, "pathInDatastore": f"vm-{int(outputs['vmId'])}-disk-{i}", "fileFormat": "raw"}
                for i, disk in enumerate(outputs.get("disks", []))
            ]
        return f"id of {name}", outputs


class _Recorder(mocks.MockMonitor):
    def __init__(self, answers: _Answers, graph: Graph) -> None:
        super().__init__(answers)
        self._graph = graph

    def make_urn(self, parent: str, type_: str, name: str) -> str:
        """As the engine does it; the mocks' own leaves grandparents out."""
        above = parent.split("::")[2] if parent else ""
        kind = f"{above}${type_}" if above not in ("", "pulumi:pulumi:Stack") else type_
        return f"urn:pulumi:{STACK}::{PROJECT}::{kind}::{name}"

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802 - the name of the call
        answer = super().RegisterResource(request)
        if request.type != "pulumi:pulumi:Stack":
            self._graph.add(Registered(answer.urn, request, MessageToDict(request.object)))
        return answer

    def RegisterResourceOutputs(self, request: Any) -> Any:  # noqa: N802
        if "::pulumi:pulumi:Stack::" in request.urn:
            self._graph.outputs = MessageToDict(request.outputs)
        self._graph.component_outputs[request.urn] = MessageToDict(request.outputs)
        return super().RegisterResourceOutputs(request)


@contextmanager
def failing(key: str) -> Iterator[None]:
    """Answer for one resource as the engine does under ``--continue-on-error`` when its step has failed."""
    register = _Recorder.RegisterResource

    def answer(recorder: _Recorder, request: Any) -> Any:
        found = register(recorder, request)
        if f"{request.type.rpartition(':')[2]} {request.name}" == key:
            found.result = resource_pb2.Result.FAIL
        return found

    with patch.object(_Recorder, "RegisterResource", answer):
        yield


def _log_unless_meant(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Nobody reads most outputs of a resource that is `failing`."""
    if not isinstance(context.get("exception"), ResourceRegistrationFailed):
        loop.default_exception_handler(context)


@contextmanager
def _quick() -> Iterator[None]:
    """Leave out what took more than half of a run's time, and changes nothing in its graph.

    Pulumi goes over all outputs that are open each time one of them is done, and looks up the lines in the program that each
    resource comes from.
    """
    with (
        patch.object(asyncio, "FIRST_COMPLETED", asyncio.FIRST_EXCEPTION),
        patch.object(registration, "_get_stack_trace", source_pb2.StackTrace),
    ):
        yield


def run(
    program: Callable[[], object],
    last_outputs: Mapping[str, Any] | None = None,
    preview: bool = False,
    state: Mapping[str, Any] | None = None,
) -> Graph:
    """Run a Pulumi program and return what it registered. ``state`` has the recorded resources, by URN."""
    graph = Graph()
    answers = _Answers(graph, last_outputs or {}, preview, state or {})
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(_log_unless_meant)
    asyncio.set_event_loop(loop)
    runtime.set_root_resource(object())  # type: ignore[arg-type]  # else set_mocks makes a stack besides run_in_stack's
    mocks.set_mocks(
        answers,
        project=PROJECT,
        stack=STACK,
        preview=preview,
        organization="organization",
        monitor=_Recorder(answers, graph),
    )
    runtime.set_root_resource(None)  # type: ignore[arg-type]

    def once() -> None:
        program()

    try:
        with _quick():
            loop.run_until_complete(run_in_stack(once))
            loop.run_until_complete(loop.shutdown_default_executor())
    except Exception:
        # Pulumi keeps what a failed program left unfinished, and the next run would wait for it on this closed loop.
        while pending := asyncio.all_tasks(loop):
            for task in pending:
                task.cancel()
            loop.run_until_complete(asyncio.gather(*pending, return_exceptions=True))
        runtime.SETTINGS.outputs.clear()
        runtime.SETTINGS.rpc_manager.clear()
        raise
    finally:
        loop.close()
        asyncio.set_event_loop(None)
    return graph


_BUILT: dict[str, Graph] = {}


def build(
    settings: Settings,
    *,
    established: bool,
    there: Collection[str] | None = None,
    first: Sequence[str] = (),
    engines: Upgrade | None = None,
    preview: bool = False,
) -> Graph:
    """The graph of a cluster. The same one is built once."""
    told = {name: value for name, value in os.environ.items() if name.startswith(("PROXMOX_", "SSH_"))}
    asked = repr((settings, established, there and sorted(there), first, engines, preview, told))
    if asked not in _BUILT:
        endpoint = settings.proxmox.endpoints[0]
        _BUILT[asked] = run(
            lambda: SwarmCluster(
                settings.stack,
                settings,
                endpoint=endpoint,
                established=established,
                there=there,
                first=first,
                engines=engines,
            ),
            preview=preview,
        )
    return _BUILT[asked]


def run_main(
    config: Mapping[str, str],
    last_outputs: Mapping[str, Any] | None = None,
    preview: bool = False,
    state: Mapping[str, Any] | None = None,
    program: Callable[[], object] = lambda: runpy.run_path(str(ROOT / "__main__.py")),
) -> Graph:
    """The whole program, as ``pulumi up`` runs it, or ``pulumi preview``."""
    pulumi.runtime.set_all_config(dict(config))
    try:
        return run(program, last_outputs, preview, state)
    finally:
        pulumi.runtime.set_all_config({})


def bring_up() -> Graph:
    """Production as it is built from nothing."""
    return build(prod(), established=False)


def rolling() -> Graph:
    """Production in every later run."""
    return build(prod(), established=True)
