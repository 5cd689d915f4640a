"""The rules about services, on the specs that the engine would get."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from os.path import normpath
from pathlib import PurePosixPath

from proxmox_swarm.compose.capacity.demand import per_task
from proxmox_swarm.settings.errors import listed, named
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.services.images import image_of

#: What a container has without asking (moby daemon/pkg/oci/caps/defaults.go).
_CAPABILITIES = {
    *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW"),
    *("SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
}
_SOCKET = PurePosixPath("/run/docker.sock")
#: On a node this is a link to /run.
_OLD_RUN = re.compile(r"^/var/run(?=/|$)")
#: Where a proxy listens, for HTTP and HTTPS.
WAY_IN = frozenset({80, 443})


def _image(spec: Json) -> Iterator[str]:
    image = image_of(spec)
    tag = image.rpartition("/")[2].partition(":")[2]
    if image and "@" not in image and tag in ("", "latest"):
        yield (
            f"image {named(image)} has no version: what runs would depend on the day it was pulled. Write a tag with a "
            "version, or a digest"
        )


def _capabilities(spec: Json) -> Iterator[str]:
    added = {name.upper().removeprefix("CAP_") for name in _container(spec).get("CapabilityAdd") or ()}
    if beyond := sorted(added - _CAPABILITIES):
        yield f"cap_add has {listed(beyond)}: with such rights a container can take over its node. Take them out"


def _host_network(spec: Json) -> Iterator[str]:
    if any(network.get("Target") == "host" for network in spec["TaskTemplate"].get("Networks") or ()):
        yield (
            "it is on its node's own network, where it reaches whatever listens on the node, and no other service finds "
            "it by name. Give it an overlay network"
        )


def _socket(spec: Json) -> Iterator[str]:
    for mount in _container(spec).get("Mounts") or ():
        driver = (mount.get("VolumeOptions") or {}).get("DriverConfig") or {}
        source = mount.get("Source") if mount.get("Type") == "bind" else (driver.get("Options") or {}).get("device")
        if source and _SOCKET.is_relative_to(_OLD_RUN.sub("/run", normpath(source))):
            yield (
                f"volumes: {named(source)} gives it Docker's socket: whoever has that is root on the node, and on a "
                "manager owns the swarm. Take it out, or go through a proxy that lets reading through alone"
            )


def _limit(spec: Json) -> Iterator[str]:
    if not per_task(spec, "Limits").get("MemoryBytes"):
        yield (
            "it has no memory limit: a leak takes the memory of all else on its node. Write deploy: {resources: {limits: "
            "{memory: 512M}}}"
        )


#: The key of a service in a Compose file that each rule is about.
_RULES: Mapping[str, tuple[str, Callable[[Json], Iterator[str]]]] = {
    "imagesPinned": ("image", _image),
    "privileged": ("cap_add", _capabilities),
    "hostNetwork": ("networks", _host_network),
    "dockerSocket": ("volumes", _socket),
    "limits": ("deploy", _limit),
}


def breaches(spec: Json, way_in: Collection[int]) -> Iterator[tuple[str, str, str]]:
    """A service's violations, each as rule, Compose key and message. ``way_in`` has the open ports."""
    for rule, (key, found) in _RULES.items():
        yield from ((rule, key, text) for text in found(spec))
    ports = [port.get("PublishedPort") for port in (spec.get("EndpointSpec") or {}).get("Ports") or ()]
    if beside := [str(port or "a random one") for port in ports if port not in way_in]:
        yield (
            "publishedPorts",
            "ports",
            f"port {', '.join(beside)} is published: it is open to the nodes' whole network, past the proxy with its "
            f"logins and certificates. Put the service behind the one on {', '.join(map(str, sorted(way_in)))}",
        )


def _container(spec: Json) -> Json:
    found: Json = spec["TaskTemplate"].get("ContainerSpec") or {}
    return found
