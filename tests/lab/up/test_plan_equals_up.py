"""`up` changes exactly the objects listed in the pull request comment, as verified against the engines.

One swarm with numbered pools is used, and each change builds on the previous one. The expected comments are in
comments/. To regenerate them, run this module with UPDATE_GOLDEN=1 and review the diff.
"""

from __future__ import annotations

import hashlib
import json
import re
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab import Lab, image
from proxmox_swarm.lab.image import links
from tests import golden
from tests.lab.factory import ClusterFactory
from tests.lab.project import Project
from tests.lab.support import assert_healthy
from tests.lab.up.test_preview_equals_up import merge_change

pytestmark = pytest.mark.long

MANAGER = "192.168.4.30"
COMMENTS = Path(__file__).parent / "comments"
SERVICE = {
    "image": "busybox:1.37.0",
    "command": "sleep 100000",
    "stop_signal": "KILL",
    "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": ["node.hostname == app-1"]}},
}
SHOP = {
    "services": {"web": {**SERVICE, "environment": {"COLOUR": "${COLOUR}"}}, "db": {**SERVICE, "secrets": ["token"]}},
    "secrets": {"token": {"external": True}},
}
CHANGES: dict[str, dict[str, Any]] = {
    "nothing": {},
    "Compose line": {"stacks": {"shop": {"env": {"COLOUR": "red"}}}},
    "secret changed": {"secrets": {"token": {"generate": 2}}},
    "rotation": {"cluster": {"rotate": {"worker": 2}}},
    "nodes added": {"pools": {"infra": {"count": 3}}},
    "pool shrunk": {"pools": {"infra": {"count": 2, "without": [1]}}},
    "roles swapped": {"nodes": {"app-3": {"role": "worker"}, "infra-2": {"role": "manager"}}},
    "manager removed": {"pools": {"infra": {"count": 0, "without": []}}, "nodes": {"app-3": None, "infra-2": None}},
}


@pytest.fixture(scope="module")
def declared() -> dict[str, Any]:
    return {
        "pools": {
            "app": {"count": 3, "id": 4100, "ip": 30, "hosts": ["pve01", "pve02", "pve03"]},
            "infra": {"count": 0, "id": 4200, "ip": 40, "hosts": ["pve03"]},
        },
        "secrets": {"token": {"generate": 1}},
        "stacks": {"shop": {"file": "shop.json", "env": {"COLOUR": "blue"}}},
    }


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory, declared: dict[str, Any]) -> Project:
    project = clusters.project(())
    (project.project / "shop.json").write_text(json.dumps(SHOP))
    project.declare(**declared)
    project.make("up")
    return project


def snapshot(swarm: Project) -> dict[str, Any]:
    """Return the values that would reveal a change or restart, keyed by the object names used in a comment."""
    found: dict[str, Any] = {
        "swarm": swarm.ssh(MANAGER, "(docker swarm join-token -q worker; docker swarm ca) | sha256sum"),
        "token": swarm.ssh(MANAGER, "docker secret ls -q"),
        **{name: swarm.tasks(name, MANAGER) for name in ("shop_web", "shop_db")},
    }
    nodes = swarm.nodes()
    assert set(nodes) == set(swarm.machines())
    for declared in swarm.outputs()["nodes"]:
        node = nodes[declared["name"]]
        engine = swarm.ssh(declared["address"], "systemctl show -P InvocationID docker")
        found[declared["name"]] = (node["ID"], node["Spec"], engine)
    return found


def assert_up_matches_plan(swarm: Project, name: str, command: str = "plan", status: int = 0) -> None:
    before = snapshot(swarm)
    plan = swarm.run("proxmox-swarm", command, "--format", "markdown", check=False)
    assert plan.returncode == status, plan.stdout + plan.stderr
    assert (swarm.make("up", check=False).returncode != 0) == (status == 1)
    assert_healthy(swarm, names=swarm.machines())
    after = snapshot(swarm)
    rows = [line.replace("\\", "").split("|") for line in plan.stdout.splitlines() if line.startswith("|")]
    subjects = " ".join(f"{row[2]} {row[3].partition('only here:')[2]}" for row in rows)
    objects = {*before, *after}
    assert {key for key in objects if before.get(key) != after.get(key)} == objects & set(
        re.findall(r"[\w-]+", subjects)
    ), plan.stdout
    golden.check_file(COMMENTS / f"{name}.md", re.sub(r"(?<= )[0-9a-f]{12}\b", "DIGEST", plan.stdout))


@pytest.mark.parametrize("name", CHANGES)
def test_up_matches_the_plan_for_a_settings_change(swarm: Project, declared: dict[str, Any], name: str) -> None:
    merge_change(declared, CHANGES[name])
    swarm.declare(**declared)
    assert_up_matches_plan(swarm, name)


def test_up_matches_the_drift_report(swarm: Project) -> None:
    swarm.ssh(MANAGER, "docker node update --label-add by=hand app-2")
    assert_up_matches_plan(swarm, "drift", "drift", status=2)


def test_plan_and_up_both_refuse_a_forbidden_change(swarm: Project, declared: dict[str, Any]) -> None:
    swarm.declare(**{**declared, "policy": {"limits": "refuse"}, "secrets": {"token": {"generate": 3}}})
    assert_up_matches_plan(swarm, "forbidden", status=1)


def test_up_matches_the_plan_for_a_new_image(
    swarm: Project, declared: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    original, other = image.ensure(print), swarm.folder / "other.raw"
    swarm.run("cp", "--sparse=always", str(original.path), str(other))
    swarm.run("e2label", str(other), "other")
    with other.open("rb") as file:
        digest = hashlib.file_digest(file, "sha512").hexdigest()
    monkeypatch.setattr(links, "select_image", lambda *_: image.Image(other, digest, original.size_gib))
    lab = Lab(swarm.folder)
    lab.up()
    offered = json.loads(lab.paths.settings.read_text().partition("\n")[2])["proxmox"]
    assert offered["image"]["sha512"] == digest
    swarm.declare(**declared, proxmox=offered)
    assert_up_matches_plan(swarm, "image replaced")
