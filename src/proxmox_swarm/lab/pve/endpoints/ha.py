"""Endpoints of high availability: resources and rules. Conditions and texts are those of PVE::API2::HA.

There are no groups: the lab is a cluster that began with rules.
"""

from __future__ import annotations

import hashlib
from typing import Any

from proxmox_swarm.lab.pve.core import Call, Pve, route, split_list
from proxmox_swarm.lab.pve.errors import PveError, parameter_error
from proxmox_swarm.lab.pve.vms import ha_rules

_HA = "/cluster/ha"
_RESOURCE_OPTIONS = {"state", "comment", "max_restart", "max_relocate", "failback", "auto-rebalance"}
_RULE_OPTIONS = {"type", "resources", "nodes", "strict", "affinity", "comment", "disable"}


def _sid(pve: Pve, call: Call) -> str:
    text = str(call["sid"])
    if text.isdigit() and int(text) not in pve.state.vms:
        raise PveError(f"unable to detect SID from VMID - VM/CT {text} does not exist")
    return f"vm:{text}" if text.isdigit() else text


def _digest(entries: dict[str, dict[str, Any]]) -> str:
    return hashlib.sha1(repr(sorted(entries.items())).encode(), usedforsecurity=False).hexdigest()


def _require_no_group(call: Call) -> None:
    if call.get("group"):
        raise PveError("invalid parameter 'group': ha groups have been migrated to rules")


@route("GET", f"{_HA}/status/manager_status")
async def manager_status(pve: Pve, call: Call) -> dict[str, Any]:
    """What HA makes of each host; the lab tells no more than that."""
    faults = pve.faults
    hosts = {
        host: "maintenance" if faults.in_maintenance(host) else "unknown" if faults.is_off(host) else "online"
        for host in faults.members()
    }
    return {"manager_status": {"node_status": hosts}}


@route("GET", f"{_HA}/resources")
async def ha_resources(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """All resources under HA."""
    wanted = call.get("type")
    return [dict(r) for r in pve.state.ha_resources.values() if wanted in (None, r["type"])]


@route("POST", f"{_HA}/resources")
async def create_ha_resource(pve: Pve, call: Call) -> None:
    """Put a VM under HA."""
    sid = _sid(pve, call)
    _require_no_group(call)
    if int(sid.partition(":")[2]) not in pve.state.vms:
        raise PveError(f"resource '{sid}' does not exist in cluster")
    if sid in pve.state.ha_resources:
        raise PveError(f"create resource failed: resource ID '{sid}' already defined")
    options = {k: v for k, v in call.parameters.items() if k in _RESOURCE_OPTIONS}
    pve.state.ha_resources[sid] = {"state": "started", **options, "sid": sid, "type": sid.partition(":")[0]}
    pve.state.save()


@route("GET", f"{_HA}/resources/{{sid}}")
async def ha_resource(pve: Pve, call: Call) -> dict[str, Any]:
    """One resource."""
    return {**_ha_resource(pve, call), "digest": _digest(pve.state.ha_resources)}


def _ha_resource(pve: Pve, call: Call, during: str = "") -> dict[str, Any]:
    sid = _sid(pve, call)
    if sid not in pve.state.ha_resources:
        raise PveError(f"{during}no such resource '{sid}'")
    return pve.state.ha_resources[sid]


@route("PUT", f"{_HA}/resources/{{sid}}")
async def update_ha_resource(pve: Pve, call: Call) -> None:
    """Change a resource."""
    _require_no_group(call)
    entry = _ha_resource(pve, call, "update resources config failed: ")
    entry |= {k: v for k, v in call.parameters.items() if k in _RESOURCE_OPTIONS}
    for key in split_list(call.get("delete")):
        if key not in _RESOURCE_OPTIONS:
            raise PveError(f"update resources config failed: no such option '{key}'")
        entry.pop(key, None)
    pve.state.save()


@route("DELETE", f"{_HA}/resources/{{sid}}")
async def delete_ha_resource(pve: Pve, call: Call) -> None:
    """Take a VM out of HA, and out of the rules as well unless ``purge`` is off."""
    sid = _sid(pve, call)
    if sid not in pve.state.ha_resources:
        raise PveError(f"cannot delete service '{sid}', not HA managed!")
    del pve.state.ha_resources[sid]
    if call.get("purge", 1):
        drop_from_rules(pve, sid)
    pve.state.save()


def drop_from_rules(pve: Pve, sid: str) -> None:
    """Take a VM out of all rules; one that is for nothing else goes."""
    for name, rule in list(pve.state.ha_rules.items()):
        if left := ha_rules.resources_of(rule) - {sid}:
            rule["resources"] = ",".join(sorted(left))
        else:
            del pve.state.ha_rules[name]


@route("GET", f"{_HA}/rules")
async def rules(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """All rules, or those of a type or for a resource."""
    return [
        _told(pve, name)
        for name, rule in pve.state.ha_rules.items()
        if call.get("type") in (None, rule["type"])
        and (not call.get("resource") or call["resource"] in ha_rules.resources_of(rule))
    ]


def _told(pve: Pve, name: str) -> dict[str, Any]:
    rule, order = pve.state.ha_rules[name], list(pve.state.ha_rules).index(name) + 1
    defaults = {"strict": 0} if rule["type"] == ha_rules.NODE else {}
    return {**defaults, **rule, "rule": name, "order": order, "digest": _digest(pve.state.ha_rules)}


@route("POST", f"{_HA}/rules")
async def create_ha_rule(pve: Pve, call: Call) -> None:
    """Make a rule."""
    name, during = call["rule"], "create ha rule failed: "
    if name in pve.state.ha_rules:
        raise PveError(f"{during}HA rule '{name}' already defined")
    _write(pve, name, {k: v for k, v in call.parameters.items() if k in _RULE_OPTIONS}, during)


def _write(pve: Pve, name: str, rule: dict[str, Any], during: str) -> None:
    if rule.get("affinity") == "positive":
        raise PveError("the lab keeps no resources together", 501)
    if unknown := sorted(ha_rules.resources_of(rule) - pve.state.ha_resources.keys()):
        raise PveError(f"{during}cannot use unmanaged resource(s) {', '.join(unknown)}.")
    hosts = pve.faults.members()
    if rule.get("nodes") and (missing := sorted(set(ha_rules.priorities(rule)) - set(hosts))):
        raise PveError(f"{during}cannot use non-existent node(s) {', '.join(missing)}.")
    if wrong := ha_rules.objections({**pve.state.ha_rules, name: rule}, hosts).get(name):
        raise parameter_error({"resources": ", ".join(wrong)})
    pve.state.ha_rules[name] = rule
    pve.state.save()


@route("GET", f"{_HA}/rules/{{rule}}")
async def ha_rule(pve: Pve, call: Call) -> dict[str, Any]:
    """One rule."""
    name = call["rule"]
    if name not in pve.state.ha_rules:
        raise PveError(f"no such ha rule '{name}'")
    return _told(pve, name)


@route("PUT", f"{_HA}/rules/{{rule}}")
async def update_ha_rule(pve: Pve, call: Call) -> None:
    """Change a rule."""
    name, during = call["rule"], "update HA rules failed: "
    if name not in pve.state.ha_rules:
        raise PveError(f"{during}HA rule '{name}' does not exist")
    gone = split_list(call.get("delete"))
    kept = {k: v for k, v in pve.state.ha_rules[name].items() if k not in gone}
    _write(pve, name, {**kept, **{k: v for k, v in call.parameters.items() if k in _RULE_OPTIONS}}, during)


@route("DELETE", f"{_HA}/rules/{{rule}}")
async def delete_ha_rule(pve: Pve, call: Call) -> None:
    """Remove a rule; one that is not there is no error."""
    pve.state.ha_rules.pop(call["rule"], None)
    pve.state.save()
