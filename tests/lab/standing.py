"""Modules that share a standing lab: each finds the nodes of the one before it, and an empty swarm.

None of them knows of it. Its first `make up` brings what it finds to its own stack file, as it does with a new lab; so each
also runs alone.
"""

from __future__ import annotations

from pathlib import PurePath

import pytest
from xdist.scheduler import LoadFileScheduling

from tests.lab.support import Site, assert_whole, until

#: In this order. All but the last of a row leave their nodes healthy, and nothing that cannot be declared away.
SHARING = (
    ("test_concurrent_changes", "test_promotion_demotion"),
    ("test_status", "test_rolling_update"),
    ("test_preview_equals_up", "test_proxmox_host_offline"),
    ("test_stack_deployment", "test_robots"),
    ("test_virtual_ip", "test_token_and_ca_rotation"),
    ("test_node_unreachable", "test_system_update"),
    ("test_disaster_recovery", "test_autolock"),
    (
        "test_stack_import",
        "test_external_objects",
        "test_volume_move",
        "test_service_convergence",
        "test_networks_secrets_configs_volumes",
        "test_example_app",
        "test_firewall",
    ),
)
#: How to list, and how to remove, what tests leave: in the swarm, and on each node.
IN_THE_SWARM = {
    "service ls -q": "service rm",
    "secret ls -q": "secret rm",
    "config ls -q": "config rm",
    "network ls -f scope=swarm --format '{{.Name}}' | grep -vx ingress": "network rm",
}
ON_A_NODE = {"ps -aq": "rm -f", "volume ls -q": "volume rm"}


def row_of(module: str) -> tuple[str, ...]:
    """The modules that have one lab with this one, itself among them."""
    return next((row for row in SHARING if module in row), (module,))


class Scheduling(LoadFileScheduling):
    """A row goes to one process. `--dist loadgroup` would do, but pytest-xdist 3.8 finds no groups with pytest 9.2."""

    def _split_scope(self, nodeid: str) -> str:
        file = super()._split_scope(nodeid)
        return row_of(PurePath(file).stem)[0] if file.startswith("tests/lab/") else file


def is_wanted_after(module: str, items: list[pytest.Item]) -> bool:
    """Whether a later module of this run takes the lab over. Not after long tests, which end in ruins."""
    chosen = [item for item in items if item.path.stem in row_of(module)]
    last = [item for item in chosen if item.path.stem == module][-1]
    return last is not chosen[-1] and not last.get_closest_marker("long")


def restore(site: Site) -> None:
    """Empty the swarm, until the engines say that it is as after a first `up`."""
    nodes = site.outputs()["nodes"]
    managers = [node["address"] for node in nodes if node["role"] == "manager"]
    site.ssh(managers[0], "docker node ls -q | xargs -n 1 docker node update --availability active")
    assert_whole(site, [node["name"] for node in nodes], len(managers), managers[0])
    site.ssh(managers[0], "docker swarm update --task-history-limit 5")
    _empty(site, managers[0], IN_THE_SWARM)
    for node in nodes:
        _empty(site, node["address"], ON_A_NODE)


def _empty(site: Site, address: str, kinds: dict[str, str]) -> None:
    # Silent only where all lists are empty: an error is output too.
    script = "; ".join(f"docker {listed} | xargs -r docker {removed}" for listed, removed in kinds.items())
    until(lambda: not site.ssh(address, f"exec 2>&1; {script}; true"), 90, f"nothing left on {address}")
