"""Record previews of a running cluster, each with one changed setting: `python -m tests.unit.plan.record`.

The real Pulumi CLI creates them from the state in tests/upgrade, so no lab is needed. Then run `make golden`.
"""

from __future__ import annotations

import copy
import gzip
import json
import os
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

from proxmox_swarm import toolchain
from proxmox_swarm.common import effects
from proxmox_swarm.state import Kind

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
RELEASE_RECORD = ROOT / "tests" / "upgrade" / "record"
PREVIEWS = HERE / "previews.json.gz"
GOLDEN = HERE / "golden"
Config = dict[str, Any]


def nodes(**changes: dict[str, Any] | None) -> Callable[[Config], None]:
    """Return an edit that changes, adds or removes nodes."""

    def change(config: Config) -> None:
        for name, keys in changes.items():
            name = name.replace("_", "-")
            if keys is None:
                config["swarm:nodes"].pop(name)
            else:
                config["swarm:nodes"].setdefault(name, {}).update(keys)

    return change


def set_keys(*path: str, **keys: Any) -> Callable[[Config], None]:
    """Return an edit that sets keys under a path in the settings."""

    def change(config: Config) -> None:
        for name in path:
            config = config.setdefault(name, {})
        config.update(keys)

    return change


ALLOW_FEWER_MANAGERS = set_keys("swarm:guards", fewerManagers=True)
SCENARIOS: dict[str, list[Callable[[Config], object]]] = {
    "nothing": [],
    "node added": [nodes(docker_infra_4={"pool": "infra", "host": "pve01", "id": 4203, "ip": 43, "data": 50})],
    "node rebuilt": [nodes(docker_infra_1={"ip": 44})],
    "node removed": [nodes(docker_infra_3=None)],
    "one manager left": [nodes(docker_app_3=None, docker_app_2={"role": "worker"}), ALLOW_FEWER_MANAGERS],
    "roles swapped": [nodes(docker_app_3={"role": "worker"}, docker_infra_3={"role": "manager"})],
    "too many managers demoted": [nodes(docker_app_1={"role": "worker"}, docker_app_3={"role": "worker"})],
    "labels": [nodes(docker_infra_1={"labels": {"storage": "a|b <b>`c`"}}, swarmpit_mgmt={"availability": "drain"})],
    "processors": [set_keys("swarm:pools", "default", cpu=6)],
    "engine settings": [set_keys("swarm:docker", "daemon", **{"default-shm-size": "96M"})],
    "rotation": [set_keys("swarm:cluster", rotate={"worker": 2, "ca": 2})],
    "secret changed": [set_keys("swarm:secrets", "lemp_db_password", generate=2)],
    "network changed": [set_keys("swarm:overlays", "lemp-overlay", attachable=True)],
    "Compose line": [set_keys("swarm:stacks", "edge", env={"HTTP_PORT": "8080"})],
    "stack removed": [lambda config: config["swarm:stacks"].pop("edge")],
}


def state() -> dict[str, Any]:
    """Return the state that the previews start from."""
    found: dict[str, Any] = json.loads(gzip.decompress((RELEASE_RECORD / "state.json.gz").read_bytes()))
    return found


def record() -> dict[str, Any]:
    """Run `pulumi preview` for each scenario."""
    with tempfile.TemporaryDirectory() as name:
        project = Path(name) / "project"
        (project / ".lab").mkdir(parents=True)
        for entry in ROOT.iterdir():
            if entry.name not in (".git", ".lab", "Pulumi.lab.yaml", "stacks"):
                (project / entry.name).symlink_to(entry)
        # A project keeps its Compose files in an upgrade, so use those of the commit that recorded the state.
        commit = subprocess.check_output(
            ["git", "log", "-1", "--format=%H", "state.json.gz"], cwd=RELEASE_RECORD, text=True
        )
        files = subprocess.check_output(["git", "archive", commit.strip(), "stacks"], cwd=ROOT)
        subprocess.run(["tar", "-x"], cwd=project, input=files, check=True)
        (project / ".lab" / "settings.yaml").symlink_to(RELEASE_RECORD / "settings" / "settings.yaml")
        tools = toolchain.ensure(print)
        tools.link_plugins(Path(name) / "home")
        (Path(name) / "state").mkdir()
        records = Path(name) / "effects"
        environment = {
            **os.environ,
            **tools.env(),
            effects.VARIABLE: str(records),
            "PULUMI_HOME": str(Path(name) / "home"),
            "PULUMI_BACKEND_URL": f"file://{name}/state",
            "PULUMI_CONFIG_PASSPHRASE": "only for this",
            "PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER": "true",
            "PROXMOX_VE_API_TOKEN": "a@b!c=d",
        }

        def pulumi(*args: str) -> str:
            argv = ["pulumi", *args, "--stack", "lab", "--non-interactive"]
            return subprocess.run(
                argv, cwd=project, env=environment, stdout=subprocess.PIPE, text=True, check=False
            ).stdout

        file = yaml.safe_load((ROOT / "Pulumi.lab.yaml").read_text())
        # Match the recorded state, which contains no third-party host names.
        file["config"]["swarm:os"]["aptCache"]["url"] = "http://apt-cacher.example.org:3142"
        (project / "Pulumi.lab.yaml").write_text(yaml.safe_dump(file))
        subprocess.run(["pulumi", "stack", "init", "lab"], cwd=project, env=environment, check=True)
        wanted = state()
        wanted["deployment"]["secrets_providers"] = json.loads(pulumi("stack", "export"))["deployment"][
            "secrets_providers"
        ]
        (Path(name) / "state.json").write_text(json.dumps(wanted))
        pulumi("stack", "import", "--file", f"{name}/state.json")
        found = {}
        for scenario, changes in SCENARIOS.items():
            changed = copy.deepcopy(file)
            for change in changes:
                change(changed["config"])
            (project / "Pulumi.lab.yaml").write_text(yaml.safe_dump(changed))
            records.write_text("")
            found[scenario] = _without_noise(json.loads(pulumi("preview", "--json")))
            found[scenario]["effects"] = effects.records(records.read_text())
            print(scenario, found[scenario]["changeSummary"], flush=True)
        return {scenario: _without_upgrade(preview, found["nothing"]) for scenario, preview in found.items()}


def _without_upgrade(preview: dict[str, Any], unchanged: dict[str, Any]) -> dict[str, Any]:
    """Remove the upgrade steps, which every preview has because the state comes from a release."""
    steps = [step for step in preview["steps"] if step["op"] == "same" or step not in unchanged["steps"]]
    steps = [step for step in steps if step.get("diffReasons") != ["homes"]]  # a service gets its first home
    diagnostics = [entry for entry in preview.get("diagnostics", []) if entry not in unchanged.get("diagnostics", [])]
    new_effects = [effect for effect in preview["effects"] if effect not in unchanged["effects"]]
    return {"steps": steps, "diagnostics": diagnostics, "effects": new_effects}


def _without_noise(preview: dict[str, Any]) -> dict[str, Any]:
    """Remove volatile and unused fields to keep the file small."""
    for step in preview["steps"]:
        for side in ("oldState", "newState"):
            kept = ("urn", "custom", "type", "inputs", "parent", "replacementTrigger")
            step[side] = {key: value for key, value in (step.get(side) or {}).items() if key in kept}
            if step[side].get("type", "").startswith("proxmoxve:") and step[side]["type"] != Kind.VM:
                step[side]["inputs"] = {}
    return {key: preview[key] for key in ("steps", "diagnostics", "changeSummary") if key in preview}


if __name__ == "__main__":
    recorded = record()
    PREVIEWS.write_bytes(gzip.compress(json.dumps(recorded).encode(), mtime=0))
