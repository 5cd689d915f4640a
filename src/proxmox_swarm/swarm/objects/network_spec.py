"""Convert overlay networks between flat, readable fields and the engine's API format. Pure functions.

The fields are ``driver``, ``attachable``, ``internal``, ``ingress``, ``encrypted``, ``labels``, and:

- ``mtu``: the MTU of the underlying network; 0 means 1500.
- ``subnets``: each subnet with its gateway, or with "" if the engine chooses it. Without any subnet, the swarm assigns
  one from its address pool.
- ``options``: the driver's options.
- ``ipam_driver``: present only if it is not the default driver. The fields are inputs in Pulumi's state, so adding one
  to every network would replace them all.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from proxmox_swarm.common.plural import form
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL

Fields = dict[str, Any]

FIELDS = (
    *("driver", "attachable", "internal", "ingress", "encrypted"),
    *("mtu", "subnets", "options", "labels", "ipam_driver"),
)
#: The engine's default IPAM driver.
IPAM = "default"
#: Options of the overlay driver that have a field of their own.
MTU = "com.docker.network.driver.mtu"
_ENCRYPTED = "encrypted"
#: An option that the engine adds if it is not set.
_VXLAN = "com.docker.network.driver.overlay.vxlanid_list"

#: The oldest engine version that is safe in an encrypted overlay network. Older ones are affected by CVE-2026-92542.
MIN_ENCRYPTION_VERSION = "29.8.2"


def network_fields(body: Mapping[str, Any]) -> Fields:
    """Return all fields of a network, with defaults for missing ones. ``subnet`` and ``gateway`` declare one subnet.

    Raises ValueError for an unknown key, and for a gateway without a subnet.
    """
    body = {key: value for key, value in body.items() if value is not None}
    subnet, gateway = body.pop("subnet", ""), body.pop("gateway", "")
    if unknown := sorted(body.keys() - set(FIELDS)):
        raise ValueError(f"unknown network {form(unknown, 'option')}: {', '.join(unknown)}")
    if gateway and not subnet:
        raise ValueError(f"gateway {gateway} requires a subnet")
    return {
        "driver": body.get("driver") or "overlay",
        **{key: bool(body.get(key)) for key in ("attachable", "internal", "ingress", "encrypted")},
        "mtu": int(body.get("mtu") or 0),
        "subnets": {**(body.get("subnets") or {}), **({subnet: gateway} if subnet else {})},
        "options": {key: str(value) for key, value in (body.get("options") or {}).items()},
        "labels": {key: str(value) for key, value in (body.get("labels") or {}).items()},
        **({"ipam_driver": ipam} if (ipam := body.get("ipam_driver") or IPAM) != IPAM else {}),
    }


def read(network: Network) -> Fields:
    """Return the fields of a network in the engine's format: the body of a create request, or an inspect response."""
    return network_fields(
        {
            "driver": network.driver,
            "attachable": network.is_attachable,
            "internal": network.is_internal,
            "ingress": network.is_ingress,
            "encrypted": network.is_encrypted,
            "mtu": network.options.get(MTU),
            "subnets": network.subnets,
            "options": {key: value for key, value in network.options.items() if key not in (_ENCRYPTED, MTU)},
            "labels": {key: value for key, value in network.labels.items() if key != NAME_LABEL},
            "ipam_driver": network.ipam_driver,
        }
    )


def request_body(name: str, fields: Fields) -> dict[str, Any]:
    """Return the body of the request that creates a network with these fields."""
    options = dict(fields["options"])
    if fields["encrypted"]:
        options[_ENCRYPTED] = ""
    if fields["mtu"]:
        options[MTU] = str(fields["mtu"])
    ipam = fields.get("ipam_driver", IPAM)
    pools = [
        {"Subnet": subnet, **({"Gateway": gateway} if gateway else {})} for subnet, gateway in fields["subnets"].items()
    ]
    return {
        "Name": name,
        "Driver": fields["driver"],
        "Scope": "swarm",
        "Attachable": fields["attachable"],
        "Internal": fields["internal"],
        "Ingress": fields["ingress"],
        "Options": options,
        "Labels": {**fields["labels"], NAME_LABEL: name},
        **({"IPAM": {"Driver": ipam, "Config": pools}} if pools or ipam != IPAM else {}),
    }


def as_declared(declared: Fields, live: Fields) -> Fields:
    """Return a live network's fields for comparison with the declared ones.

    Values that the engine chose are omitted. Labels cannot be changed, so the declared ones are returned.
    """
    subnets = {
        subnet: gateway if declared["subnets"].get(subnet) != "" else "" for subnet, gateway in live["subnets"].items()
    }
    options = {key: value for key, value in live["options"].items() if key != _VXLAN or key in declared["options"]}
    return {
        **live,
        "subnets": subnets if declared["subnets"] else {},
        "options": options,
        "labels": declared["labels"],
    }


def differences(declared: Fields, live: Fields) -> str:
    """Describe how a live network differs from its declaration. Return "" if there is no difference."""
    actual = as_declared(declared, live)
    return ", ".join(
        f"{key} {_format_value(actual.get(key, IPAM))} instead of {_format_value(declared.get(key, IPAM))}"
        for key in FIELDS
        if actual.get(key) != declared.get(key)
    )


def too_old_to_encrypt(versions: Iterable[str]) -> list[str]:
    """Return the engine versions (``29.8.2``, ``26.1.5+dfsg1``) that are too old for encrypted overlay networks."""
    return sorted({version for version in versions if _parse_version(version) < _parse_version(MIN_ENCRYPTION_VERSION)})


def _parse_version(version: str) -> tuple[int, ...]:
    return tuple(int(number) for number in re.findall(r"\d+", version)[:3])


def _format_value(value: Any) -> str:
    if isinstance(value, bool):
        return "on" if value else "off"
    if isinstance(value, dict):
        return ", ".join(f"{key}={entry}" if entry else key for key, entry in sorted(value.items())) or "none"
    return str(value)
