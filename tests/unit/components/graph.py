"""Build the cluster's resource graph without an engine, and inspect the registered resources.

Pulumi's mocks do not expose resource options, so the mock monitor records complete registration requests.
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
from pulumi.runtime.stack import run_in_stack

from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.providers.workarounds import failed_resource
from proxmox_swarm.settings import Settings, load, read_stack_file
from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade

ROOT = Path(__file__).parents[3]
PROJECT = "swarm"
STACK = "prod"
DYNAMIC = "pulumi-python:dynamic/swarm:"
#: The private host key that the mocks return, so that tests can trace it.
PRIVATE = "the private half"
UNLOCK = "the key that unlocks"
#: The marker of a secret in a registration request (sdk/go/common/resource/sig).
SECRET = {"4dabf18193072939515e22adb298388d": "1b47061264138c4ac30d75fd1eb44270"}
#: The marker of an unknown value (pulumi.runtime.rpc.UNKNOWN).
UNKNOWN = "04da6b54-80e4-46f7-96ec-b56ff0331ba9"


def stack_config() -> dict[str, str]:
    """Return the production stack's configuration as Pulumi passes it to the program."""
    raw = read_stack_file(ROOT / "Pulumi.prod.yaml", PROJECT)
    return {f"{PROJECT}:{key}": value if isinstance(value, str) else json.dumps(value) for key, value in raw.items()}


@cache
def _prod_file() -> dict[str, object]:
    return read_stack_file(ROOT / "Pulumi.prod.yaml", PROJECT)


def prod(**changes: Callable[[Any], Any]) -> Settings:
    """Return the production settings. Each function in ``changes`` maps its section's value to the new value."""
    raw = copy.deepcopy(_prod_file())
    for key, change in changes.items():
        raw[key] = change(raw.get(key))
    return load(raw, project=PROJECT, stack=STACK, base=ROOT)


@dataclass(frozen=True)
class Registered:
    """One resource registration, as the engine would receive it."""

    urn: str
    request: Any
    inputs: Mapping[str, Any]

    @property
    def kind(self) -> str:
        """The last part of the type token."""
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
        """Return a resource's direct dependencies, explicit or through its inputs."""
        return {self._by_urn[urn] for urn in self[key].request.dependencies}

    def transitive(self, key: str) -> set[str]:
        """Return a resource's direct and indirect dependencies."""
        found: set[str] = set()
        todo = [key]
        while todo:
            for name in self.direct(todo.pop()) - found:
                found.add(name)
                todo.append(name)
        return found


class _Mocks(mocks.Mocks):
    """Mocks the providers in ``up``. In a preview only inputs are known, as with a real engine."""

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
    #: The tests fake the machines themselves, so the checks must run.
    has_machines = True

    def __init__(self, provider_mocks: _Mocks, graph: Graph) -> None:
        super().__init__(provider_mocks)
        self._graph = graph

    def make_urn(self, parent: str, type_: str, name: str) -> str:
        """Build a URN as the engine does. The inherited method omits grandparent types."""
        parent_type = parent.split("::")[2] if parent else ""
        kind = f"{parent_type}${type_}" if parent_type not in ("", "pulumi:pulumi:Stack") else type_
        return f"urn:pulumi:{STACK}::{PROJECT}::{kind}::{name}"

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802 - the gRPC method name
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
    """Report one resource's creation as failed, as the engine does with ``--continue-on-error``: without an ID."""
    register = _Recorder.RegisterResource

    def answer(recorder: _Recorder, request: Any) -> Any:
        found = register(recorder, request)
        if f"{request.type.rpartition(':')[2]} {request.name}" == key:
            found.result, found.id = resource_pb2.Result.FAIL, ""
        return found

    with patch.object(_Recorder, "RegisterResource", answer):
        yield


def _log_unless_expected(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Ignore the unretrieved exceptions in the outputs of a `failing` resource."""
    if not failed_resource.is_cause_of(context.get("exception")):
        loop.default_exception_handler(context)


@contextmanager
def _skip_slow_bookkeeping() -> Iterator[None]:
    """Skip SDK work that takes more than half of a run's time and does not affect the graph.

    Pulumi scans all pending outputs each time one of them resolves, and collects a stack trace for each
    resource.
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
    """Run a Pulumi program and return its resource graph. ``state`` has the recorded resources, by URN."""
    graph = Graph()
    provider_mocks = _Mocks(graph, last_outputs or {}, preview, state or {})
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(_log_unless_expected)
    asyncio.set_event_loop(loop)
    runtime.set_root_resource(object())  # type: ignore[arg-type]  # prevents a second root stack from set_mocks
    mocks.set_mocks(
        provider_mocks,
        project=PROJECT,
        stack=STACK,
        preview=preview,
        organization="organization",
        monitor=_Recorder(provider_mocks, graph),
    )
    runtime.set_root_resource(None)  # type: ignore[arg-type]

    def run_program() -> None:
        program()

    try:
        with _skip_slow_bookkeeping():
            loop.run_until_complete(run_in_stack(run_program))
            loop.run_until_complete(loop.shutdown_default_executor())
    except Exception:
        # Pulumi keeps a failed program's pending tasks, and the next run would wait for them on this closed loop.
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
    """Return the graph of a cluster, cached by arguments and environment."""
    variables = {name: value for name, value in os.environ.items() if name.startswith(("PROXMOX_", "SSH_"))}
    cache_key = repr((settings, established, there and sorted(there), first, engines, preview, variables))
    if cache_key not in _BUILT:
        endpoint = settings.proxmox.endpoints[0]
        _BUILT[cache_key] = run(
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
    return _BUILT[cache_key]


def run_main(
    config: Mapping[str, str],
    last_outputs: Mapping[str, Any] | None = None,
    preview: bool = False,
    state: Mapping[str, Any] | None = None,
    program: Callable[[], object] = lambda: runpy.run_path(str(ROOT / "__main__.py")),
) -> Graph:
    """Run the complete program as ``pulumi up`` or ``pulumi preview`` does."""
    pulumi.runtime.set_all_config(dict(config))
    try:
        return run(program, last_outputs, preview, state)
    finally:
        pulumi.runtime.set_all_config({})


def bring_up() -> Graph:
    """Return the graph of the production stack's first deployment."""
    return build(prod(), established=False)


def rolling() -> Graph:
    """Return the graph of the production stack's later, rolling updates."""
    return build(prod(), established=True)
