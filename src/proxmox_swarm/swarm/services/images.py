"""Pin a service's image to a digest, so that every node runs the same image even if the tag is moved later."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The architectures reported by nodes that can run a 32-bit ARM image.
_ARM = ("armv6l", "armv7l", "aarch64")
#: The start of a built image's name. Nothing can listen on port 0, so a pull fails at once and needs no DNS.
BUILT = "localhost:0/"


@dataclass(frozen=True)
class ResolvedImage:
    """The image that a tag stands for, and its platforms in the format of a service's placement."""

    image: str
    platforms: Sequence[Json]

    @staticmethod
    def of(live: ServiceSpec) -> ResolvedImage:
        """Return the image that a live service has."""
        return ResolvedImage(live.image, [platform.raw for platform in live.template.platforms])

    def applied_to(self, declared: ServiceSpec) -> ServiceSpec:
        """Return a declared spec with this image. Declared platforms take precedence."""
        return declared.with_image(self.image, () if declared.template.declares_platforms else self.platforms)


def is_built(image: object) -> bool:
    """Return whether an image is built in the swarm, rather than pulled."""
    return isinstance(image, str) and image.startswith(BUILT)


def is_same_tag(declared: str, live: str) -> bool:
    """Return whether a live image has the declared tag, with any digest. False if the declared image has a digest."""
    return bool(declared) and "@" not in declared and live.partition("@")[0] == _tagged(declared)


def has_image(live: ServiceSpec, spec: ServiceSpec) -> bool:
    """Return whether the live spec has the declared image, pinned to a digest."""
    return "@" in live.image and live.image.partition("@")[0] == _tagged(spec.image)


def resolve(engine: EngineApi, image: str, auth: str) -> ResolvedImage:
    """Return the image pinned to its tag's current digest, and the image's platforms. Raises OperationError.

    A manager queries the registry, as it does for ``docker service create``.
    """
    if is_built(image):
        return ResolvedImage(image, _platforms([engine.image_platform(image)]))
    found = engine.distribution(image, auth=auth)
    pinned = image if "@" in image else f"{_tagged(image)}@{found.digest}"
    return ResolvedImage(pinned, _platforms(found.platforms))


def pin(engine: EngineApi, spec: ServiceSpec, auth: str) -> tuple[ServiceSpec, str]:
    """Return the spec with the image's digest and platforms from the registry, and the registry's error or "".

    If the lookup fails, the spec keeps the tag: the nodes may already have the image, or reach the registry another way.
    """
    if not spec.image:
        return spec, ""
    try:
        return resolve(engine, spec.image, auth).applied_to(spec), ""
    except OperationError as error:
        if "@" in spec.image:
            return spec, ""
        tagged = spec.with_image(_tagged(spec.image))  # as the Docker CLI writes it on every update
        return tagged, error.cause.partition("\n")[0] or error.action


def _tagged(image: str) -> str:
    return image if ":" in image.rpartition("/")[2] else f"{image}:latest"


def _platforms(found: Sequence[tuple[str, str]]) -> list[Json]:
    """Convert an image's platforms to the placement platforms of a service.

    Images report ``arm`` where nodes report ``armv7l``, so the scheduler would find no node (swarmkit#2294). The Docker CLI
    allows any architecture in that case, which is wrong for an image that x86-64 nodes cannot run.
    """
    arm = ("",) if any(built_for == "amd64" for _, built_for in found) else _ARM
    return [
        {"Architecture": architecture, "OS": system}
        for system, built_for in found
        for architecture in (arm if built_for == "arm" else (built_for,))
    ]
