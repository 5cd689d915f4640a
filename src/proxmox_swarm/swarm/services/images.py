"""A service's image: its tag is resolved once, so that every node runs the same image even if the tag is moved later."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import OperationError

#: What nodes that can run a 32-bit ARM image call their architecture.
_ARM = ("armv6l", "armv7l", "aarch64")


def image_of(spec: Json) -> str:
    """The image of a service's spec; "" where it runs something else than containers."""
    return str((spec["TaskTemplate"].get("ContainerSpec") or {}).get("Image") or "")


def is_same_tag(declared: str, live: str) -> bool:
    """Whether a live image has the declared tag, whichever digest that stood for. One declared by digest has no tag."""
    return bool(declared) and "@" not in declared and live.partition("@")[0] == _tagged(declared)


def has_image(live: Json, spec: Json) -> bool:
    """Whether the live spec has the declared image, with a digest."""
    return "@" in image_of(live) and image_of(live).partition("@")[0] == _tagged(image_of(spec))


def resolve(engine: EngineApi, image: str, auth: str) -> tuple[str, list[Json]]:
    """The image with the digest that its tag has in the registry now, and its platforms. Raises OperationError.

    A manager asks the registry, as for ``docker service create``.
    """
    found = engine.distribution(image, auth=auth)
    pinned = image if "@" in image else f"{_tagged(image)}@{found['Descriptor']['digest']}"
    return pinned, _platforms(found.get("Platforms") or ())


def pin(engine: EngineApi, spec: Json, auth: str) -> str:
    """Add the digest and the platforms that the registry has for the image. Returns why the registry did not say.

    Without an answer the tag stays: nodes may have the image, or reach the registry another way.
    """
    template, image = spec["TaskTemplate"], image_of(spec)
    if not image:
        return ""
    try:
        template["ContainerSpec"]["Image"], platforms = resolve(engine, image, auth)
    except OperationError as error:
        if "@" in image:
            return ""
        template["ContainerSpec"]["Image"] = _tagged(image)  # as the Docker CLI writes it on every update
        return error.cause.partition("\n")[0] or error.action
    if platforms:
        template.setdefault("Placement", {}).setdefault("Platforms", platforms)
    return ""


def keep(spec: Json, live: Json) -> None:
    """Take digest and platforms over from the live spec."""
    template, running = spec["TaskTemplate"], live["TaskTemplate"]
    template["ContainerSpec"]["Image"] = running["ContainerSpec"]["Image"]
    if platforms := (running.get("Placement") or {}).get("Platforms"):
        template.setdefault("Placement", {}).setdefault("Platforms", platforms)


def _tagged(image: str) -> str:
    return image if ":" in image.rpartition("/")[2] else f"{image}:latest"


def _platforms(found: Sequence[Json]) -> list[Json]:
    """Images say arm where nodes say armv7l: the scheduler would find no node for it (swarmkit#2294).

    The Docker CLI then allows any architecture, which is wrong for an image that x86-64 nodes cannot run.
    """
    arm = ("",) if any(one.get("architecture") == "amd64" for one in found) else _ARM
    return [
        {"Architecture": architecture, "OS": one.get("os") or ""}
        for one in found
        for architecture in (arm if one.get("architecture") == "arm" else (one.get("architecture") or "",))
    ]
