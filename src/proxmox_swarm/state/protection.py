"""Find the protected nodes and data disks that the settings remove, for both the command and the program.

Pulumi enforces the recorded option ``protect``, whatever the settings say now. A program cannot read options, so each
``VirtualMachine`` component repeats that option in an output.
"""

from __future__ import annotations

from collections.abc import Container, Iterator

from proxmox_swarm.settings.derive import holder_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state.model import State
from proxmox_swarm.state.urn import Kind

OUTPUT = "protected"


def removals(settings: Settings, state: State) -> dict[str, str]:
    """Return the name of each protected node or holder VM that is no longer declared, with the node that it belongs to."""
    found = {}
    for node, name in _protected(settings, state):
        if node not in settings.nodes:
            found[node] = node
        elif settings.nodes[node].data is None and name == holder_name(node):
            found[name] = node
    return found


def to_record(settings: Settings, state: State, node: str, excluded: Container[str]) -> bool | None:
    """Return the value of a node's ``OUTPUT``, or None if it is unknown. An excluded node keeps its recorded options."""
    return _recorded(state).get(node) if node in excluded else settings.proxmox.protect


def _protected(settings: Settings, state: State) -> Iterator[tuple[str, str]]:
    """Yield the node and the name of each protected resource. If the state has no options, a doubt counts as protected."""
    yield from ((resource.node, resource.name) for resource in state.resources if resource.protected and resource.node)
    recorded, vms = _recorded(state), state.vms
    for node, claim in state.claims.items():
        if claim.inputs:  # an exported state, which has the options
            continue
        # A failed run can set the option without the output. Older states lack the output, as does a node without a VM.
        if settings.proxmox.protect or recorded.get(node, node in vms):
            yield node, claim.name
            if holder_name(node) in vms:
                yield node, holder_name(node)


def _recorded(state: State) -> dict[str, bool]:
    components = state.named(Kind.VIRTUAL_MACHINE, Kind.SWARM_CLUSTER).items()
    return {node: value for node, component in components if isinstance(value := component.outputs.get(OUTPUT), bool)}
