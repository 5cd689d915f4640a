"""Builders for previews. The steps have the shape of those that record.py gets from Pulumi."""

from dataclasses import asdict


def resource(kind, name, /, **inputs):
    return {"urn": f"urn::a::swarm:index:SwarmCluster${kind}::{name}", "type": kind, "custom": True, "inputs": inputs}


def create(new):
    return {"op": "create", "newState": new}


def update(old, **changes):
    new = {**old, "inputs": {**old["inputs"], **changes}}
    return {"op": "update", "oldState": old, "newState": new, "diffReasons": list(changes)}


def preview_of(steps, effects=()):
    """Return a preview in which a provider has announced the effects."""
    effects = list(effects)
    printed = [{"severity": "info#err", "message": f"{effect}\n"} for effect in effects]
    return {"steps": steps, "diagnostics": printed, "effects": [asdict(effect) for effect in effects]}
