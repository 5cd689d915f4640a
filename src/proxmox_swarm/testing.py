"""Mocks for unit tests of a program that uses the components. Such a test needs no Pulumi CLI, and contacts no machine.

Example::

    def test_the_managers_are_on_three_hosts() -> None:
        mocks = proxmox_swarm.testing.run(declare)  # the function that creates the SwarmCluster
        assert len({vm["nodeName"] for vm in mocks.inputs("VmLegacy").values()}) == 3
"""

from __future__ import annotations

import asyncio
import contextvars
import hashlib
from base64 import b64encode
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pulumi
import pulumi.runtime

from proxmox_swarm.providers.workarounds.wire_values import PROVIDER_KEY
from proxmox_swarm.state import Kind
from proxmox_swarm.state.urn import short_type

__all__ = ["CLUSTER_ID", "Mocks", "run"]

#: The ID of every mocked swarm.
CLUSTER_ID = "mockswarm0000000000000000"
#: The keys that mark a secret in the inputs of a mocked resource (sdk/go/common/resource/sig).
_SECRET = {"4dabf18193072939515e22adb298388d": "1b47061264138c4ac30d75fd1eb44270"}


class Mocks(pulumi.runtime.Mocks):
    """Mocks for ``pulumi.runtime.set_mocks`` that give each resource of the components its outputs, as in a first ``up``.

    Any other resource gets its inputs as outputs. To mock your own resources, override ``new_resource`` and call this one.
    """

    def __init__(self) -> None:
        #: Every resource that the program has registered so far.
        self.resources: list[pulumi.runtime.MockResourceArgs] = []
        #: The value of the output that the function of :func:`run` returned.
        self.result: Any = None

    def inputs(self, kind: str) -> dict[str, dict[str, Any]]:
        """Return the inputs of the resources of one type, by name. Secrets are plain values.

        ``kind`` is the last part of the type, such as ``Member``, ``VmLegacy`` or ``Service``.
        """
        return {one.name: _revealed(one.inputs) for one in self.resources if short_type(one.typ) == kind}

    def new_resource(self, args: pulumi.runtime.MockResourceArgs) -> tuple[str | None, dict[Any, Any]]:
        """Record a resource, and return its ID and outputs."""
        self.resources.append(args)
        identifier = CLUSTER_ID if args.typ == Kind.CLUSTER else args.name
        return identifier, {**args.inputs, **_outputs(args.typ, args.name, args.inputs)}

    def call(self, args: pulumi.runtime.MockCallArgs) -> Any:
        """Return an empty state for the engine's own functions, and an empty result for any other function."""
        return {"outputs": {}} if args.token.startswith("pulumi:pulumi:") else {}


def run(
    program: Callable[[], Any],
    mocks: Mocks | None = None,
    *,
    config: Mapping[str, str] | None = None,
    project: str = "project",
    stack: str = "test",
) -> Mocks:
    """Run a program under mocks until all its resources are registered, and return the mocks.

    Each call is a new run with an empty state. ``config`` has the values for ``pulumi.Config``; a key without a prefix
    belongs to the project. A refused run raises ``pulumi.RunError``.
    """
    used = mocks or Mocks()

    def declare() -> pulumi.Output[None]:
        return pulumi.Output.from_input(program()).apply(lambda result: setattr(used, "result", result))

    def in_new_loop() -> None:
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
        try:
            values = {key if ":" in key else f"{project}:{key}": value for key, value in (config or {}).items()}
            pulumi.runtime.set_all_config(values)
            pulumi.runtime.set_mocks(used, project=project, stack=stack, preview=False)
            pulumi.runtime.test(declare)()  # type: ignore[no-untyped-call]
        finally:
            loop.run_until_complete(loop.shutdown_default_executor())
            loop.close()

    # The SDK keeps a run's root resource in context variables. A thread leaves the caller's event loop alone.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(contextvars.Context().run, in_new_loop).result()
    return used


def _outputs(kind: str, name: str, inputs: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the outputs that a resource's provider adds to its inputs."""
    digest = hashlib.sha256(name.encode())
    made_up = digest.hexdigest()[:25]
    match kind:
        case Kind.CLAIM:
            return {"claim": made_up, "marker": f"marker of {name}"}
        case Kind.FIRST_BOOT:
            key = f"ssh-ed25519 {b64encode(_ED25519 + digest.digest()).decode()}"
            return {"host_public_key": key, "user_data": _secret("#cloud-config\n"), "digest": made_up[:12]}
        case Kind.VM:
            own = {"pathInDatastore": f"vm-{inputs.get('vmId', 0):.0f}-disk-0", "fileFormat": "raw"}
            return {"disks": [{**own, **disk} for disk in inputs.get("disks", ())]}
        case Kind.CLUSTER:
            return {"cluster_id": CLUSTER_ID}
        case Kind.AUTOLOCK:
            return {"key": _secret("mock unlock key" if inputs.get("enabled") else ""), "previous_key": _secret("")}
        case Kind.CA_ROTATION:
            return {"ca_digest": made_up}
        case Kind.MEMBER:
            return {"node_id": made_up, "engine_id": made_up[::-1], "verdict": "ok", "detail": ""}
        case Kind.UNDECLARED:
            return {"nodes": []}
        case Kind.GENERATED:
            return {"value": _secret(made_up)}
        case Kind.NETWORK:
            return {"network_id": made_up}
        case _ if short_type(kind) == "StackReference":
            return {"outputs": _REFERENCED, "secret_output_names": []}
    return {}


def _secret(value: str) -> dict[str, str]:
    return {**_SECRET, "value": value}


def _revealed(value: Any) -> Any:
    if isinstance(value, dict) and _SECRET.items() <= value.items():
        return _revealed(value["value"])
    if isinstance(value, dict):
        return {key: _revealed(entry) for key, entry in value.items() if key != PROVIDER_KEY}
    return [_revealed(entry) for entry in value] if isinstance(value, list) else value


_ED25519 = b"\0\0\0\x0bssh-ed25519\0\0\0\x20"
_LOGIN = {"node": "manager-1", "address": "192.0.2.1", "user": "ansible", "host_key": "ssh-ed25519 mock"}
#: The outputs of a referenced Pulumi stack, for ``SwarmRef.of``: a swarm with the one node ``manager-1``.
_REFERENCED = {
    "clusterId": CLUSTER_ID,
    "access": {"managers": [_LOGIN], "nodes": [_LOGIN]},
    "nodes": [{"name": "manager-1", "address": "192.0.2.1", "role": "manager", "engineId": "mock"}],
}
