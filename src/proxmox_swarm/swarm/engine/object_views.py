"""The views of networks, secrets, configs, volumes, containers and image manifests."""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.swarm.engine.view import SwarmObject, View


class _DriverObject(View):
    """The fields that networks and volumes share."""

    @property
    def name(self) -> str:
        """The object's name."""
        return self._text("Name")

    @property
    def labels(self) -> Mapping[str, str]:
        """The object's labels."""
        return self._object("Labels")

    @property
    def options(self) -> Mapping[str, str]:
        """The driver's options."""
        return self._object("Options")


class Network(_DriverObject):
    """A network (``GET /networks``), or the body of the request that creates one."""

    @property
    def id(self) -> str:
        """The network's ID."""
        return self._text("Id")

    @property
    def driver(self) -> str:
        """The driver's name. It is "" for a network that the swarm could not allocate."""
        return self._text("Driver")

    @property
    def is_swarm_scoped(self) -> bool:
        """Whether the network belongs to the swarm. A manager also lists its own local networks."""
        return self._text("Scope") == "swarm"

    @property
    def is_ingress(self) -> bool:
        """Whether the network carries the routing mesh."""
        return self._flag("Ingress")

    @property
    def is_attachable(self) -> bool:
        """Whether standalone containers can join the network."""
        return self._flag("Attachable")

    @property
    def is_internal(self) -> bool:
        """Whether the network has no route to the outside."""
        return self._flag("Internal")

    @property
    def is_encrypted(self) -> bool:
        """Whether traffic between nodes is encrypted. The option's value is irrelevant."""
        return self.options.get("encrypted") is not None

    @property
    def ipam_driver(self) -> str:
        """The name of the driver that assigns addresses, if any."""
        return self._text("IPAM", "Driver")

    @property
    def subnets(self) -> dict[str, str]:
        """Each subnet with its gateway, or with "" if it names none."""
        return {
            pool["Subnet"]: pool.get("Gateway") or "" for pool in self._list("IPAM", "Config") if pool.get("Subnet")
        }

    def container_name(self, container_id: str) -> str:
        """Return an attached container's name, or "". Only the container's own node knows it."""
        return self._text("Containers", container_id, "Name")


class StoredFile(SwarmObject):
    """A secret or a config in the swarm (``GET /secrets``, ``GET /configs``)."""

    @property
    def name(self) -> str:
        """The name in the swarm, including any version suffix."""
        return self._text("Spec", "Name")

    @property
    def data(self) -> str:
        """A config's content in base64. The engine never returns a secret's content."""
        return self._text("Spec", "Data")

    @property
    def templating(self) -> str:
        """The name of the template driver, or "" if the content is not a template."""
        return self._text("Spec", "Templating", "Name")


class Volume(_DriverObject):
    """A volume on one node (``GET /volumes``)."""

    @property
    def driver(self) -> str:
        """The driver's name."""
        return self._text("Driver") or "local"

    @property
    def is_swarm_scoped(self) -> bool:
        """Whether the driver provides the same volume on every node."""
        return self._text("Scope") == "global"


class ContainerMount(View):
    """A mount of a running container."""

    @property
    def volume(self) -> Volume | None:
        """The mounted volume, if any, with only its name and driver."""
        return Volume(self.raw) if self._flag("Name") else None

    @property
    def is_bind(self) -> bool:
        """Whether the source is a path on the node."""
        return self._text("Type") == "bind"

    @property
    def source(self) -> str:
        """The path on the node, if any."""
        return self._text("Source")

    @property
    def target(self) -> str:
        """The path in the container."""
        return self._text("Destination")

    @property
    def read_only(self) -> bool:
        """Whether the container cannot write to the mount."""
        return self._at("RW") is False


class Container(View):
    """A container on one node (``GET /containers/json``)."""

    @property
    def name(self) -> str:
        """The container's name."""
        return str(self._list("Names")[0]).lstrip("/")

    @property
    def state(self) -> str:
        """The container's state, such as running or paused."""
        return self._text("State")

    @property
    def service(self) -> str:
        """The name of the container's service, or "" for a standalone container."""
        return self._text("Labels", "com.docker.swarm.service.name")

    @property
    def published(self) -> set[str]:
        """The ports that the container occupies on its node, such as ``80/tcp``."""
        return {f"{port['PublicPort']}/{port['Type']}" for port in self._list("Ports") if port.get("PublicPort")}

    @property
    def mounts(self) -> list[ContainerMount]:
        """The container's mounts, including the volumes that its image declares."""
        return [ContainerMount(mount) for mount in self._list("Mounts")]


class ImageManifest(View):
    """A registry's description of an image (``GET /distribution/{image}/json``)."""

    @property
    def digest(self) -> str:
        """The digest that the tag points to."""
        return self._text("Descriptor", "digest")

    @property
    def platforms(self) -> list[tuple[str, str]]:
        """The operating system and the architecture of each variant."""
        return [(one.get("os") or "", one.get("architecture") or "") for one in self._list("Platforms")]
