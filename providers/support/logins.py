"""Keep the recorded address, user, port and key of existing hosts current.

Refresh and delete get only a resource's outputs, and Pulumi keeps the outputs when a diff finds no change. A changed login
must therefore be a change of every resource that records it. If nothing else changed, the update only records the login.
A resource that is deleted in the same run gets no update, so its delete is given the declared logins.
"""

from __future__ import annotations

import functools
import hashlib
from collections.abc import Callable, Mapping
from typing import Any

from pulumi.dynamic import DiffResult, UpdateResult

from proxmox_swarm.providers.workarounds import changed_keys
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

Props = Mapping[str, Any]
#: Only existing hosts have this key.
PORT = "ssh_port"
_LOGIN = ("address", "user", PORT, "host_key", "may_be_offline")
_LISTS = ("managers", "nodes", "servers")

#: The updates whose diff found only a changed login. Pulumi sends the diff and the update to the same process.
_only_logins: set[bytes] = set()
#: The login of each existing host that this run declares, by node.
_declared: dict[str, Props] = {}


def declare(props: Props) -> None:
    """Record a host's login. Pulumi checks the declared resources before it deletes the others."""
    _declared[props["node"]] = {key: props.get(key) for key in _LOGIN}


def changed(olds: Props, news: Props) -> list[str]:
    """Return the names of the properties in which the login of an existing host has changed."""
    keys = _differing(olds, news)
    for key in _LISTS:
        recorded = {old.get("node"): old for old in _entries(olds, key)}
        if any(_differing(recorded.get(new.get("node"), {}), new) for new in _entries(news, key)):
            keys.append(key)
    return keys


def wrap_diff(owner: type, diff: Callable[..., DiffResult]) -> Callable[..., DiffResult]:
    """Wrap a provider's ``diff``, so that it reports a changed login."""

    @functools.wraps(diff)
    def call(self: Any, id_: str, olds: Props, news: Props) -> DiffResult:
        found = diff(self, id_, olds, news)
        # Only the most derived class has the whole result, because it adds to the result of super().diff.
        if found.changes or type(self) is not owner or not (keys := changed(olds, news)):
            return found
        _only_logins.add(_digest(self, id_, news))
        return DiffResult(changes=True, replaces=changed_keys.Replaces((), changed=keys))

    return call


def wrap_update(update: Callable[..., UpdateResult]) -> Callable[..., UpdateResult]:
    """Wrap a provider's ``update``, so that it is skipped if only a login has changed.

    Pulumi also updates a service with recorded ``trouble``, whatever its diff says. That update must run.
    """

    @functools.wraps(update)
    def call(self: Any, id_: str, olds: Props, news: Props) -> UpdateResult:
        if (keys := changed(olds, news)) and _digest(self, id_, news) in _only_logins and not olds.get("trouble"):
            return UpdateResult({**olds, **{key: news.get(key) for key in keys}})
        return update(self, id_, olds, news)

    return call


def wrap_delete(delete: Callable[..., None]) -> Callable[..., None]:
    """Wrap a provider's ``delete``, so that it uses the currently declared logins."""

    @functools.wraps(delete)
    def call(self: Any, id_: str, props: Props) -> None:
        lists = {key: [*map(_as_declared, props[key])] for key in _LISTS if isinstance(props.get(key), list)}
        return delete(self, id_, self.load({**_as_declared(props), **lists}))

    return call


def _as_declared(entry: Any) -> Any:
    is_host = isinstance(entry, Mapping) and entry.get(PORT)
    return {**entry, **_declared.get(entry["node"], {})} if is_host else entry


def _differing(old: Props, new: Props) -> list[str]:
    if not new.get(PORT) or not old.get("host_key"):
        return []
    return [key for key in _LOGIN if not is_unknown(new.get(key)) and old.get(key) != new.get(key)]


def _entries(props: Props, key: str) -> list[Props]:
    value = props.get(key)
    return [entry for entry in value if isinstance(entry, Mapping)] if isinstance(value, list) else []


def _digest(provider: object, id_: str, news: Props) -> bytes:
    """Return a key for one update. It includes the inputs, because several resources may have the same ID."""
    return hashlib.sha256(repr((type(provider), id_, _ordered(plain(news)))).encode()).digest()


def _ordered(value: Any) -> Any:
    if isinstance(value, dict):
        return [(key, _ordered(value[key])) for key in sorted(value)]
    return [_ordered(inner) for inner in value] if isinstance(value, list) else value
