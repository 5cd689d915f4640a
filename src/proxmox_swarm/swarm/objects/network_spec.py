"""Overlay networks in flat, readable fields, and as the engine's API has them. Pure functions.

The fields: ``driver``, ``attachable``, ``internal``, ``ingress``, ``encrypted``, ``mtu`` (of the network below, 0: 1500),
``subnets`` (each with its gateway, "" for the engine's choice; none: one of the swarm's pool), ``options`` of the driver,
``labels``. ``ipam_driver`` is there only where it is another one than the engine's own: these are inputs in Pulumi's state,
and a new one would replace every network.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL

Fields = dict[str, Any]

FIELDS = (
    *("driver", "attachable", "internal", "ingress", "encrypted"),
    *("mtu", "subnets", "options", "labels", "ipam_driver"),
)
#: The engine's own IPAM driver.
IPAM = "default"
#: Options of the overlay driver that are fields here.
_MTU = "com.docker.network.driver.mtu"
_ENCRYPTED = "encrypted"
#: What the engine adds itself, unless told.
_VXLAN = "com.docker.network.driver.overlay.vxlanid_list"

#: Below it, nodes in encrypted overlays are open to CVE-2026-92542.
FLOOR = "29.8.2"


def network_fields(body: Mapping[str, Any]) -> Fields:
    """All fields of a network that says only some; ``subnet`` and ``gateway`` do for a single one.

    Raises ValueError for a key that is none, and for a gateway without its subnet.
    """
    body = {key: value for key, value in body.items() if value is not None}
    subnet, gateway = body.pop("subnet", ""), body.pop("gateway", "")
    if unknown := sorted(body.keys() - set(FIELDS)):
        raise ValueError(f"a network has no {', '.join(unknown)}")
    if gateway and not subnet:
        raise ValueError(f"gateway {gateway} needs the subnet that it is in")
    return {
        "driver": body.get("driver") or "overlay",
        **{key: bool(body.get(key)) for key in ("attachable", "internal", "ingress", "encrypted")},
        "mtu": int(body.get("mtu") or 0),
        "subnets": {**(body.get("subnets") or {}), **({subnet: gateway} if subnet else {})},
        "options": {key: str(value) for key, value in (body.get("options") or {}).items()},
        "labels": {key: str(value) for key, value in (body.get("labels") or {}).items()},
        **({"ipam_driver": ipam} if (ipam := body.get("ipam_driver") or IPAM) != IPAM else {}),
    }


def read(spec: Mapping[str, Any]) -> Fields:
    """The fields of what ``docker network create`` sends, and of what the engine answers about a network."""
    options = dict(spec.get("Options") or {})
    ipam = spec.get("IPAM") or {}
    pools = ipam.get("Config") or []
    return network_fields(
        {
            "driver": spec.get("Driver"),
            "attachable": spec.get("Attachable"),
            "internal": spec.get("Internal"),
            "ingress": spec.get("Ingress"),
            "encrypted": options.pop(_ENCRYPTED, None) is not None,
            "mtu": options.pop(_MTU, 0),
            "subnets": {pool["Subnet"]: pool.get("Gateway") or "" for pool in pools if pool.get("Subnet")},
            "options": options,
            "labels": {key: value for key, value in (spec.get("Labels") or {}).items() if key != NAME_LABEL},
            "ipam_driver": ipam.get("Driver"),
        }
    )


def written(name: str, fields: Fields) -> dict[str, Any]:
    """What the engine is sent to make a network of these fields."""
    options = dict(fields["options"])
    if fields["encrypted"]:
        options[_ENCRYPTED] = ""
    if fields["mtu"]:
        options[_MTU] = str(fields["mtu"])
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
    """The fields of a live network, without what was left to the engine; labels, which cannot be changed, as declared."""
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
    """What is another way than declared, in words; "" where nothing is."""
    seen = as_declared(declared, live)
    return ", ".join(
        f"{key} {_said(seen.get(key, IPAM))} instead of {_said(declared.get(key, IPAM))}"
        for key in FIELDS
        if seen.get(key) != declared.get(key)
    )


def too_old_to_encrypt(versions: Iterable[str]) -> list[str]:
    """Those of these engine versions (``29.8.2``, ``26.1.5+dfsg1``) that no encrypted overlay should be on."""
    return sorted({version for version in versions if _numbers(version) < _numbers(FLOOR)})


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(int(number) for number in re.findall(r"\d+", version)[:3])


def _said(value: Any) -> str:
    if isinstance(value, bool):
        return "on" if value else "off"
    if isinstance(value, dict):
        return ", ".join(f"{key}={entry}" if entry else key for key, entry in sorted(value.items())) or "none"
    return str(value)
