"""External networks, secrets and configs, created manually or by another stack in the same settings."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from tests.lab.project import ADDRESS, Project

NODES = ["docker-app-1"]
MANAGER = ADDRESS[NODES[0]]

SLEEPER = {"image": "sleeper", "stop_grace_period": "1s", "deploy": {"endpoint_mode": "dnsrr"}}
EXTERNAL = {"external": True}
API = {
    "services": {
        "api": {
            **SLEEPER,
            "networks": ["shared"],
            "secrets": ["api_key"],
            "configs": [{"source": "motd", "target": "/etc/motd"}],
        }
    },
    "networks": {"shared": EXTERNAL},
    "secrets": {"api_key": EXTERNAL},
    "configs": {"motd": EXTERNAL},
}
SHOP = {
    "services": {"web": {**SLEEPER, "networks": ["default", "front"], "volumes": ["data:/data"]}},
    "networks": {"front": {"name": "front"}},
    "volumes": {"data": {}},
}
ADMIN = {
    "services": {"tool": {**SLEEPER, "networks": ["shop_default"]}},
    "networks": {"shop_default": EXTERNAL},
}
CREATE_MANUALLY = """
docker network create --driver overlay --attachable shared
printf 'a key' | docker secret create api_key -
printf 'a text' | docker config create motd -
"""


@pytest.fixture(scope="module")
def stacks(swarm: Project) -> Project:
    swarm.add_image()
    for name, content in (("api", API), ("shop", SHOP), ("admin", ADMIN)):
        (swarm.project / f"{name}.json").write_text(json.dumps(content))
    return swarm


def declare(swarm: Project, **stacks: dict[str, Any]) -> None:
    swarm.declare(stacks=stacks)


def listed(swarm: Project, kind: str) -> set[str]:
    return set(swarm.ssh(MANAGER, f"docker {kind} ls --format '{{{{.Name}}}}'").split())


def read_in_container(swarm: Project, service: str, path: str) -> str:
    """Read a file in a service's container."""
    process = f"$(docker inspect -f '{{{{.State.Pid}}}}' $(docker ps -qf name={service}))"
    return swarm.ssh(MANAGER, f"cat /proc/{process}/root{path}")


def test_missing_external_objects_are_reported_before_any_change_and_used_once_created(stacks: Project) -> None:
    declare(stacks, api={"file": "api.json"})
    output = stacks.refused()
    assert re.search("network shared .*api_api.*secret api_key", output)
    assert "`docker network create --driver overlay --attachable shared`" in output
    assert listed(stacks, "service") == set()
    stacks.ssh(MANAGER, CREATE_MANUALLY)
    stacks.up()
    assert (
        read_in_container(stacks, "api_api", "/run/secrets/api_key"),
        read_in_container(stacks, "api_api", "/etc/motd"),
    ) == (
        "a key",
        "a text",
    )


def test_two_stacks_share_a_file_and_a_third_uses_the_network_of_the_first(stacks: Project) -> None:
    """One run deploys all three, although the first stack waits for the third."""
    copies = {"shop": {"file": "shop.json", "after": ["admin"]}, "preview": {"file": "shop.json"}}
    declare(stacks, api={"file": "api.json"}, admin={"file": "admin.json"}, **copies)
    stacks.up()
    assert listed(stacks, "service") == {"api_api", "admin_tool", "shop_web", "preview_web"}
    assert {"shop_data", "preview_data"} <= listed(stacks, "volume")
    assert {"shop_default", "preview_default", "front"} <= listed(stacks, "network")
    assert stacks.steps("--refresh") == {}


def test_removing_stacks_keeps_external_objects_and_networks_in_use(stacks: Project) -> None:
    declare(stacks, admin={"file": "admin.json"})
    stacks.up()
    assert listed(stacks, "service") == {"admin_tool"}
    networks = listed(stacks, "network")
    assert {"shop_default", "shared"} <= networks
    assert not {"preview_default", "front"} & networks
    assert (listed(stacks, "secret"), listed(stacks, "config")) == ({"api_key"}, {"motd"})
