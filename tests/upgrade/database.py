"""A database without a placement constraint, and the only changes that an upgrade may make to nodes and services."""

from __future__ import annotations

import copy
import shlex

import yaml

from tests.upgrade.compare import differences

SERVICE, VOLUME = "shop_db", "shop_data"
COMPOSE = """
services:
  db:
    image: mariadb:11.8.10
    environment: {MARIADB_ALLOW_EMPTY_ROOT_PASSWORD: "1", MARIADB_DATABASE: shop}
    env_file: shop.env
    container_name: shop-db
    shm_size: 128m
    volumes: ["data:/var/lib/mysql"]
    healthcheck: {test: [CMD, healthcheck.sh, --connect, --innodb_initialized], interval: 10s, start_period: 5m}
    deploy: {endpoint_mode: dnsrr}
volumes:
  data:
"""
#: The volume of each service in the lab that has node-local data.
VOLUMES = {SERVICE: VOLUME, "storage_db": "storage_data", "storage_dump": "storage_dumps"}


def declare(project, other_stacks):
    """Add the database and other Docker stacks to a project's lab settings."""
    (project / "shop.yaml").write_text(COMPOSE)
    (project / "shop.env").write_text('NOTE="quoted" # Docker Compose would remove the quotes and this comment\n')
    file = project / "Pulumi.lab.yaml"
    settings = yaml.safe_load(file.read_text())
    settings["config"]["swarm:stacks"] |= {"shop": {"file": "shop.yaml"}, **other_stacks}
    file.write_text(yaml.safe_dump(settings, sort_keys=False))


def query(sql):
    """Return a script that runs a query inside the database's container."""
    return f"docker exec $(docker ps -qf name={SERVICE}) mariadb shop -Ne {shlex.quote(sql)}"


def wrong_specs(before, after, homes):
    """Return how the specs differ from the old ones plus names and homes. `homes` has the node of each service."""
    expected = copy.deepcopy(before)
    for node, spec in expected["node"].items():
        spec["Labels"]["proxmox-swarm.node"] = node
    for service, node in homes.items():
        label = f"proxmox-swarm.data.{VOLUMES[service]}"
        expected["node"][node]["Labels"][label] = "home"
        placement = expected["service"][service]["TaskTemplate"].setdefault("Placement", {})
        pinned = [] if service == SERVICE else [f"node.labels.proxmox-swarm.node == {node}"]  # formerly by host name
        placement["Constraints"] = [*pinned, f"node.labels.{label}==home"]
    return list(differences(expected, after))
