"""Reject a service's new image before any task is stopped, if no node can get that image.

A node can run a task if it already has the image or can pull it (moby daemon/cluster/executor/container/controller.go,
Prepare). ``GET /distribution/…`` queries the node's mirrors and then the registry, as a pull does (moby
daemon/server/router/distribution). An inconclusive check does not reject the image, because a failed update is rolled back.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any, Literal, NamedTuple

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_with_timeout
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.objects.placement import is_schedulable, wrong_architecture
from proxmox_swarm.swarm.services import images
from proxmox_swarm.swarm.services.service_spec import spec_of

#: Seconds to find a manager. Short, because a preview may run where the swarm cannot be reached.
MANAGER_TIMEOUT = 5.0
#: Seconds for all nodes to respond. An engine times out on an unresponsive registry after 15 s.
NODE_TIMEOUT = 45.0

Kind = Literal["missing", "denied", "unreachable"]
_HINTS: dict[Kind, str] = {
    "missing": "Correct the image's name or tag, or push the image first.",
    # Docker Hub responds in the same way for a private repository and for one that does not exist.
    "denied": "The repository does not exist or needs a login: correct its name, or add the login to `registries`.",
    "unreachable": "Check the registry's name, and the nodes' DNS, proxy and mirrors.",
}


class ImageUnavailable(SwarmError):
    """No node that may run a service has its image or can pull it."""

    def __init__(self, service: str, image: str, kind: Kind, answer: str, asked: Sequence[str]) -> None:
        self.image, self.kind, self.nodes = image, kind, tuple(asked)
        super().__init__(
            f"deploying service {service}",
            cause=f"image {image} cannot be pulled and is not on {', '.join(asked) or 'any node'}: {answer}",
            hint=f"The service was not changed. {_HINTS[kind]}",
        )


class WrongArchitecture(SwarmError):
    """A service's new image is not built for any node that may run it."""

    def __init__(self, service: str, image: str, reason: str) -> None:
        super().__init__(
            f"deploying service {service}",
            cause=f"no node can run {image}: {reason}",
            hint="The service was not changed. Use an image for the nodes' architecture, or change the constraints.",
        )


class _Refusal(NamedTuple):
    kind: Kind
    answer: str


def check(swarm: Swarm, fields: Mapping[str, Any], *, auth: str = "", hosts: Sequence[Target] = ()) -> None:
    """Run :func:`require` for a service's declared fields.

    Raises ImageUnavailable, or another OperationError if no manager responds.
    """
    engine = swarm.manager(swarm.deadline(MANAGER_TIMEOUT)).engine
    spec = ServiceSpec(spec_of(fields))
    live = none_if_missing(lambda: engine.service(spec.name))
    require(engine, spec, live, auth=auth, hosts=hosts or swarm.managers, access=swarm.access)


def require(
    engine: EngineApi, spec: ServiceSpec, live: Service | None, *, auth: str, hosts: Sequence[Target], access: Access
) -> None:
    """Raise ImageUnavailable if the spec's image differs from the ``live`` service's, and no node can get it."""
    image, current = spec.image, live.spec.image if live else ""
    if not image or images.is_built(image) or image == current or images.is_same_tag(image, current):
        return
    refusal = _query_registry(engine, image, auth)
    if refusal is None:
        return
    if refusal.kind == "denied" and not auth and _repository(image) == _repository(current):
        return  # The swarm may have stored a login for this service, which it uses only for pulls.

    def cannot_get_image(host: Target) -> bool:
        node = access.engine(host)
        try:
            return not node.has_image(image) and _query_registry(node, image, auth) is not None
        except OperationError:
            return False

    eligible = [node for node in engine.nodes() if is_schedulable(spec, node)]
    asked = [host for node in eligible if (host := nodes.target_of(node, hosts))]
    if len(asked) == len(eligible) and all(map_with_timeout(cannot_get_image, asked, NODE_TIMEOUT)):
        raise ImageUnavailable(spec.name, image, refusal.kind, refusal.answer, sorted(host.node for host in asked))


def login_rejection(engine: EngineApi, image: str, auth: str) -> str:
    """Return the registry's response if it rejects a login for an image, or "" in any other case."""
    refusal = _query_registry(engine, image, auth)
    return (refusal.answer or "access denied") if refusal and refusal.kind == "denied" else ""


def require_login(swarm: Swarm, service: str, image: str, auth: str) -> None:
    """Raise SwarmError if the registry rejects a new login. A node would find that out only when a task moves."""
    engine = swarm.manager(swarm.deadline(NODE_TIMEOUT)).engine
    if answer := login_rejection(engine, image, auth):
        raise SwarmError(
            f"changing the registry login of service {service}",
            target=engine.where,
            cause=f"the registry rejects it for {image}: {answer}",
            hint="The service keeps its login. Correct the user or the password's secret in `registries`.",
        )


def require_movable(swarm: Swarm, engine: EngineApi, snapshot: Snapshot, node: Node, target: Target) -> None:
    """Raise SwarmError if a task would move to nodes that lack its image, which the registry no longer has.

    A service that has run on the node and runs nowhere now counts too, because a failed drain leaves it in that state.
    A private image is not checked, because the engine does not return the login that it has stored for a service.
    """

    def lacks(other: Node, image: str) -> bool:
        host = swarm.login_of(other)
        try:
            return host is not None and not swarm.access.engine(host).has_image(image)
        except OperationError:
            return False

    def problem(service: Service) -> str:
        spec, tasks = service.spec, snapshot.serving(service) or snapshot.tasks_of(service)
        others = [other for other in snapshot.nodes if other.id != node.id and is_schedulable(spec, other)]
        ran_here = any(task.node_id == node.id and task.container_id and task.matches(spec) for task in tasks)
        moves = ran_here and any(task.is_wanted for task in tasks)
        if not (moves and others and all(lacks(other, spec.image) for other in others)):
            return ""
        refusal = _query_registry(engine, spec.image, "")
        return f"{spec.name} ({spec.image}): {refusal.answer}" if refusal and refusal.kind == "missing" else ""

    pinned = [one for one in snapshot.services if one.spec.mode == "replicated" and "@" in one.spec.image]
    if problems := list(filter(None, map_with_timeout(problem, pinned, NODE_TIMEOUT))):
        raise SwarmError(
            "draining the node",
            target=str(target),
            cause=f"no other node has or can pull the image of {'; '.join(problems)}",
            hint="Push that image again, or deploy the tag's current image with `proxmox-swarm stacks update`. "
            "The node was not drained.",
        )


def require_architecture(engine: EngineApi, spec: ServiceSpec) -> None:
    """Raise WrongArchitecture if the platforms of a pinned image exclude every node that the constraints allow."""
    if reason := wrong_architecture(spec, engine.nodes()):
        raise WrongArchitecture(spec.name, spec.image.partition("@")[0], reason)


def _query_registry(engine: EngineApi, image: str, auth: str) -> _Refusal | None:
    """Return why this engine cannot pull the image. None means that it can, or that the response is inconclusive.

    Rate limits and registry outages are inconclusive.
    """
    try:
        engine.distribution(image, auth=auth)
    except EngineError as error:
        answer = " ".join(error.message.split())
        # 400: an invalid name. The engine turns error codes that it does not know, such as Harbor's, into "unknown".
        if error.status in (400, 404) or re.match(r"unknown: .*not found", answer):
            return _Refusal("missing", answer)
        if error.status in (401, 403) or "no basic auth credentials" in answer:
            return _Refusal("denied", answer)
        if re.match(r'Get "?https?://\S+/v2/"?: ', answer):  # No endpoint responded to the first request.
            return _Refusal("unreachable", answer)
    except OperationError:
        pass
    return None


def _repository(image: str) -> str:
    return re.sub(r":[^/]*$", "", image.partition("@")[0])
