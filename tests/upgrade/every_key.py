"""Settings that use every key the released code knows, each with the example of its own declaration.

Runs with the released code, whose models it reads. ``record.py`` saves the output.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

import yaml

from proxmox_swarm.settings import resolve, schema
from proxmox_swarm.settings.reference import SECTIONS
from proxmox_swarm.settings.stackfile import read_stack_file
from proxmox_swarm.settings.translate import alias, nested_model

#: Replacements for examples that are abbreviated or conflict with each other in one cluster.
OVERRIDES: dict[tuple[str, str], Any] = {
    ("proxmox.hosts.<host>", "datastores"): ["local-lvm", "tank2"],
    ("networks.<network>", "bridge"): "vmbr1",
    ("cluster", "subnetSize"): 25,
    ("cluster", "dataPath"): "storage",
    ("docker", "version"): "29.8.2",
    ("os.dns", "search"): ["example.org"],
    ("stacks.<stack>", "file"): "stacks/core/compose.yaml",
    ("stacks.<stack>", "env"): {"PORT": "8080"},
    ("guards", "fewerManagers"): True,
    ("overlays.<overlay>", "internal"): False,
}


def example_of(path: str, model: Any, production: dict[str, Any]) -> dict[str, Any]:
    """A mapping with every key of a model."""
    found = {}
    for name, info in model.model_fields.items():
        key = alias(model, name)
        nested = nested_model(info)
        inner = [other for other, kind in SECTIONS if kind is nested and other == f"{path}.{key}"]
        if (path, key) in OVERRIDES:
            found[key] = OVERRIDES[path, key]
        elif inner:
            found[key] = example_of(inner[0], nested, production)
        else:
            text = info.json_schema_extra["example"]
            found[key] = _production_value(production, path, key) if "…" in text else yaml.safe_load(text)
    return found


def _production_value(production: dict[str, Any], path: str, key: str) -> Any:
    """Return the production stack's value for a key whose example is abbreviated."""
    if key == "hostKey":
        return " ".join(production["access"]["keys"][0].split()[:2])
    value: Any = production
    for part in [*path.split("."), key]:
        value = value[part]
    return value


def every_key(production: dict[str, Any]) -> dict[str, Any]:
    """Return a cluster with one node that sets every key, one adopted node, and three nodes with few keys."""
    examples = {path: example_of(path, model, production) for path, model in SECTIONS}
    node = examples["nodes.<node>"]
    pool = examples["pools.<pool>"] | {"availability": "active"}  # the example, drain, would block all tasks
    short = {"pool": "short", "host": "pve01"}
    return {
        "proxmox": examples["proxmox"]
        | {
            "hosts": {
                "pve01": examples["proxmox.hosts.<host>"],
                "pve02": {"datastore": "tank"},
                "pve03": {"datastore": "tank", "ssh": "192.168.2.13:2222"},
            }
        },
        "networks": {
            "main": examples["networks.<network>"],
            "storage": {"vlan": 12, "subnet": "192.168.12.0/24"},
        },
        "pools": {"default": pool, "app": {**pool, "labels": {"storage": "hdd"}}, "short": {"availability": "active"}},
        "nodes": {
            "every-key": {**{k: v for k, v in node.items() if k not in ("hostKey", "discard")}, "generation": 3},
            "adopted": {**node, "id": 4111, "ip": 41, "host": "pve02", "dataId": 4711, "data": 0}
            | {"macs": {"main": "BC:24:11:00:41:11"}, "generation": 1, "pool": "short"},
            "two-forms": {**short, "id": 4112, "host": "pve03", "ip": {"main": 42, "storage": "192.168.12.43"}},
            "docker-infra-1": {**short, "id": 4113, "ip": 44, "role": "worker"},
            "worker-2": {**short, "id": 4114, "ip": 45, "role": "worker", "networks": ["main", "storage"]},
        },
        "access": examples["access"],
        "os": examples["os"],
        "docker": examples["docker"],
        "cluster": examples["cluster"],
        "deadlines": examples["deadlines"],
        "rolling": examples["rolling"],
        "guards": examples["guards"],
        "overlays": {"lemp-overlay": examples["overlays.<overlay>"], "bare": {}},
        "secrets": {
            "registry_password": "text of one's own",
            "lemp_db_password": examples["secrets.<secret>"],
            "lemp_db_root_password": {"generate": 1},
        },
        "registries": {"registry.example.org": examples["registries.<host>"]},
        "stacks": {"core": examples["stacks.<stack>"], "storage": {}},
    }


def main() -> None:
    """``every_key.py Pulumi.prod.yaml``: print a stack's file."""
    settings = every_key(read_stack_file(Path(sys.argv[1]), "swarm"))
    missing = set(schema.__all__) - {model.__name__ for _, model in SECTIONS}
    assert not missing, f"no key of these is used: {missing}"
    resolve(settings, project="swarm", stack="every-key")  # check that the released code accepts them
    content = json.loads(json.dumps({"config": {f"swarm:{key}": value for key, value in settings.items()}}))
    yaml.safe_dump(content, sys.stdout, sort_keys=False, width=120, default_flow_style=None, allow_unicode=True)


if __name__ == "__main__":
    main()
