"""Endpoints of the VMs' firewalls. Conditions and texts are those of PVE::API2::Firewall. **The lab filters no packet.**

As there, a firewall is a file by the VM's id: nobody looks whether the VM exists, or on which host.
"""

from __future__ import annotations

import copy
import hashlib
import ipaddress
import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from proxmox_swarm.lab.pve.core import Call, Pve, route, split_list
from proxmox_swarm.lab.pve.endpoints.vm_config import ONE
from proxmox_swarm.lab.pve.errors import PveError, parameter_error
from proxmox_swarm.lab.pve.hosts import quorum

_AT = f"{ONE}/firewall"
_OF_REQUEST = {"node", "vmid", "digest", "delete", "pos"}
_ICMP = {"icmp": 4, "icmpv6": 6, "ipv6-icmp": 6}
File = dict[str, Any]


def _name(call: Call) -> str:
    return str(call.get("vmid", "cluster"))


def _file(pve: Pve, call: Call) -> File:
    return copy.deepcopy(pve.state.firewalls.get(_name(call), {"options": {}, "rules": [], "ipsets": {}}))


@contextmanager
def _edited(pve: Pve, call: Call) -> Iterator[File]:
    quorum.require(pve.faults)
    file = _file(pve, call)
    yield file
    pve.state.firewalls[_name(call)] = file
    if not any(file.values()):
        del pve.state.firewalls[_name(call)]
    pve.state.save()


def _given(call: Call) -> dict[str, Any]:
    return {key: value for key, value in call.parameters.items() if key not in _OF_REQUEST}


def _digest(part: object) -> str:
    return hashlib.sha1(json.dumps(part, sort_keys=True).encode(), usedforsecurity=False).hexdigest()


@route("GET", "/cluster/firewall/options")
@route("GET", f"{_AT}/options")
async def options(pve: Pve, call: Call) -> dict[str, Any]:
    """Those that are set, without defaults."""
    found = _file(pve, call)["options"]
    return {**found, "digest": _digest(found)}


@route("PUT", "/cluster/firewall/options")
@route("PUT", f"{_AT}/options")
async def set_options(pve: Pve, call: Call) -> None:
    """Set some, and take others away."""
    with _edited(pve, call) as file:
        for key in split_list(call.get("delete")):
            file["options"].pop(key, None)
        file["options"] |= _given(call)


@route("GET", f"{_AT}/rules")
async def rules(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """All rules, each with the digest of all."""
    found = _file(pve, call)["rules"]
    return [{**rule, "pos": position, "digest": _digest(found)} for position, rule in enumerate(found)]


@route("POST", f"{_AT}/rules")
async def create_rule(pve: Pve, call: Call) -> None:
    """A new rule comes first whatever ``pos`` says, and is off unless it is enabled."""
    with _edited(pve, call) as file:
        rule = {"enable": 0, **_given(call)}
        if version := _verify(rule, file):
            rule["ipversion"] = version
        file["rules"].insert(0, rule)


def _verify(rule: Mapping[str, Any], file: File) -> int | None:
    """The version of IP that a rule is for, if for one alone. Raises PveError."""
    protocol, source = rule.get("proto", ""), rule.get("source", "")
    for key, protocols in (("dport", protocol), ("icmp-type", protocol in _ICMP)):
        if key in rule and not protocols:
            raise parameter_error({"proto": f"missing property - '{key}' requires this property"})
    versions = {_ICMP[protocol]} if protocol in _ICMP else set()
    if source.startswith("+"):
        if (name := source[1:].rpartition("/")[2]) not in file["ipsets"]:
            raise parameter_error({"source": f"no such ipset '{name}'"})
    else:
        versions |= {_network("source", part).version for part in split_list(source)}
    if len(versions) > 1:
        raise parameter_error({"source": "detected mixed ipv4/ipv6 addresses in rule"})
    return next(iter(versions), None)


def _network(key: str, text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    try:
        return ipaddress.ip_network(text)
    except ValueError as error:
        raise parameter_error({key: f"invalid IP address: {error}"}) from None


@route("DELETE", f"{_AT}/rules/{{pos}}")
async def delete_rule(pve: Pve, call: Call) -> None:
    """Remove a rule; those behind it move up."""
    with _edited(pve, call) as file:
        if call.get("digest") not in (None, _digest(file["rules"])):
            raise PveError("detected modified configuration - file changed by other user? Try again.")
        if int(call["pos"]) >= len(file["rules"]):
            raise PveError(f"no rule at position {call['pos']}")
        del file["rules"][int(call["pos"])]


@route("GET", f"{_AT}/ipset")
async def ipsets(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """The names of all IP sets."""
    names = sorted(_file(pve, call)["ipsets"])
    return [{"name": name, "digest": _digest(names)} for name in names]


@route("POST", f"{_AT}/ipset")
async def create_ipset(pve: Pve, call: Call) -> None:
    """Make an empty IP set."""
    with _edited(pve, call) as file:
        if call["name"] in file["ipsets"]:
            raise parameter_error({"name": f"IPSet '{call['name']}' already exists"})
        file["ipsets"][call["name"]] = []


def _ipset(file: File, call: Call) -> list[str]:
    if call["name"] not in file["ipsets"]:
        raise PveError(f"no such IPSet '{call['name']}'")
    found: list[str] = file["ipsets"][call["name"]]
    return found


@route("GET", f"{_AT}/ipset/{{name}}")
async def ipset(pve: Pve, call: Call) -> list[dict[str, Any]]:
    """What is in an IP set."""
    found = _ipset(_file(pve, call), call)
    return [{"cidr": cidr, "digest": _digest(found)} for cidr in sorted(found)]


@route("DELETE", f"{_AT}/ipset/{{name}}")
async def delete_ipset(pve: Pve, call: Call) -> None:
    """Remove an IP set, whether or not rules name it."""
    with _edited(pve, call) as file:
        if _ipset(file, call) and not call.get("force"):
            raise PveError(f"IPSet '{call['name']}' is not empty")
        del file["ipsets"][call["name"]]


@route("POST", f"{_AT}/ipset/{{name}}")
async def add_address(pve: Pve, call: Call) -> None:
    """Add a subnet, or an address, which is kept without a prefix."""
    network = _network("cidr", call["cidr"])
    cidr = str(network.network_address if network.num_addresses == 1 else network)
    with _edited(pve, call) as file:
        if cidr in _ipset(file, call):
            raise parameter_error({"cidr": f"address '{cidr}' already exists"})
        _ipset(file, call).append(cidr)


@route("DELETE", f"{_AT}/ipset/{{name}}/{{cidr}}")
async def remove_address(pve: Pve, call: Call) -> None:
    """Take one out; that it is not there is no error."""
    with _edited(pve, call) as file:
        file["ipsets"][call["name"]] = [cidr for cidr in _ipset(file, call) if cidr != call["cidr"]]
