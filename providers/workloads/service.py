"""``Service``: one service of the swarm, with each field of its spec as an input of its own."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Any, ClassVar, Generic, NotRequired, Unpack

import pulumi
from pulumi.dynamic import CheckFailure, CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common import run_id
from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support import predecessors
from proxmox_swarm.providers.support.base import Addresses, Props, Provider, S, Workload, say, swarm_of, targets
from proxmox_swarm.providers.workarounds import declared_now, init_failed
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.swarm.services import labels

#: What is no field of the service itself. Only older states have ``volumes``.
BESIDE = ("managers", "cluster_id", "network_ids", "timeout", "accept", "auth", "volumes", "nodes")
#: What only outputs have: see :data:`proxmox_swarm.swarm.services.deploy.Written`, and why the service fails to converge.
FOUND = ("written", "trouble", "warning")
#: An input in previews only, which ``check`` removes: Pulumi does not tell a dynamic provider that it runs in one.
PREVIEW = "preview"
#: The key of ``written`` that is no field of the service. Its ``change`` says which run last changed a field, and when;
#: its ``previous`` is ``written`` of the version that a rollback would restore.
DEPLOYED = "deployed"

#: Swarms that a preview could not reach: it does not wait for them again at each service.
_unreachable: set[str] = set()


class Inputs(Workload[S], Generic[S]):
    """The inputs besides the service's own fields."""

    network_ids: Sequence[S]
    #: In seconds.
    timeout: int
    #: The number of tasks that is enough where no node would take the rest.
    accept: NotRequired[int | None]
    #: The login to the image's registry, as the engine takes it.
    auth: NotRequired[S | None]


class State(Inputs[str]):
    """The fields that the provider reads itself, and the outputs. The other fields pass through ``_fields``."""

    name: str
    image: str
    networks: Sequence[str]
    nodes: Sequence[Props]
    written: dict[str, Any]
    trouble: str
    warning: str


class ServiceProvider(Provider[State]):
    """Writes the spec, waits for the service to converge, and reports one that fails to as existing but not working."""

    replacing = ("name", "mode", "network_ids")
    defaults: ClassVar[Props] = {"accept": None, "nodes": (), "networks": (), "written": {}}

    def check(self, olds: State, news: State) -> CheckResult:
        """Refuse labels of ours that would be without effect, and a changed image that no node can get."""
        inputs = self.load({key: value for key, value in news.items() if key != PREVIEW})
        failures = [CheckFailure("labels", why) for why in labels.objections(news.get("labels"))]
        taken = plain(news.get(predecessors.KEY)) or {}
        failures += predecessors.objections(
            str(news.get("name")), {**taken.get("removed", {}), **taken.get("ports", {})}
        )
        if olds and olds.get("image") != news.get("image"):
            # A refusal here ends the whole run. An update looks for itself, but a replacement begins with the deletion.
            replaced = any(self._differs(key, olds, inputs) for key in self.replacing)
            if (replaced or news.get(PREVIEW)) and (why := _unavailable(olds, inputs, replaced=replaced)):
                failures.append(CheckFailure("image", why))
        return CheckResult({**inputs}, failures)

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and print the warning that the last refresh recorded."""
        if warning := olds.get("warning"):
            say(_id, f"warning: {warning}")
        return super().diff(_id, olds, news)

    def watching(self, olds: State, news: State) -> Iterable[str]:
        """Every field. Managers matter when none is left of those on record."""
        left_alone = {"replicas"} if labels.has_external_replicas(news) else set()
        fields = sorted({*olds, *news} - {*BESIDE, *FOUND, predecessors.KEY, "__provider"} - left_alone)
        gone = _manager_names(olds).isdisjoint(_manager_names(news))
        # A new login is handed over, for which no task restarts; only a job would run again.
        login = ["auth"] if news.get("auth") and not str(news.get("mode")).endswith("-job") else []
        return [*fields, "cluster_id", "network_ids", *login, *(["managers"] if gone else [])]

    def _differs(self, key: str, olds: State, news: State) -> bool:
        return _replaced(olds, news) if key == "network_ids" else super()._differs(key, olds, news)

    def create(self, props: State) -> CreateResult:
        """Make it, or make one of that name what is declared; its image stays where that runs."""
        return CreateResult(props["name"], _apply(props, renew=False, repair=True))

    def read(self, id_: str, props: State) -> ReadResult:
        """The service as it is, field by field; what was recorded where no manager answers."""
        from proxmox_swarm.swarm.services import deploy

        found = deploy.observe(
            swarm_of(props),
            _fields(props),
            plain(props["written"]),
            accept=props["accept"],
            long_running=_kept_running(props),
            previous=plain(_last_deployment(props).get("previous")),
        )
        if found is None:
            return ReadResult(id_, dict(props))
        if found.fields is None:
            return ReadResult(None, {})
        beside = {key: value for key, value in props.items() if key in (*BESIDE, "__provider")}
        inputs = {**found.fields, **beside}
        outputs = {**inputs, "written": props.get("written")}
        if found.warning:
            outputs["warning"] = found.warning
        if found.trouble:
            outputs["trouble"] = found.trouble
            init_failed.report(id_, outputs, f"service {id_}: {found.trouble}", inputs=inputs)
        return ReadResult(id_, outputs, inputs=inputs)

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Write the whole spec. A tag is looked up again where it is another one, or what it stood for never ran."""
        renew = olds.get("image") != news.get("image")
        same = all(olds.get(key) == news.get(key) for key in ("entrypoint", "command"))
        long_running = same and not renew and _kept_running(olds)
        return UpdateResult(
            _apply(news, olds, renew=renew, repair=bool(olds.get("trouble")), long_running=long_running)
        )

    def delete(self, _id: str, props: State) -> None:
        """Remove it. Its volumes belong to the stack: a replacement begins with this, too."""
        from proxmox_swarm.swarm.services import deploy

        deploy.remove(swarm_of(props), _id)


def _fields(props: State) -> dict[str, Any]:
    return {key: value for key, value in plain(props).items() if key not in (*BESIDE, *FOUND, predecessors.KEY)}


def _manager_names(props: Props) -> set[str]:
    return {manager["node"] for manager in props.get("managers") or ()}


def _replaced(olds: State, news: State) -> bool:
    """Whether a network that the service stays on is another one now. One that comes or goes is an ordinary change."""
    new = news.get("network_ids")
    if not isinstance(new, Sequence) or isinstance(new, str):
        return is_unknown(new)
    kept = {declared_now.run.kept_networks.get(name) for name in news["networks"]}
    lost = {*(olds.get("network_ids") or ())} - kept - {network for network in new if not is_unknown(network)}
    left = {*olds["networks"]} - {*news["networks"]}
    return len(lost) > len(left)


def _kept_running(outputs: State) -> bool:
    """Whether tasks were running at the end of the last deployment, as those of a server do."""
    return bool(_last_deployment(outputs).get("running"))


def _last_deployment(outputs: State) -> dict[str, Any]:
    return outputs["written"].get(DEPLOYED) or {}


def _history(props: State, olds: State | None, service: dict[str, Any], now: str) -> dict[str, Any]:
    """``change`` and ``previous`` of :data:`DEPLOYED`. A repair or a new registry login is no change."""
    from proxmox_swarm.swarm.services.drift import of_previous_spec

    change = {"run": run_id.current(), "at": now}
    if olds is None:
        return {"change": change}
    last, written = plain(_last_deployment(olds)), plain(olds["written"])
    if _fields(olds) == _fields(props):
        change = last.get("change") or {"run": "", "at": last.get("at", "")}
    recorded = [last.get("previous") or {}, {key: value for key, value in written.items() if key != DEPLOYED}]
    return {"change": change, "previous": of_previous_spec(service, recorded)}


def _unavailable(olds: State, news: State, *, replaced: bool) -> str:
    """Why no node can get the new image; "" if one can, or if that cannot be known now."""
    from proxmox_swarm.swarm.services import image_check

    if is_unknown([news.get("image"), news.get("auth")]) or olds["cluster_id"] in _unreachable:
        return ""
    known: dict[str, Any] = {**olds, **{key: value for key, value in news.items() if not is_unknown(value)}}
    fields = {key: known[key] for key in ("name", "image", "constraints") if key in news and key in known}
    try:
        image_check.check(
            swarm_of(known), plain(fields), auth=news.get("auth") or "", hosts=targets(known.get("nodes") or ())
        )
    except image_check.ImageUnavailable as error:
        if replaced or error.kind != "unreachable":
            return str(error)
        # The same `up` may bring the registry back, or correct the nodes' DNS.
        say(known["name"], f"warning: {error.cause}. `up` will not change the service while that is so")
    except OperationError as error:
        if not replaced:
            _unreachable.add(olds["cluster_id"])
        say(known["name"], f"warning: image {news['image']} was not checked: {error.cause.partition(chr(10))[0]}")
    return ""


def _take_over(props: State) -> None:
    """Free the ports and data that other services hold, unless the new one could not start for lack of its image."""
    from proxmox_swarm.swarm.services import handover, image_check

    if taken := plain(props.get(predecessors.KEY)):
        swarm = swarm_of(props)
        image_check.check(swarm, _fields(props), auth=props.get("auth") or "", hosts=targets(props["nodes"]))
        handover.to_service(swarm, props["name"], taken, predecessors.report)


def _apply(
    props: State, olds: State | None = None, *, renew: bool, repair: bool = False, long_running: bool = False
) -> dict[str, Any]:
    """Deploy the service; what is recorded of it. One that fails to converge is reported, and recorded too."""
    from proxmox_swarm.swarm.services import deploy

    _take_over(props)
    written, waiting = deploy.write(
        swarm_of(props),
        _fields(props),
        limit=Deadline.after(props["timeout"]),
        accept=props["accept"],
        auth=props.get("auth") or "",
        renew=renew,
        repair=repair,
        hosts=targets(props["nodes"]),
    )
    # The rest of it is the same after most changes, and `hooks.afterUp` has to run after each.
    now = datetime.now(UTC).isoformat()
    deployed = {"at": now, "running": long_running, **_history(props, olds, waiting.deployed or {}, now)}
    outputs = {**predecessors.without(props), "written": {**written, DEPLOYED: deployed}}
    waiting.long_running = long_running
    waiting.report = partial(say, props["name"])
    try:
        _, status = waiting.wait()
    except OperationError as error:
        # What is reported stays in the state, and nobody knows what a service says in its output.
        why, *output = str(error).splitlines()
        for line in output:
            say(props["name"], line.strip())
        init_failed.report(props["name"], {**outputs, "trouble": error.cause.partition("\n")[0]}, why)
        raise
    deployed.update(running=long_running or status.running > 0, outcome=deploy.outcome_of(status))
    say(props["name"], status.progress)
    return outputs


class Service(Resource, module="swarm", name="Service"):
    """A service. ``fields`` are those of :func:`proxmox_swarm.swarm.services.service_spec.fields_of`; each is an input.

    Output: ``written``, another value for each time that it was changed.
    """

    written: pulumi.Output[Any]

    def __init__(
        self,
        name: str,
        *,
        fields: dict[str, Any],
        nodes: Addresses | None = None,
        predecessors: pulumi.Input[Mapping[str, Any]] | None = None,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        """``nodes`` are the hosts on which volumes and images are checked."""
        preview = {PREVIEW: True} if pulumi.runtime.is_dry_run() else {}
        props = {**fields, **inputs, "nodes": nodes, "predecessors": predecessors, "written": None, **preview}
        super().__init__(ServiceProvider(), name, props, opts)
