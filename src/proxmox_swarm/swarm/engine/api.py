"""The Docker Engine API as a protocol. It has no heavy imports, because the Pulumi program loads it on every run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.object_views import Container, ImageManifest, Network, StoredFile, Volume
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.engine.view import Json

__all__ = ["EngineApi", "Json"]


class EngineApi(Protocol):
    """The Engine API calls in use. Each raises EngineError on an HTTP error, HostError if the node is unreachable.

    A request for a missing object has status 404. A ``kind`` is services, networks, secrets, configs or volumes.
    """

    @property
    def where(self) -> str:
        """The node's name and address, for messages."""

    def info(self) -> LocalSwarm:
        """Return the engine's system information (``GET /info``)."""

    def swarm_inspect(self) -> SwarmInfo:
        """Return the swarm object (``GET /swarm``). Works on managers only."""

    def swarm_init(self, body: Json) -> str:
        """Initialize a swarm and return the node id (``POST /swarm/init``). Not atomic: check /info after an error."""

    def swarm_join(self, body: Json) -> None:
        """Join a swarm (``POST /swarm/join``). The engine uses only the first entry of RemoteAddrs."""

    def swarm_leave(self, *, force: bool = False) -> None:
        """Leave the swarm (``POST /swarm/leave``)."""

    def swarm_update(self, version: int, spec: Json, **rotate: bool) -> None:
        """Replace the swarm's spec (``POST /swarm/update``). The engine resets omitted fields."""

    def swarm_unlock_key(self) -> str:
        """Return the unlock key, or "" if autolock is off (``GET /swarm/unlockkey``). Works on managers only."""

    def swarm_unlock(self, key: str) -> None:
        """Unlock a manager (``POST /swarm/unlock``).

        The engine responds once the manager is ready, which requires a quorum. A timeout does not mean a wrong key.
        """

    def nodes(self) -> list[Node]:
        """Return all nodes (``GET /nodes``)."""

    def node(self, node_id: str) -> Node:
        """Return one node (``GET /nodes/{id}``)."""

    def node_update(self, node_id: str, version: int, spec: Json) -> None:
        """Replace a node's spec (``POST /nodes/{id}/update``)."""

    def node_remove(self, node_id: str, *, force: bool = False) -> None:
        """Remove a node from the swarm (``DELETE /nodes/{id}``)."""

    def tasks(self, filters: Mapping[str, list[str]]) -> list[Task]:
        """Return the tasks that match the filters, or all tasks if there are no filters (``GET /tasks``).

        The status is 404 if any ``service`` or ``node`` in the filters does not exist (moby daemon/cluster/tasks.go).
        """

    def services(self, filters: Mapping[str, list[str]] | None = None) -> list[Service]:
        """Return the services that match the filters, or all services (``GET /services``).

        ``id`` and ``name`` match prefixes, and an empty list matches everything (swarmkit controlapi, ListServices).
        """

    def service(self, service_id: str) -> Service:
        """Return one service (``GET /services/{id or name}``)."""

    def service_update(self, service_id: str, version: int, spec: Json, *, auth: str = "") -> None:
        """Replace a service's spec (``POST /services/{id}/update``). Without ``auth``, its registry login is kept."""

    def service_rollback(self, service_id: str, version: int, spec: Json) -> None:
        """Roll a service back to its previous spec (``POST /services/{id}/update?rollback=previous``).

        ``spec`` is the current spec. The engine validates it and then ignores it.
        """

    def has_image(self, image: str) -> bool:
        """Return whether the image exists on this node (``GET /images/{image}/json``)."""

    def image_platform(self, image: str) -> tuple[str, str]:
        """Return the operating system and architecture of an image on this node (``GET /images/{image}/json``)."""

    def image_tags(self, pattern: str) -> list[str]:
        """Return the names of this node's images whose repository matches a pattern (``GET /images/json``)."""

    def task_logs(self, task_id: str, *, lines: int) -> str:
        """Return the last lines of a task's output (``GET /tasks/{id}/logs``)."""

    def distribution(self, image: str, *, auth: str = "") -> ImageManifest:
        """Return an image's digest and platforms from its registry (``GET /distribution/{image}/json``)."""

    def networks(self) -> list[Network]:
        """Return the swarm's networks and this node's local networks (``GET /networks``)."""

    def network(self, name: str) -> Network:
        """Return one network (``GET /networks/{id or name}``)."""

    def stored_files(self, kind: str, prefix: str = "") -> list[StoredFile]:
        """Return the secrets or configs whose name starts with ``prefix`` (``GET /{kind}``)."""

    def stored_file(self, kind: str, name: str) -> StoredFile:
        """Return one of the secrets or configs (``GET /{kind}/{id or name}``)."""

    def volumes(self) -> list[Volume]:
        """Return this node's volumes (``GET /volumes``)."""

    def volume(self, name: str) -> Volume:
        """Return one of this node's volumes (``GET /volumes/{name}``)."""

    def running_containers(self) -> list[Container]:
        """Return this node's running containers (``GET /containers/json``)."""

    def volume_sizes(self) -> dict[str, int]:
        """Return the size in bytes of each volume that the node can measure (``GET /system/df``).

        The call is slow for volumes with many files.
        """

    def make(self, kind: str, body: Json, *, auth: str = "") -> str:
        """Create an object (``POST /{kind}/create``) and return its id, or a volume's name."""

    def remove(self, kind: str, name: str) -> None:
        """Remove one object (``DELETE /{kind}/{id or name}``)."""
