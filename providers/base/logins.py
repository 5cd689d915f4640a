"""Keep the recorded logins current: the address, user, port and key of existing hosts, and the list of managers.

Refresh and delete get only a resource's outputs, and Pulumi keeps the outputs when a diff finds no change. A changed login
must therefore be a change of every resource that records it. If nothing else changed, the update only records the login.
A resource that is deleted in the same run gets no update, so its delete is given the declared logins.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any

from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

Props = Mapping[str, Any]
#: Only existing hosts have this key.
PORT = "ssh_port"
_LOGIN = ("address", "user", PORT, "host_key", "may_be_offline")
_LISTS = ("managers", "nodes", "servers")


def declare(props: Props) -> None:
    """Record a host's login. Pulumi checks the declared resources before it deletes the others."""
    provider_run.current.declared.logins[props["node"]] = {key: props.get(key) for key in _LOGIN}


def declare_managers(props: Props) -> None:
    """Record the managers of a resource's swarm, for the deletes of resources that have recorded other managers."""
    if props.get("cluster_id") and (known := [entry for entry in _entries(props, "managers") if not is_unknown(entry)]):
        provider_run.current.declared.manager_logins[str(props["cluster_id"])] = known


def of_managers(props: Props) -> list[Props]:
    """Return the login of every node that may be a manager now: a resource's own, the declared and the former managers.

    While a run changes the managers, each of these lists alone may have only workers, or machines that do not exist.
    """
    declared = provider_run.current.declared
    of_swarm = declared.manager_logins.get(str(props.get("cluster_id")), ())
    found: dict[tuple[str, str], Props] = {}
    for entry in (*_entries(props, "managers"), *of_swarm, *declared.former_managers):
        found.setdefault(_place(entry), entry)
    return list(found.values())


def changed(olds: Props, news: Props) -> list[str]:
    """Return the names of the properties with a changed login of an existing host, or without any recorded manager."""
    keys = _differing(olds, news)
    for key in _LISTS:
        recorded = {old.get("node"): old for old in _entries(olds, key)}
        if any(_differing(recorded.get(new.get("node"), {}), new) for new in _entries(news, key)):
            keys.append(key)
    before, after = ({*map(_place, _entries(props, "managers"))} for props in (olds, news))
    if before and after and before.isdisjoint(after) and "managers" not in keys:
        keys.append("managers")
    return keys


def as_declared(props: Props) -> Props:
    """Return recorded properties with the logins that this run declares."""
    lists = {key: [*map(_with_declared_login, props[key])] for key in _LISTS if isinstance(props.get(key), list)}
    return {**_with_declared_login(props), **lists}


def _with_declared_login(entry: Any) -> Any:
    is_host = isinstance(entry, Mapping) and entry.get(PORT)
    return {**entry, **provider_run.current.declared.logins.get(entry["node"], {})} if is_host else entry


def _differing(old: Props, new: Props) -> list[str]:
    if not new.get(PORT) or not old.get("host_key"):
        return []
    return [key for key in _LOGIN if not is_unknown(new.get(key)) and old.get(key) != new.get(key)]


def _entries(props: Props, key: str) -> list[Props]:
    value = props.get(key)
    return [entry for entry in value if isinstance(entry, Mapping)] if isinstance(value, list | tuple) else []


def _place(login: Props) -> tuple[str, str]:
    return str(login.get("node")), str(login.get("address"))


def update_key(provider: object, id_: str, news: Props) -> bytes:
    """Return a key for one update. It includes the inputs, because several resources may have the same ID."""
    return hashlib.sha256(repr((type(provider), id_, _ordered(plain(news)))).encode()).digest()


def _ordered(value: Any) -> Any:
    if isinstance(value, dict):
        return [(key, _ordered(value[key])) for key in sorted(value)]
    return [_ordered(inner) for inner in value] if isinstance(value, list) else value
