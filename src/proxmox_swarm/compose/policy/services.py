"""The policy rules for services, which are checked against the specs that the engine would receive."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from os.path import normpath
from pathlib import PurePosixPath

from proxmox_swarm.common.plural import form
from proxmox_swarm.settings.errors import listed, named
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The capabilities that a container has by default (moby daemon/pkg/oci/caps/defaults.go).
_CAPABILITIES = {
    *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW"),
    *("SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
}
_SOCKET = PurePosixPath("/run/docker.sock")
#: On the nodes, /var/run is a symbolic link to /run.
_OLD_RUN = re.compile(r"^/var/run(?=/|$)")
#: The HTTP and HTTPS ports of a reverse proxy.
PROXY_PORTS = frozenset({80, 443})


def _image(spec: ServiceSpec) -> Iterator[str]:
    image = spec.image
    tag = image.rpartition("/")[2].partition(":")[2]
    if image and "@" not in image and tag in ("", "latest"):
        yield (
            f"image {named(image)} has no version, so what runs depends on when it was pulled. Use a version "
            "tag or a digest"
        )


def _capabilities(spec: ServiceSpec) -> Iterator[str]:
    added = {name.upper().removeprefix("CAP_") for name in spec.template.added_capabilities}
    if extra := sorted(added - _CAPABILITIES):
        yield (
            f"cap_add grants {listed(extra)}, with which a container can take over its node. "
            f"Remove {form(extra, 'this capability', 'these capabilities')}"
        )


def _host_network(spec: ServiceSpec) -> Iterator[str]:
    if "host" in spec.networks:
        yield (
            "the service uses host networking, so it can reach everything that listens on its node, and other services "
            "cannot find it by name. Attach it to an overlay network instead"
        )


def _socket(spec: ServiceSpec) -> Iterator[str]:
    for entry in mounts.entries(spec.template):
        source = entry.source if entry.type == "bind" else entry.options.get("device")
        if source and _SOCKET.is_relative_to(_OLD_RUN.sub("/run", normpath(source))):
            yield (
                f"volumes: {named(source)} exposes the Docker socket, which grants root on the node, and on a manager "
                "control of the whole swarm. Remove the mount, or use a read-only socket proxy"
            )


def _limit(spec: ServiceSpec) -> Iterator[str]:
    if not spec.template.limits.memory_bytes:
        yield (
            "the service has no memory limit, so a leak can starve everything else on its node. "
            "Add deploy: {resources: {limits: {memory: 512M}}}"
        )


#: For each rule, the service key in the Compose file that it concerns, and its check.
_RULES: Mapping[str, tuple[str, Callable[[ServiceSpec], Iterator[str]]]] = {
    "imagesPinned": ("image", _image),
    "privileged": ("cap_add", _capabilities),
    "hostNetwork": ("networks", _host_network),
    "dockerSocket": ("volumes", _socket),
    "limits": ("deploy", _limit),
}


def breaches(spec: ServiceSpec, proxy_ports: Collection[int]) -> Iterator[tuple[str, str, str]]:
    """Yield a service's violations as rule, Compose key and message. Only ``proxy_ports`` may be published."""
    for rule, (key, found) in _RULES.items():
        yield from ((rule, key, text) for text in found(spec))
    ports = [port.published for port in spec.ports]
    if exposed := [str(port or "(random)") for port in ports if port not in proxy_ports]:
        yield (
            "publishedPorts",
            "ports",
            f"{form(exposed, 'port')} {', '.join(exposed)} {form(exposed, 'is', 'are')} published to the nodes' whole "
            "network, bypassing the proxy's authentication and certificates. Put the service behind the proxy on ports "
            f"{', '.join(map(str, sorted(proxy_ports)))}",
        )
