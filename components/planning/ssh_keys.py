"""Work out how ``access.keys`` changes the existing nodes, before any resource is registered."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

import pulumi

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.public_keys import describe_keys, fingerprint, fingerprints
from proxmox_swarm.providers.nodes import node_keys
from proxmox_swarm.settings.derive import keys_file_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State


def check(settings: Settings, state: State, excluded: Collection[str]) -> frozenset[str]:
    """Return the nodes whose first-boot file must be overwritten with the declared keys.

    Warn about each ``excluded`` node whose keys are out of date. Raises RunError if the change would lock this run out.
    """
    declared, snippets = settings.access.keys, state.snippets
    first = {node: boot.keys for node, boot in state.first_boots.items()}
    changes = {
        node: node_keys.pending(host.outputs, {"keys": declared, "first_keys": first.get(node)})
        for node, host in state.hosts.items()
        if node in settings.nodes
    }
    if revoked := {fingerprint(key): key for change in changes.values() for key in change.revoked}:
        _refuse_lockout(declared, revoked)
    for node, change in changes.items():
        if change and node in excluded:
            status = "skipped" if settings.nodes[node].may_be_offline else "excluded"
            pulumi.log.warn(
                f"{node} is {status} and keeps its SSH keys until an `up` includes it. {'; '.join(change.lines())}"
            )
    # A file that was overwritten once stays in the result. Otherwise a return to the original keys would not update it.
    return frozenset(
        node
        for node, keys in first.items()
        if fingerprints(keys) != fingerprints(declared) or keys_file_name(node) in snippets
    )


def _refuse_lockout(declared: Sequence[str], revoked: Mapping[str, str]) -> None:
    # Most runs revoke no key, and start faster without the SSH library.
    from proxmox_swarm.host.ssh.credentials import KEY_VARIABLE, offered_keys

    try:
        offered = fingerprints(offered_keys())
    except OperationError as error:
        raise pulumi.RunError(str(error).partition("\n")[0]) from None
    in_use = [key for identity, key in revoked.items() if identity in offered]
    if in_use and not offered & fingerprints(declared):
        raise pulumi.RunError(
            f"access.keys revokes {describe_keys(in_use)}, which this run logs in with, and the run has none of the "
            "remaining keys. No node was changed. Keep the old key, add the new key and run `up`. Then switch to the new "
            f"key ({KEY_VARIABLE} or ssh-agent), remove the old key and run `up` again."
        )
