"""Takes a local volume to another node, for a service that is to run there from now on.

The original stays. A service finds the whole volume on the other node or none, wherever this breaks off: see
host/remote/volume_data.py.
"""

from __future__ import annotations

import contextlib
import difflib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import HostError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.local import local_swarm
from proxmox_swarm.swarm.engine.parallel import all_answers, answers_within
from proxmox_swarm.swarm.objects.volume_data import SSH_DATA, Measured, VolumeData, VolumeOn
from proxmox_swarm.swarm.objects.volumes import ANSWER, Volume

#: States of containers that do not write any more. One that was made and has not started is about to.
_ENDED = ("exited", "dead", "removing")


@dataclass(frozen=True)
class Moved:
    """What is on the other node now; ``before``: an earlier run had put it there."""

    data: Measured
    before: bool = False


def find(name: str, nodes: Sequence[Target], to: Target, *, access: Access = SSH) -> Target:
    """The one node beside ``to`` that has the volume. Raises SwarmError where it is none, or several, or cannot be told."""

    def ask(node: Target) -> list[str] | None:
        try:
            return [volume["Name"] for volume in access.engine(node).listing("volumes")]
        except HostError:
            return None

    answers = dict(zip(nodes, answers_within(ask, nodes, ANSWER), strict=True))
    holders = [node for node, names in answers.items() if name in (names or ()) and node != to]
    silent = [node for node, names in answers.items() if names is None and node != to]
    if len(holders) == 1 and not silent:
        return holders[0]
    known = sorted({other for names in answers.values() for other in names or ()})
    if len(holders) > 1:
        cause, hint = f"{_named(holders)} have one each", "Say which one with --from."
    elif silent:
        has = f"{_named(holders)} has it, but " if holders else ""
        cause, hint = f"{has}{_named(silent)} did not answer and may have it too", "Say where it is with --from."
    elif name in known:
        cause, hint = f"only {to.node} has it", "There is nothing to move."
    else:
        close = difflib.get_close_matches(name, known, n=1) or [one for one in known if one.endswith(f"_{name}")][:1]
        cause = "no node has it" + (f". Did you mean {close[0]}?" if close else "")
        hint = "`docker volume ls` on a node lists those that it has."
    raise SwarmError(f"looking for volume {name}", cause=cause, hint=hint)


def move(
    name: str,
    source: Target,
    to: Target,
    *,
    replace_data: bool = False,
    say: Callable[[str], None],
    passed: Callable[[int], None] = lambda size: None,
    access: Access = SSH,
    data: VolumeData = SSH_DATA,
) -> Moved:
    """Copy the volume to the node ``to``, and compare every byte. ``passed`` is told of each part that went over.

    Refused, with nothing changed, while a container uses it on either node, where it is not local or has options, and
    where the other node has data under this name that is not ``replace_data``. Raises SwarmError, EngineError, HostError.
    """
    what = f"moving volume {name} to {to.node}"
    nodes = (source, to)
    if source == to:
        raise SwarmError(what, cause="it is there", hint="Name another node.")
    here, there = all_answers(lambda node: none_if_missing(lambda: access.engine(node).look("volumes", name)), nodes)
    if here is None:
        raise SwarmError(
            what, cause=f"{source.node} has no such volume", hint="Leave out --from to have it looked for."
        )
    for node, found in ((source, here), (to, there)):
        if found is not None and (kind := Volume(found["Driver"], found.get("Options") or {})) != Volume():
            raise SwarmError(
                what,
                cause=f"on {node.node} it has {kind}",
                hint="Only volumes of driver local without options have their data in Docker's own folder.",
            )
    _require_unused(what, name, nodes, access)
    a, b = (VolumeOn(node, f"{local_swarm(access.engine(node).info()).root}/volumes", name) for node in nodes)
    has, other = all_answers(data.measure, (a, b))
    labels = here.get("Labels") or {}
    if other.entries:
        if other.sha256 == has.sha256 and data.place(b, data.measure(a, contents=True).sha256, labels):
            return Moved(has, before=True)
        if not replace_data:
            raise SwarmError(
                what,
                cause=f"{to.node} has a volume of this name with other data: {amount(other)}",
                hint="Nothing was changed. --replace puts this one in its place, and that data is lost.",
            )
    if has.used > other.free:
        raise SwarmError(
            what,
            cause=f"it takes {size(has.used)}, and {to.node} has {size(other.free)} free",
            hint="Nothing was changed. Make room there, or declare a larger disk.",
        )
    say(f"{name}: {amount(has)}, from {source.node} to {to.node}")
    try:
        data.copy(a, b, passed)
        say("copied; both copies are read and compared")
        whole = data.measure(a, contents=True)
        _require_unused(what, name, nodes, access)
        if not data.place(b, whole.sha256, labels):
            raise SwarmError(
                what,
                cause=f"the copy is not what {source.node} has: something has written to the volume meanwhile",
                hint="Stop what writes to it, then run this again. The copy was removed.",
            )
    except BaseException:  # also where a person has had enough of it; a later run removes what cannot be removed now
        with contextlib.suppress(HostError):
            data.clear(b)
        raise
    return Moved(replace(whole, free=other.free))


def size(count: int) -> str:
    """Bytes, for people."""
    for unit, bits in (("GiB", 30), ("MiB", 20), ("KiB", 10)):
        if count >= 1 << bits:
            return f"{count / (1 << bits):.1f} {unit}"
    return f"{count} bytes"


def amount(data: Measured) -> str:
    """How much there is, in words."""
    return f"{size(data.size)} in {data.entries} files and folders"


def _require_unused(what: str, name: str, nodes: Sequence[Target], access: Access) -> None:
    """Raises SwarmError with each container that uses the volume, or is about to."""
    found = all_answers(lambda node: access.engine(node).containers(name), nodes)
    users = [
        f"{_name(container)} on {node.node} ({container['State']})"
        for node, containers in zip(nodes, found, strict=True)
        for container in containers
        if container["State"] not in _ENDED
    ]
    if users:
        raise SwarmError(
            what,
            cause=f"it is in use by {', '.join(users)}",
            hint="Nothing was changed. Stop the service first: `proxmox-swarm stacks down NAME`, or scale it to 0.",
        )


def _name(container: Json) -> str:
    return str(next(iter(container.get("Names") or ()), container.get("Id", "")[:12])).removeprefix("/")


def _named(nodes: Sequence[Target]) -> str:
    return ", ".join(node.node for node in nodes)
