"""The variables of each shipped stack, and the texts by which a copy of its Compose file is recognized."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from proxmox_swarm.compose.shipped import kinds
from proxmox_swarm.compose.shipped.kinds import Kind
from proxmox_swarm.settings.errors import is_placeholder


@dataclass(frozen=True)
class Needed:
    """A variable that is required, and is of this kind, while the variable ``by`` matches the pattern ``when``."""

    name: str
    kind: Kind
    by: str
    when: str


@dataclass(frozen=True)
class Shipped:
    """A shipped stack. Every release of its Compose file has all ``marks``, so a copy may have any name, and edits."""

    marks: tuple[str, ...]
    variables: Mapping[str, Kind]
    #: The stricter kinds that some variables have because of another variable.
    needed: tuple[Needed, ...] = ()

    def _need(self, name: str, values: Mapping[str, str]) -> Needed | None:
        """Return the reason why a variable is required, or None if the other values do not require it."""
        applying = (one for one in self.needed if one.name == name and re.fullmatch(one.when, values.get(one.by, "")))
        return next(applying, None)

    def kind(self, name: str, values: Mapping[str, str]) -> Kind:
        """Return a variable's kind. A variable that the user has added to a copy takes any text."""
        needed = self._need(name, values)
        return needed.kind if needed else self.variables.get(name, kinds.TEXT)

    def objection(self, name: str, values: Mapping[str, str]) -> str:
        """Return why a variable is invalid, or "". An empty value selects the default, and a preview may lack a value."""
        if not (value := values.get(name, "")):
            needed = self._need(name, values)
            return f"missing, although the value of {needed.by} needs it" if needed else ""
        return "" if is_placeholder(value) else self.kind(name, values).objection(value)


_THREE_NODES = {
    **dict.fromkeys(("NODE_1", "NODE_2", "NODE_3"), kinds.NODE),
    **dict.fromkeys(("ADDRESS_1", "ADDRESS_2", "ADDRESS_3"), kinds.ADDRESS),
    "DATA_PATH": kinds.PATH,
}

STACKS = {
    "backup": Shipped(
        ("RESTIC_REPOSITORY", "${BACKUP_REPOSITORY", "/usr/local/bin/backup.sh", "backup_password"),
        {
            "BACKUP_REPOSITORY": kinds.REPOSITORY,
            "BACKUP_AT": kinds.TIME,
            "BACKUP_KEEP": kinds.RETENTION,
            "BACKUP_VOLUMES": kinds.ENTRIES,
            "BACKUP_EXCLUDE": kinds.ENTRIES,
            "BACKUP_CPUS": kinds.CPUS,
            "BACKUP_MEMORY": kinds.MEMORY,
            "BACKUP_SFTP_HOST_KEY": kinds.TEXT,
            "BACKUP_MOUNT_TYPE": kinds.FILE_SYSTEM,
            "BACKUP_MOUNT_DEVICE": kinds.TEXT,
            "BACKUP_MOUNT_OPTIONS": kinds.TEXT,
            "RESTORE": kinds.SWITCH,
            "RESTORE_NODE": kinds.NODE,
            "RESTORE_VOLUME": kinds.TEXT,
            "RESTORE_SNAPSHOT": kinds.SNAPSHOT,
        },
        (
            Needed("BACKUP_SFTP_HOST_KEY", kinds.SERVER_KEY, "BACKUP_REPOSITORY", "sftp:.*"),
            Needed("BACKUP_MOUNT_DEVICE", kinds.NFS_EXPORT, "BACKUP_MOUNT_TYPE", "nfs4?"),
            Needed("BACKUP_MOUNT_OPTIONS", kinds.NFS_OPTIONS, "BACKUP_MOUNT_TYPE", "nfs"),
            Needed("BACKUP_MOUNT_OPTIONS", kinds.NFS4_OPTIONS, "BACKUP_MOUNT_TYPE", "nfs4"),
            Needed("RESTORE_VOLUME", kinds.VOLUME, "RESTORE", "1"),
        ),
    ),
    "core": Shipped(("php-fpm", "lemp-overlay", "${PHP_REPLICAS"), {"PHP_REPLICAS": kinds.REPLICAS}),
    "edge": Shipped(("nginx", "lemp-overlay", "${HTTP_PORT"), {"HTTP_PORT": kinds.PUBLISHED_PORT}),
    "mirror": Shipped(
        ("REGISTRY_PROXY_REMOTEURL", "docker_hub_token"),
        {"MIRROR_OF": kinds.URL, "MIRROR_USER": kinds.ACCOUNT, "MIRROR_PORT": kinds.PUBLISHED_PORT},
    ),
    "monitoring": Shipped(
        ("alert_receiver", "swarm_exporter.py"),
        {
            "MONITORING_NODE": kinds.NODE,
            "PROMETHEUS_KEEP": kinds.PROMETHEUS_AGE,
            "PROMETHEUS_SIZE": kinds.PROMETHEUS_SIZE,
            "PROMETHEUS_PORT": kinds.PUBLISHED_PORT,
            "ENGINE_PORT": kinds.PORT,
            "GRAFANA_PORT": kinds.PUBLISHED_PORT,
            "GRAFANA_REPLICAS": kinds.REPLICAS,
            "GRAFANA_HOST": kinds.ROUTED_HOST,
        },
    ),
    "portainer": Shipped(
        ("portainer_admin_password", "portainer_agent_network"), {"PORTAINER_PORT": kinds.PUBLISHED_PORT}
    ),
    "postgres": Shipped(
        ("patroni", "postgres_replication_password", "${ADDRESS_1"), {**_THREE_NODES, "DUMP_AT": kinds.DATE_TIME}
    ),
    "seaweedfs": Shipped(("seaweedfs_s3_key", "${ADDRESS_1"), _THREE_NODES),
    "storage": Shipped(("lemp_db_root_password", "daily.sh"), {"DB_NODE": kinds.NODE, "DUMP_AT": kinds.DATE_TIME}),
    "swarmpit": Shipped(("swarmpit/swarmpit", "${SWARMPIT_PORT"), {"SWARMPIT_PORT": kinds.PUBLISHED_PORT}),
    "traefik": Shipped(
        ("dns_credentials", "issuer.yaml"),
        {
            "DOMAINS": kinds.DOMAINS,
            "DNS_PROVIDER": kinds.DNS_PROVIDER,
            "DNS_RESOLVERS": kinds.RESOLVERS,
            "DNS_UNCHECKED": kinds.BOOLEAN,
            "DNS_DELAY": kinds.DELAY,
            "ACME_EMAIL": kinds.EMAIL,
            "ACME_KEY_TYPE": kinds.KEY_TYPE,
            "ACME_SERVER": kinds.URL,
            "TRAEFIK_NODES": kinds.CONSTRAINT,
        },
    ),
}


def copied_in(text: str) -> dict[str, Shipped]:
    """Return the shipped stacks that the text of Compose files is a copy of, by name."""
    return {name: stack for name, stack in STACKS.items() if all(mark in text for mark in stack.marks)}
