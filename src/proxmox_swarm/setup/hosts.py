"""Build node settings from host addresses: read and confirm the host keys, log in, and choose names and roles."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network
from itertools import count
from typing import Any, TypeVar

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError, HostError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import counted
from proxmox_swarm.host import prerequisites
from proxmox_swarm.host.public_keys import fingerprint
from proxmox_swarm.host.ssh import aliases
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.ssh.credentials import known_hosts
from proxmox_swarm.host.ssh.pinned import PREFERRED, pinned_key
from proxmox_swarm.host.ssh.scan import scan_host_key
from proxmox_swarm.host.target import Target
from proxmox_swarm.settings.checks.network import host_address
from proxmox_swarm.settings.checks.values import is_word
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.membership import admission

FORM = "[NAME=][USER@]ADDRESS[:PORT]"
TIMEOUT = 10.0
_ADDRESS = re.compile(r"(?:(?P<name>[^=@:]+)=)?(?:(?P<user>[^=@:]+)@)?(?P<host>[^=@:]+)(?::(?P<port>[0-9]{1,5}))?")
_ALIAS = re.compile(r"(?![0-9.]+$)\w[\w.-]*")
_NODE_NAME = "host name (RFC 1123)"
T = TypeVar("T")
R = TypeVar("R")


@dataclass(frozen=True)
class Address:
    """An existing host to add. Fields that are None are detected or get a default."""

    host: str
    port: int = 22
    user: str | None = None
    #: The expected host key. A host that presents a different key is refused.
    host_key: str | None = None
    name: str | None = None
    role: str | None = None
    #: Additional settings of the node, such as ``labels``.
    keys: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str) -> Address:
        """Parse ``[NAME=][USER@]ADDRESS[:PORT]``. ADDRESS may be an alias in ``~/.ssh/config``. Raises CommandError."""
        found = _ADDRESS.fullmatch(text)
        try:
            if found is None or not 0 < (port := int(found["port"] or 22)) < 65536:
                raise ValueError("ADDRESS must be an IPv4 address or a DNS name, and PORT must be 1 to 65535")
            host, user, name = found["host"], found["user"], found["name"]
            if _ALIAS.fullmatch(host) and (alias := aliases.resolve(host)):
                name = name or (host if is_word(_NODE_NAME, host) else None)
                host, user, port = alias.host, user or alias.user, int(found["port"] or alias.port)
                text += f" (in ~/.ssh/config: {user}@{host})"
            for part, value, kind in (("USER", user, "user name"), ("NAME", name, _NODE_NAME)):
                if value and not is_word(kind, value):
                    raise ValueError(f"{part} is not a {kind} in lower case")
            return cls(host_address(host), port, user, name=name)
        except ValueError as error:
            raise CommandError(f"{text!r} is not {FORM}: {error}") from None

    def __str__(self) -> str:
        return self.host if self.port == 22 else f"{self.host}:{self.port}"


@dataclass(frozen=True)
class ScannedKey:
    """The host key that a host presents, and the Ed25519 key that ``~/.ssh/known_hosts`` has for its address."""

    address: Address
    key: str
    known: str | None
    #: The place that has the key ``known``.
    known_from: str = "~/.ssh/known_hosts"

    @property
    def fingerprint(self) -> str:
        """The fingerprint of the presented key, as ``ssh-keygen -l`` prints it."""
        return fingerprint(self.key)

    @property
    def is_known(self) -> bool:
        """Whether the presented key is already confirmed: it is in ``known_hosts``, or was given with the address."""
        return self.key in (self.known, self.address.host_key)


@dataclass(frozen=True)
class Proposal:
    """The proposed entries for ``nodes``, by node name."""

    entries: dict[str, dict[str, Any]]
    #: The facts read from each new host, by node name.
    hosts: dict[str, prerequisites.Host]
    #: The node name of each host that is already in the settings, by address.
    declared: dict[str, str]
    #: The new host key of each reinstalled host, by node name.
    new_keys: dict[str, str] = field(default_factory=dict)

    @property
    def networks(self) -> set[IPv4Network]:
        """The networks of all new nodes."""
        return {network for host in self.hosts.values() for network in host.networks}

    def target(self, name: str) -> Target:
        """Return the login of a new node."""
        entry = self.entries[name]
        return Target(name, entry["address"], entry["user"], entry["hostKey"], entry.get("port", 22))


#: A callback that raises CommandError unless every host key is confirmed.
Confirm = Callable[[Sequence[ScannedKey]], None]


def node_entries(addresses: Sequence[Address], settings: Settings | None, confirm: Confirm) -> Proposal:
    """Propose a node for each host that ``settings`` do not have yet. Raises CommandError.

    No login is tried before ``confirm`` has returned.
    """
    seen = _on_each(_scan_host_key, addresses, "failed the host key check")
    declared, reinstalled = _already_declared(seen, settings)
    new_keys = {name: scan.key for name, scan in reinstalled.items()}
    new = [scan for scan in seen if str(scan.address) not in declared and scan.key not in new_keys.values()]
    if new or reinstalled:
        confirm([*new, *reinstalled.values()])
    if not new:
        return Proposal({}, {}, declared, new_keys)
    hosts = _on_each(lambda scan: prerequisites.check(_target(scan)), new, "cannot be used")
    names = _names([scan.address for scan in new], hosts, settings.nodes if settings else ())
    roles = _roles([scan.address for scan in new], len(settings.managers) if settings else 0)
    entries = {name: _entry(scan, role) for name, scan, role in zip(names, new, roles, strict=True)}
    return Proposal(entries, dict(zip(names, hosts, strict=True)), declared, new_keys)


def admit(
    proposal: Proposal, daemon: Mapping[str, object], swarms: Collection[str] | None, stack: str
) -> list[Finding]:
    """Check the proposed hosts as `up` will; see ``admission.admit``. Raises CommandError if it would refuse any."""

    def check(name: str) -> list[Finding]:
        return admission.admit(connect(proposal.target(name), TIMEOUT), daemon, swarms, stack)

    return [finding for found in _on_each(check, list(proposal.entries), "cannot be used") for finding in found]


def _on_each(step: Callable[[T], R], items: Sequence[T], failure: str) -> list[R]:
    """Run a step on all hosts in parallel. Raises a CommandError that lists every failure."""

    def attempt(item: T) -> R | HostError:
        try:
            return step(item)
        except HostError as error:
            return error

    results = map_parallel(attempt, items)
    if errors := [str(result) for result in results if isinstance(result, HostError)]:
        message = f"{len(errors)} of {counted(items, 'host')} {failure}, so no host was added"
        raise CommandError(message, "\n".join(dict.fromkeys(errors)))
    return [result for result in results if not isinstance(result, HostError)]


def _scan_host_key(address: Address) -> ScannedKey:
    key = scan_host_key(address.host, address.port, TIMEOUT)
    if address.host_key not in (None, key):
        raise HostError(
            "reading the host key",
            target=str(address),
            cause=f"the host presents the key {fingerprint(key)}, but {fingerprint(address.host_key or '')} is expected",
            hint="Another machine has this address.",
        )
    known = pinned_key(known_hosts(), address.host, address.port)
    return ScannedKey(address, key, known if known and known.startswith(PREFERRED) else None)


def _already_declared(
    seen: Sequence[ScannedKey], settings: Settings | None
) -> tuple[dict[str, str], dict[str, ScannedKey]]:
    """Return the hosts that are already nodes, by address, and the reinstalled hosts, by node name.

    Raises CommandError if a node's address has another key, unless the user gave that node's name.
    """
    nodes = settings.nodes if settings else {}
    by_key = {node.host_key: name for name, node in nodes.items() if node.host_key}
    by_address = {node.address: name for name, node in nodes.items()}
    first: dict[str, ScannedKey] = {}
    declared, reinstalled = {}, {}
    for scan in seen:
        if (other := first.setdefault(scan.key, scan)) is not scan:
            raise CommandError(
                f"{other.address} and {scan.address} have the same host key. If they are the same host, list it once. "
                "If one was cloned from a disk image, run `rm /etc/ssh/ssh_host_* && ssh-keygen -A` on it as root, then "
                "restart sshd"
            )
        if name := by_key.get(scan.key):
            declared[str(scan.address)] = name
        elif name := by_address.get(scan.address.host):
            old_key, stack = nodes[name].host_key, settings.stack if settings else ""
            if not old_key:
                raise CommandError(f"{scan.address.host} is the address of node {name}, which is a VM of this stack")
            if scan.address.name != name:
                again = hints.command(stack, "hosts", "add", f"{name}={scan.address}")
                raise CommandError(
                    f"node {name} has the address {scan.address.host}, but the host key at that address "
                    f"({scan.fingerprint}) is not in the node's settings. If the host was reinstalled, "
                    f"replace the key with `{again}`"
                )
            reinstalled[name] = ScannedKey(replace(scan.address, host_key=None), scan.key, old_key, "the settings")
    return declared, reinstalled


def _target(seen: ScannedKey) -> Target:
    address = seen.address
    return Target(address.name or "host", address.host, address.user or "root", seen.key, address.port)


def _names(addresses: Sequence[Address], hosts: Sequence[prerequisites.Host], declared: Collection[str]) -> list[str]:
    """Return a node name for each host: the given name, or its host name, with a number appended if that is taken."""
    taken = set(declared)
    for name in (address.name for address in addresses if address.name):
        if name in taken:
            raise CommandError(f"another node already has the name {name}. Choose a different name")
        taken.add(name)
    names = []
    for address, host in zip(addresses, hosts, strict=True):
        base_name = re.sub(r"[^a-z0-9]+", "-", host.name.partition(".")[0].lower())[:59].strip("-") or "host"
        numbered = (base_name if number == 1 else f"{base_name}-{number}" for number in count(1))
        names.append(address.name or next(name for name in numbered if name not in taken))
        taken.add(names[-1])
    return names


def _roles(addresses: Sequence[Address], declared_managers: int) -> list[str]:
    """Return a role for each host. A new swarm gets three managers if possible, else one; an existing swarm gets workers."""
    managers = declared_managers + sum(address.role == "manager" for address in addresses)
    undecided = [index for index, address in enumerate(addresses) if address.role is None]
    target_count = 0 if declared_managers else 3 if managers + len(undecided) >= 3 else 1
    chosen = undecided[: max(0, target_count - managers)]
    return [address.role or ("manager" if index in chosen else "worker") for index, address in enumerate(addresses)]


def _entry(seen: ScannedKey, role: str) -> dict[str, Any]:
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
