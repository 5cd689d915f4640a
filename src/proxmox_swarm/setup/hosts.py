"""Turn addresses into the settings of nodes: read the host keys, have them confirmed, log in, choose names and roles."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from itertools import count
from typing import Any, TypeVar

from proxmox_swarm.common.errors import CommandError, HostError
from proxmox_swarm.host import prerequisites
from proxmox_swarm.host.public_keys import fingerprint
from proxmox_swarm.host.ssh.credentials import known_hosts
from proxmox_swarm.host.ssh.pinned import PREFERRED, pinned_key
from proxmox_swarm.host.ssh.scan import shown_key
from proxmox_swarm.host.target import Target
from proxmox_swarm.settings.checks.network import host_address
from proxmox_swarm.settings.checks.values import is_word
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.parallel import all_answers

FORM = "[NAME=][USER@]ADDRESS[:PORT]"
TIMEOUT = 10.0
_ADDRESS = re.compile(r"(?:(?P<name>[^=@:]+)=)?(?:(?P<user>[^=@:]+)@)?(?P<host>[^=@:]+)(?::(?P<port>[0-9]{1,5}))?")
_NODE_NAME = "host name (RFC 1123)"
T = TypeVar("T")
R = TypeVar("R")


@dataclass(frozen=True)
class Address:
    """A host to add. What is None is found out or proposed."""

    host: str
    port: int = 22
    user: str | None = None
    #: A key that is known already. A host that shows another one is refused.
    host_key: str | None = None
    name: str | None = None
    role: str | None = None
    #: Further settings of the node, such as ``labels``.
    keys: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str) -> Address:
        """Read ``FORM``. Raises CommandError."""
        found = _ADDRESS.fullmatch(text)
        try:
            if found is None or not 0 < (port := int(found["port"] or 22)) < 65536:
                raise ValueError("ADDRESS is an IPv4 address or a DNS name, and PORT is 1 to 65535")
            for part, kind in (("user", "user name"), ("name", _NODE_NAME)):
                if found[part] and not is_word(kind, found[part]):
                    raise ValueError(f"{part.upper()} is not a {kind} in lower case")
            return cls(host_address(found["host"]), port, found["user"], name=found["name"])
        except ValueError as error:
            raise CommandError(f"{text!r} is not {FORM}: {error}") from None

    def __str__(self) -> str:
        return self.host if self.port == 22 else f"{self.host}:{self.port}"


@dataclass(frozen=True)
class Seen:
    """The key that a host shows, and the Ed25519 key that ``~/.ssh/known_hosts`` has for its address."""

    address: Address
    key: str
    known: str | None

    @property
    def fingerprint(self) -> str:
        """As ``ssh-keygen -l`` prints it."""
        return fingerprint(self.key)

    @property
    def is_known(self) -> bool:
        """Whether the key was confirmed before: by the user's ``ssh``, or by whoever gave the address."""
        return self.key in (self.known, self.address.host_key)


@dataclass(frozen=True)
class Proposal:
    """The entries for ``nodes``, by name."""

    entries: dict[str, dict[str, Any]]
    #: what each new node says about itself
    hosts: dict[str, prerequisites.Host]
    #: by address, the node that is in the settings already
    declared: dict[str, str]

    @property
    def networks(self) -> set[IPv4Network]:
        """The networks of all new nodes."""
        return {network for host in self.hosts.values() for network in host.networks}


#: Raises CommandError unless every key is confirmed.
Confirm = Callable[[Sequence[Seen]], None]


def node_entries(addresses: Sequence[Address], settings: Settings | None, confirm: Confirm) -> Proposal:
    """Propose a node for each host that ``settings`` do not have yet. Raises CommandError.

    No login is tried before ``confirm`` has returned.
    """
    seen = _on_each(_look, addresses, "read")
    declared = _declared(seen, settings)
    new = [one for one in seen if str(one.address) not in declared]
    if not new:
        return Proposal({}, {}, declared)
    confirm(new)
    hosts = _on_each(lambda one: prerequisites.check(_target(one)), new, "used")
    names = _names([one.address for one in new], hosts, settings.nodes if settings else ())
    roles = _roles([one.address for one in new], len(settings.managers) if settings else 0)
    entries = {name: _entry(one, role) for name, one, role in zip(names, new, roles, strict=True)}
    return Proposal(entries, dict(zip(names, hosts, strict=True)), declared)


def _on_each(step: Callable[[T], R], items: Sequence[T], done: str) -> list[R]:
    """Run a step on all hosts at once, and report every failure together."""

    def attempt(item: T) -> R | HostError:
        try:
            return step(item)
        except HostError as error:
            return error

    results = all_answers(attempt, items)
    if errors := [str(result) for result in results if isinstance(result, HostError)]:
        what = f"{len(errors)} of {len(items)} hosts cannot be {done}, so none was added"
        raise CommandError(what, "\n".join(dict.fromkeys(errors)))
    return [result for result in results if not isinstance(result, HostError)]


def _look(address: Address) -> Seen:
    key = shown_key(address.host, address.port, TIMEOUT)
    if address.host_key not in (None, key):
        raise HostError(
            "reading the host key",
            target=str(address),
            cause=f"it shows {fingerprint(key)}, not {fingerprint(address.host_key or '')}",
            hint="Another machine has this address.",
        )
    known = pinned_key(known_hosts(), address.host, address.port)
    return Seen(address, key, known if known and known.startswith(PREFERRED) else None)


def _declared(seen: Sequence[Seen], settings: Settings | None) -> dict[str, str]:
    """The hosts that are nodes already. Raises CommandError where key and address do not identify the same host."""
    nodes = settings.nodes if settings else {}
    by_key = {node.host_key: name for name, node in nodes.items() if node.host_key}
    by_address = {node.address: name for name, node in nodes.items()}
    first: dict[str, Seen] = {}
    declared = {}
    for one in seen:
        if (other := first.setdefault(one.key, one)) is not one:
            raise CommandError(
                f"{other.address} and {one.address} show the same host key. If they are one host, name it once. On a host "
                "from a copied disk image, run `rm /etc/ssh/ssh_host_* && ssh-keygen -A` as root, then restart sshd"
            )
        if name := by_key.get(one.key):
            declared[str(one.address)] = name
        elif name := by_address.get(one.address.host):
            raise CommandError(
                f"node {name} has the address {one.address.host}, and the settings do not give it the key that is shown "
                f"there ({one.fingerprint}). If the host was reinstalled, remove {name} from the settings first"
            )
    return declared


def _target(seen: Seen) -> Target:
    address = seen.address
    return Target(address.name or "host", address.host, address.user or "root", seen.key, address.port)


def _names(addresses: Sequence[Address], hosts: Sequence[prerequisites.Host], declared: Collection[str]) -> list[str]:
    """The given names, else each host's own, with a number where that is taken."""
    taken = set(declared)
    for name in (address.name for address in addresses if address.name):
        if name in taken:
            raise CommandError(f"the name {name} is taken by another node. Choose another one")
        taken.add(name)
    names = []
    for address, host in zip(addresses, hosts, strict=True):
        own = re.sub(r"[^a-z0-9]+", "-", host.name.partition(".")[0].lower())[:59].strip("-") or "host"
        numbered = (own if number == 1 else f"{own}-{number}" for number in count(1))
        names.append(address.name or next(name for name in numbered if name not in taken))
        taken.add(names[-1])
    return names


def _roles(addresses: Sequence[Address], declared_managers: int) -> list[str]:
    """A new swarm gets three managers if there are enough hosts, else one. An existing one gets workers."""
    managers = declared_managers + sum(address.role == "manager" for address in addresses)
    undecided = [index for index, address in enumerate(addresses) if address.role is None]
    wanted = 0 if declared_managers else 3 if managers + len(undecided) >= 3 else 1
    chosen = undecided[: max(0, wanted - managers)]
    return [address.role or ("manager" if index in chosen else "worker") for index, address in enumerate(addresses)]


def _entry(seen: Seen, role: str) -> dict[str, Any]:
    target = _target(seen)
    port = {} if target.port == 22 else {"port": target.port}
    return {
        "role": role,
        "address": target.address,
        **port,
        "user": target.user,
        **seen.address.keys,
        "hostKey": seen.key,
    }
