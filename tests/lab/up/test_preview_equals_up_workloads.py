"""`pulumi preview --refresh` lists the steps of `pulumi up --refresh`: workloads, hooks and the only manager.

One protected node with a firewall and a hook that runs last; each change starts from where the one before it ended.
"""

from __future__ import annotations

import json

import pytest

from tests.lab.project import ADDRESS
from tests.lab.up.test_preview_equals_up import REBUILT, Change, assert_preview_equals_up, every

pytestmark = [pytest.mark.long, pytest.mark.scenario]

NODE = "docker-app-1"
NODE_ADDRESS = ADDRESS[NODE]
REGISTRY = "192.168.2.20:5000"
SLEEPER = {
    "image": "busybox:1.37.0",
    "command": "sleep 100000",
    "stop_signal": "KILL",
    "deploy": {"endpoint_mode": "dnsrr", "update_config": {"monitor": "1s"}},
}
EXTERNAL = {"external": True}
SHOP = {
    "services": {
        "db": {**SLEEPER, "secrets": ["password"], "networks": ["back"]},
        "web": {**SLEEPER, "secrets": ["token", "${KEY}"], "configs": ["motd"], "environment": {"TZ": "${TZ}"}},
        "private": {**SLEEPER, "image": f"{REGISTRY}/library/busybox:1.37.0"},
    },
    "networks": {"back": EXTERNAL},
    "secrets": dict.fromkeys(("password", "token", "key_1", "key_2"), EXTERNAL),
    "configs": {"motd": {"file": "motd"}},
}
HOOK = {f"AfterUp {NODE}:cluster": "update"}
SAVED = {f"SavedState {NODE}": "update"}


def on_manager(script):
    return lambda swarm: swarm.ssh(NODE_ADDRESS, script)


def without_private(swarm):
    services = {name: service for name, service in SHOP["services"].items() if name != "private"}
    (swarm.project / "shop.json").write_text(json.dumps({**SHOP, "services": services}))


CHANGES = {
    "a generated password": Change(
        {"secrets": {"password": {"generate": 2}}},
        {"Generated password": "update", "Secret password": REBUILT, "Service shop_db": "update", **HOOK},
    ),
    "a secret in the settings": Change(
        {"secrets": {"token": "another token"}},
        {"Secret token": REBUILT, "Service shop_web": "update", **HOOK},
    ),
    "a generated registry password": Change(
        {"secrets": {"login": {"generate": 2}}},
        {"Generated login": "update", "Service shop_private": "update", **HOOK},
    ),
    "an external secret": Change(
        {"stacks": {"shop": {"env": {"KEY": "key_1"}}}},
        {"External shop": "create", "Secret key_2": "delete", "Service shop_web": "update", **HOOK},
        manual_change=on_manager("printf key | docker secret create key_1 -"),
    ),
    "a config and a variable": Change(
        {"stacks": {"shop": {"env": {"TZ": "CET"}}}},
        {"Config shop_motd": REBUILT, "Service shop_web": "update", **HOOK},
        manual_change=lambda swarm: (swarm.project / "motd").write_text("closed"),
    ),
    "an overlay network": Change(
        {"overlays": {"back": {"attachable": True}}},
        {"Network back": REBUILT, "Service shop_db": REBUILT, **HOOK},
    ),
    "services scaled and removed by hand": Change(
        steps={"Service shop_db": "update", "Service shop_web": "create", **HOOK},
        manual_change=on_manager("docker service scale --detach shop_db=0 && docker service rm shop_web"),
    ),
    "a label and name servers, which run no hook": Change(
        {"nodes": {NODE: {"labels": {"rack": "1"}}}, "os": {"dns": {"servers": ["192.168.4.5"]}}},
        {f"Member {NODE}": "update", f"HostState {NODE}": "update"},
    ),
    "a service less, and a label": Change(
        {"nodes": {NODE: {"labels": {"rack": "2"}}}},
        {"Service shop_private": "delete", f"Member {NODE}": "update", **HOOK},
        manual_change=without_private,
    ),
    "a port in the firewall, and another hook": Change(
        {"os": {"firewall": {"allow": [{"ports": [443]}]}}, "cluster": {"hooks": {"afterUp": "echo done"}}},
        {f"Firewall {NODE}": "update", **HOOK},
    ),
    "a data disk for the only manager": Change(
        {"nodes": {NODE: {"data": 5}}},
        {
            **SAVED,
            f"VmLegacy {NODE}-data": "create",
            **{f"{kind} {NODE}": "update" for kind in ("Claim", "VmLegacy", "HostState", "RestoredState")},
        },
    ),
    "a rebuild of the only manager": Change(
        {"nodes": {NODE: {"generation": 2}}},
        {
            **SAVED,
            f"FirstBoot {NODE}": "update",
            f"AfterUp {NODE}:cluster": REBUILT,
            **{
                f"{kind} {NODE}": REBUILT
                for kind in ("FileLegacy", "VmLegacy", "HostState", "Firewall", "RestoredState", "Member")
            },
        },
    ),
    "autolock, a root CA and join tokens": Change(
        {"cluster": {"autolock": True, "rotate": {"ca": 2, "manager": 2, "worker": 2}}},
        {
            "Autolock managers": "update",
            "CaRotation ca": "update",
            **every("TokenRotation", ["manager-token", "worker-token"]),
        },
    ),
    "nothing": Change(),
}


@pytest.fixture(scope="module")
def declared():
    return {
        "proxmox": {"protect": True},
        "os": {"firewall": {}},
        "cluster": {"hooks": {"afterUp": "true"}},
        "overlays": {"back": {}},
        "secrets": {"password": {"generate": 1}, "login": {"generate": 1}, "token": "a token", "key_2": "a key"},
        "registries": {REGISTRY: {"username": "shop", "password": "login"}},
        "stacks": {"shop": {"file": "shop.json", "env": {"TZ": "UTC", "KEY": "key_2"}}},
    }


@pytest.fixture(scope="module")
def swarm(clusters, declared):
    project = clusters.project([NODE])
    (project.project / "shop.json").write_text(json.dumps(SHOP))
    (project.project / "motd").write_text("open")
    project.declare(**declared)
    project.make("up")
    return project


@pytest.mark.parametrize("name", CHANGES)
def test_up_takes_the_steps_that_preview_shows(swarm, declared, name, tmp_path):
    assert_preview_equals_up(swarm, declared, CHANGES[name], tmp_path)
