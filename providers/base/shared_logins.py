"""Keep the logins of all nodes out of each workload's record, so that the state grows with workloads plus nodes.

The program gives a workload the lists ``managers`` and ``nodes``. Pulumi stores the inputs that ``check`` returns, so
``check`` moves the lists to this run's memory, and the calls that follow it get them from there. A refresh and a deletion
have no ``check``. For those, the outputs keep a few managers.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.logins import Props
from proxmox_swarm.providers.workarounds.wire_values import is_unknown

LISTS = ("managers", "nodes")
#: The number of managers up to which all are recorded.
_FEW = 3


def remember(olds: Props, news: Props) -> None:
    """Record the lists for all workloads of the swarm. If a preview does not know its ID, the recorded ID finds them too."""
    lists = {key: news[key] for key in LISTS if news.get(key) is not None}
    for swarm in {_swarm(news), _swarm(news) or _swarm(olds)}:
        provider_run.current.declared.swarm_logins.setdefault(swarm, {}).update(lists)


def remember_keys(olds: Props) -> None:
    """Record the host keys in the stored inputs of a node or the swarm, which Pulumi checks before the workloads."""
    for login in (olds, *(olds.get("managers") or ())):
        if "host_key" in login:
            provider_run.current.recorded_keys[login["node"]] = login["host_key"]


def known(logins: Any) -> list[Props]:
    """Return the logins that a preview can use. The recorded host key stands in for one that the preview does not know."""
    keys = provider_run.current.recorded_keys
    found = (
        {**login, "host_key": keys[login["node"]]} if is_unknown(login["host_key"]) and login["node"] in keys else login
        for login in (logins if isinstance(logins, list | tuple) else ())
        if isinstance(login, Mapping)
    )
    return [login for login in found if not is_unknown(login)]


def completed(inputs: Props, outputs: Props) -> dict[str, Any]:
    """Return checked inputs with the declared lists. In the diff of a refresh, the recorded lists stand in for them."""
    recorded = {key: outputs[key] for key in LISTS if key in outputs}
    return {**recorded, **provider_run.current.declared.swarm_logins.get(_swarm(inputs), {}), **inputs}


def shortened(values: Props, kept: Collection[str] = ()) -> dict[str, Any]:
    """Return inputs or outputs with only the ``kept`` lists, and only enough of the managers."""
    found = {key: value for key, value in values.items() if key in kept or key not in LISTS}
    return {**found, "managers": enough(found["managers"])} if "managers" in found else found


def enough(managers: Any) -> Any:
    """Return a majority of the managers, and at least three. If the swarm has a quorum, one of them is part of it."""
    return managers[: max(_FEW, len(managers) // 2 + 1)] if isinstance(managers, list) else managers


def _swarm(props: Props) -> str:
    return "" if is_unknown(props.get("cluster_id")) else props.get("cluster_id") or ""
