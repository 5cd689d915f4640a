"""Read the resources in the Pulumi state, for decisions that the program makes before it registers any resource."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import pulumi
import pulumi.runtime

Outputs = Mapping[str, Any]
DYNAMIC_TYPE_PREFIX = "pulumi-python:dynamic/swarm:"
_CLUSTER = "swarm:index:SwarmCluster$"
_WORKLOADS = "swarm:index:Workloads$"
_READ = "pulumi:pulumi:readStackResourceOutputs"
_MACHINE = "$swarm:index:VirtualMachine$"


@dataclass(frozen=True)
class Recorded:
    """The type and outputs of each resource in the state, by URN. Pulumi omits inputs, options and pending deletions.

    A preview with ``--refresh`` does not save what it finds, so this is the state before that refresh.
    """

    resources: Mapping[str, Any] = field(default_factory=dict)

    def of(self, kind: str) -> dict[str, Outputs]:
        """Return the outputs of the cluster's own resources of one kind, such as ``HostState``, by name."""
        return self._outputs_by_name(f"${DYNAMIC_TYPE_PREFIX}{kind}")

    def workloads(self, kind: str) -> dict[str, Outputs]:
        """Return the outputs of the ``Workloads`` component's resources of one kind, such as ``Network``, by name."""
        return self._outputs_by_name(f"${DYNAMIC_TYPE_PREFIX}{kind}", _WORKLOADS)

    @property
    def of_workloads(self) -> Outputs:
        """The outputs of the ``Workloads`` component."""
        own = (entry for urn, entry in self.resources.items() if urn.endswith("swarm:index:Workloads::workloads"))
        return next((entry.get("outputs") or {} for entry in own), {})

    @property
    def swarm_id(self) -> str:
        """The ID of the stack's swarm, or "" before the swarm exists."""
        return next((str(entry.get("cluster_id") or "") for entry in self.of("Cluster").values()), "")

    @property
    def vms(self) -> dict[str, Outputs]:
        """The outputs of the nodes' VMs and the holder VMs, by name."""
        return self._outputs_by_name(f"{_MACHINE}proxmoxve:index/vmLegacy:VmLegacy")

    @property
    def snippets(self) -> dict[str, Outputs]:
        """The first-boot file of each node."""
        return self._outputs_by_name(f"{_MACHINE}proxmoxve:index/fileLegacy:FileLegacy")

    @property
    def declared_hosts(self) -> dict[str, str]:
        """The Proxmox VE host that each node was declared on at the end of the last successful ``up``."""
        return {name: node["host"] for name, node in self.last_nodes.items() if "host" in node}

    @property
    def last_nodes(self) -> dict[str, Outputs]:
        """The entry of each node in the output ``nodes`` of the last successful ``up``."""
        root: Outputs = next(
            (r["outputs"] for urn, r in self.resources.items() if "::pulumi:pulumi:Stack::" in urn), {}
        )
        return {node["name"]: node for node in root.get("nodes") or []}

    @property
    def hostnames(self) -> dict[str, str]:
        """The host name of each node that keeps the host name it had before it joined or was imported."""
        return {name: member["imported_as"] for name, member in self.of("Member").items() if member.get("imported_as")}

    @property
    def descriptions(self) -> dict[str, Outputs]:
        """The host name and size that Docker Engine reported, for each node whose settings declare no size."""
        return {name: member["description"] for name, member in self.of("Member").items() if member.get("description")}

    def _outputs_by_name(self, suffix: str, within: str = _CLUSTER) -> dict[str, Outputs]:
        split = ((*urn.rpartition("::"), entry) for urn, entry in self.resources.items())
        return {name: entry["outputs"] for kind, _, name, entry in split if within in kind and kind.endswith(suffix)}


async def read() -> Recorded:
    """Read the state of the current Pulumi stack."""
    found = await pulumi.runtime.invoke_async(_READ, _own_stack())
    return Recorded(found.get("outputs") or {})


def read_sync() -> Recorded:
    """Read the state of the current Pulumi stack synchronously, for code that cannot await :func:`read`."""
    return Recorded((pulumi.runtime.invoke(_READ, _own_stack()).value or {}).get("outputs") or {})


def _own_stack() -> dict[str, str]:
    return {"stackName": f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"}
