"""The part of ``Service`` that concerns data: its homes, and what a change of its tasks or digest means for a preview."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.fields import Field
from proxmox_swarm.providers.base import shared_logins, takeover
from proxmox_swarm.providers.base.inputs import Props, announce, say, swarm_of, targets
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services import service_spec

if TYPE_CHECKING:
    from proxmox_swarm.swarm.data.data_survey import Survey
    from proxmox_swarm.swarm.data.homes import Home
    from proxmox_swarm.swarm.engine.api import EngineApi
    from proxmox_swarm.swarm.engine.managers import Swarm

#: The input with the homes that the program proposes. It describes one run, so it is not recorded in the outputs.
PROPOSED = "data"
#: The output with the home node of each datum. It is missing if the homes were never applied, or are no longer in force.
HOMES = "homes"
#: The seconds that a manager has to respond. A preview may run where the swarm is unreachable.
TIMEOUT = 10.0
_PLACING = ("name", "labels", "mounts", "constraints", "mode", "replicas", "max_replicas_per_node")


def proposed(props: Props) -> list[Home]:
    """Return the homes that the program proposes for the service."""
    from proxmox_swarm.swarm.data.homes import Home

    entries = plain(props.get(PROPOSED))
    return [] if is_unknown(entries) else [Home(**entry) for entry in entries or ()]


def lacks_home(olds: Props, news: Props) -> bool:
    """Return whether the service must be updated to give it a home. A job is not, because it would run again."""
    if not olds.get("mounts") or str(olds.get("mode")).endswith("-job"):
        return False
    if olds.get(HOMES) is not None:
        return bool(news.get(PROPOSED)) and any(olds[HOMES].get(home.key) is None for home in proposed(news))
    from proxmox_swarm.swarm.data.home_choice import needing_home

    return bool(proposed(news)) or any(not mount.read_only for mount in needing_home(recorded_spec(olds)))


def outputs(props: Props, held: Sequence[Home]) -> dict[str, Any]:
    """Return the output for these homes. A service without mounts has none."""
    return {HOMES: {home.key: home.node for home in held}} if props.get("mounts") else {}


def refreshed(props: Props, held: Sequence[Home]) -> dict[str, Any]:
    """Return the output after a refresh. It is missing if a constraint or a node's label was removed."""
    recorded = props.get(HOMES)
    return outputs(props, held) if recorded is not None and {*recorded} <= {home.key for home in held} else {}


def apply_homes(props: Props) -> dict[str, Any] | None:
    """Give a live service its homes, and return the output. Return None if its task must now move back to them."""
    from proxmox_swarm.swarm.data.data_survey import Survey
    from proxmox_swarm.swarm.services import homing

    swarm, hosts = swarm_of(props), targets(props["nodes"])
    deadline = swarm.deadline(props["timeout"])
    engine = swarm.manager(deadline).engine
    before = Survey.read(engine, hosts, swarm.access, deadline)
    held = homing.settle(swarm, engine, recorded_spec(props), hosts, proposed(props), deadline)
    moves = any({*before.nodes_using(home.key, props["name"])} - {home.node} for home in held)
    return None if moves else outputs(props, held)


def announce_change(olds: Props, news: Props, *, replaces_tasks: bool, repair: bool) -> None:
    """Announce the data that is lost with the tasks, and a changed digest."""
    from proxmox_swarm.swarm.data import task_loss
    from proxmox_swarm.swarm.data.data_survey import Survey
    from proxmox_swarm.swarm.services.images import has_image

    def read(swarm: Swarm) -> tuple[EngineApi, Survey]:
        deadline = swarm.deadline(TIMEOUT)
        engine = swarm.for_refresh().manager(deadline).engine
        hosts = targets(shared_logins.known(news["nodes"]))
        return engine, Survey.of_tasks(engine, olds["name"], hosts, swarm.access, deadline)

    found = takeover.look_up({**olds, "managers": shared_logins.known(news["managers"]) or olds["managers"]}, read)
    # A digest changes only in a repair, or if the service has none.
    may_change = found and (repair or not has_image(found[1].spec_of(olds["name"]), recorded_spec(olds, "image")))
    if found and may_change and (digest := _new_digest(found[0], olds, news, repair=repair)):
        announce(digest)
        replaces_tasks = True
    survey = found[1] if found else Survey()
    if found and not replaces_tasks and olds.get("constraints") != news.get("constraints"):
        replaces_tasks = not _tasks_may_stay(olds["name"], news.get("constraints"), survey)
        if not replaces_tasks:
            announce(
                Effect("service", olds["name"], Impact.CHANGE, "its tasks meet the new constraints", Topic.NO_RESTART)
            )
    for effect in task_loss.losses(recorded_spec(olds), survey) if replaces_tasks else ():
        announce(effect)


def warn_of_image_volumes(engine: EngineApi, props: Props) -> None:
    """Warn about the volumes that a deployed service's image declares, and that the service does not mount."""
    from proxmox_swarm.swarm.data import task_loss
    from proxmox_swarm.swarm.data.data_survey import Survey
    from proxmox_swarm.swarm.data.home_choice import lasting_data

    if props["nodes"]:
        with suppress(OperationError):
            hosts, access = targets(props["nodes"]), swarm_of(props).access
            survey = Survey.of_tasks(engine, props["name"], hosts, access, Deadline.after(TIMEOUT))
            for mount, located in task_loss.per_task(recorded_spec(props), survey).items():
                # A client of a database often has the server's image, and keeps its own data elsewhere.
                is_unused = bool(lasting_data(recorded_spec(props))) and all(found.empty for found in located.values())
                if mount.kind == "image" and not is_unused:
                    say(props["name"], f"warning: {task_loss.warning(mount)}")


def _tasks_may_stay(service: str, constraints: Any, survey: Survey) -> bool:
    """Return whether the nodes of a service's tasks meet these constraints, once this run has labeled them by name."""
    from proxmox_swarm.swarm.engine import nodes
    from proxmox_swarm.swarm.objects.placement import may_run

    def allows(name: str) -> bool:
        node = survey.nodes[name]
        labeled = node.changed(labels={**node.labels, nodes.NAME_LABEL: name})
        return may_run(recorded_spec({"constraints": constraints}), labeled)

    return not is_unknown(constraints) and all(name and allows(name) for name in survey.nodes_running(service))


def _new_digest(engine: EngineApi, olds: Props, news: Props, *, repair: bool) -> Effect | None:
    from proxmox_swarm.swarm.services import deploy

    if olds["image"] != news["image"]:
        return None
    known = {key: olds.get(key) if is_unknown(value) else value for key, value in news.items()}
    with suppress(OperationError):
        deadline = Deadline.after(TIMEOUT)
        if pair := deploy.next_image(engine, _fields(known), deadline, auth=known.get("auth") or "", repair=repair):
            old, new = (image.partition("@")[2] or None for image in pair)
            text = (
                f"gets the image that its tag has now, because {'its digest never ran' if old else 'it has no digest'}"
            )
            return Effect("service", olds["name"], Impact.RESTART, text, Topic.UPDATE, (Field("digest", old, new),))
    return None


def _fields(props: Props) -> dict[str, Any]:
    return {key: value for key, value in plain(props).items() if service_spec.is_field(key)}


def recorded_spec(props: Props, *more: str) -> ServiceSpec:
    """Return the part of a service's spec that determines what it mounts and on which nodes, and ``more`` fields."""
    fields = {key: value for key in (*_PLACING, *more) if (value := plain(props.get(key))) is not None}
    return ServiceSpec(service_spec.spec_of(fields))
