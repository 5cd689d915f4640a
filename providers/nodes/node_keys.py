"""The part of ``HostState`` that manages SSH keys.

The input ``keys`` has the declared keys, and ``first_keys`` has the keys that the node's ``FirstBoot`` was rendered with.
The output ``authorized`` has the fingerprints that were ``found`` on the node, and the managed keys as ``ours``. Earlier
versions did not record that output, and their nodes have the ``first_keys``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.host import public_keys
from proxmox_swarm.host.public_keys import PREFIX, KeyChange, fingerprints
from proxmox_swarm.providers.base import inputs
from proxmox_swarm.providers.base.inputs import Props, say
from proxmox_swarm.providers.workarounds.wire_values import is_unknown

if TYPE_CHECKING:
    from proxmox_swarm.host import authorized_keys
    from proxmox_swarm.host.ssh.connection import Connection

AUTHORIZED = "authorized"


def pending(olds: Props, news: Props) -> KeyChange:
    """Return the keys to add and revoke on a node, based on the keys that were last recorded for it."""
    first = _first_keys(news)
    recorded = olds.get(AUTHORIZED)
    if recorded is None and is_unknown(news.get("first_keys")):  # The node is being rebuilt.
        return KeyChange()
    return public_keys.change(
        news["keys"],
        found=fingerprints(first) if recorded is None else recorded.get("found") or (),
        ours=[*first, *((recorded or {}).get("ours") or ())],
        former=olds.get("keys") or (),
    )


def announce(olds: Props, news: Props, *, rebuilt: bool = False) -> bool:
    """Report the changing keys for the preview, and return whether the node needs an update.

    A newly declared key needs an update even if the node already has it: the key must be recorded, so that a later run
    can report that it is not revoked.
    """
    # A refresh compares with the recorded inputs, and earlier versions had no keys there. An existing host may have none.
    if not news.get("keys") and not (news.get("shared") and olds.get(AUTHORIZED)):
        return False
    if news.get("adopted") and olds.get(AUTHORIZED) is None:
        say(news["node"], f"{PREFIX}s to add if missing: {public_keys.describe_keys(news['keys'])}")
        return True
    change = pending(olds, news)
    if rebuilt:  # All keys are deleted with the boot disk.
        change = KeyChange(change.added, [*change.revoked, *change.kept])
    for line in KeyChange(change.added, change.revoked).lines():
        say(news["node"], line)
    _report(news["node"], KeyChange(kept=change.kept))
    return bool(change) or fingerprints(olds.get("keys") or _first_keys(news)) != fingerprints(news["keys"])


def observe(ssh: Connection, props: Props) -> dict[str, Any]:
    """Return the outputs for a refresh. If the file cannot be read, return none, so that the recorded outputs stay."""
    from proxmox_swarm.host import authorized_keys

    try:
        return _outputs(authorized_keys.observe(ssh, ours=_first_keys(props), cloud_init=not props.get("adopted")))
    except HostError as error:
        say(props["node"], f"{PREFIX}s not read: {str(error).splitlines()[0]}")
        return {}


def apply(ssh: Connection, props: Props) -> dict[str, Any]:
    """Add and revoke keys, and return the outputs. Raises HostError."""
    from proxmox_swarm.host import authorized_keys

    shared = bool(props.get("shared"))
    if not props.get("keys") and not shared:
        return {}
    before, now = authorized_keys.apply(
        ssh, props["keys"], ours=_first_keys(props), cloud_init=not props.get("adopted"), only_here=shared
    )
    _report(props["node"], public_keys.change(props["keys"], found=fingerprints(before.found), ours=now.ours))
    return _outputs(now)


def _report(node: str, change: KeyChange) -> None:
    for line in change.lines(done=True):
        inputs.announce(Effect("node", node, Impact.CHANGE, line, Topic.NOTABLE))


def _first_keys(props: Props) -> list[str]:
    keys = props.get("first_keys")
    return [] if not keys or is_unknown(keys) else list(keys)


def _outputs(authorized: authorized_keys.Authorized) -> dict[str, Any]:
    return {AUTHORIZED: {"found": sorted(fingerprints(authorized.found)), "ours": authorized.ours}}
