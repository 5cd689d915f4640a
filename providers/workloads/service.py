"""``Service``: one service of the swarm, with each field of its spec as an input of its own."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, ClassVar, Generic, NotRequired, Unpack

import pulumi
from pulumi.dynamic import CheckFailure, CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common import cluster_time, run_id
from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base import provider_run, shared_logins
from proxmox_swarm.providers.base.inputs import Addresses, Props, S, Workload, say, swarm_of, targets
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds import init_failed
from proxmox_swarm.providers.workarounds.wire_values import PROVIDER_KEY, is_unknown, plain
from proxmox_swarm.providers.workloads import predecessors, service_data, service_writers
from proxmox_swarm.providers.workloads.service_data import HOMES, PROPOSED
from proxmox_swarm.swarm.engine import service_view
from proxmox_swarm.swarm.objects import labels
from proxmox_swarm.swarm.services import service_spec

#: The inputs that are not fields of the service spec. Only older states have ``volumes``.
NON_SPEC_INPUTS = ("managers", "cluster_id", "network_ids", "timeout", "accept", "auth", "volumes", "nodes", "once")
#: The output-only properties: see :data:`proxmox_swarm.swarm.services.deploy.Written`, and the convergence problems.
OUTPUT_ONLY = ("written", "trouble", "warning", HOMES)
#: The inputs that describe one run. They are neither compared nor recorded in the outputs.
OF_ONE_RUN = (predecessors.KEY, PROPOSED)
#: An input that marks a preview, because Pulumi does not tell a dynamic provider about previews. ``check`` removes it.
PREVIEW = "preview"
#: The key of ``written`` that describes the deployment. Its ``change`` records which run last changed a field, and when.
#: Its ``previous`` is the ``written`` value of the version that a rollback would restore.
DEPLOYED = "deployed"


class Inputs(Workload[S], Generic[S]):
    """The inputs besides the service's own fields."""

    network_ids: Sequence[S]
    #: The seconds that the service has to converge.
    timeout: int
    #: The number of running tasks that counts as success when no node can take the remaining tasks.
    accept: NotRequired[int | None]
    #: The login for the image's registry, as an ``X-Registry-Auth`` value.
    auth: NotRequired[S | None]
    #: Whether a failed job must not be retried. It is not a field of the spec, because setting it would rerun the job.
    once: NotRequired[bool | None]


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
    """The provider that writes a service's spec and waits for convergence. A failed service stays in the state."""

    __module__ = state_name(__name__)
    replacing = ("name", "mode", "network_ids")
    kept_logins = ("managers",)
    defaults: ClassVar[Props] = {"accept": None, "nodes": (), "networks": (), "written": {}}

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Refuse ``proxmox-swarm`` labels that would have no effect, and a changed image that no node can pull."""
        provider_run.current.checked_services.setdefault(str(news.get("name")), False)
        inputs = self.load({key: value for key, value in news.items() if key != PREVIEW})
        failures = [CheckFailure("labels", reason) for reason in labels.objections(news.get("labels"))]
        takeover = plain(news.get(predecessors.KEY)) or {}
        failures += predecessors.objections(
            str(news.get("name")), {**takeover.get("removed", {}), **takeover.get("ports", {})}
        )
        if olds and olds.get("image") != news.get("image"):
            # A refusal here ends the whole run. An update checks the image itself, but a replacement deletes first.
            replaced = any(self._differs(key, olds, inputs) for key in self.replacing)
            if (replaced or news.get(PREVIEW)) and (reason := _image_problem(olds, inputs, replaced=replaced)):
                failures.append(CheckFailure("image", reason))
        if not olds and not is_unknown(news.get("name")):
            service_writers.announce_writers({}, news)
            service_writers.announce_job(news)  # A killed run may have created it.
        return CheckResult({**inputs}, failures)

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, print the warning that the last refresh recorded, and announce lost data and a changed digest."""
        if _is_probe(olds):
            return super().on_diff(_id, olds, news)
        if warning := olds.get("warning"):
            say(_id, f"warning: {warning}")
        changed = self._changed(olds, news)
        stops_tasks = (
            "replicas" in changed and not is_unknown(news.get("replicas")) and _replicas(news) < _replicas(olds)
        )
        restarts = bool(changed - service_spec.IN_PLACE - {"auth", "cluster_id", HOMES})
        replaces_tasks = stops_tasks or restarts
        if restarts or "constraints" in changed:
            service_writers.announce_writers(olds, news)
        if changed:
            service_writers.announce_job(olds)
        # The diff of a refresh has no nodes to ask. The diff of the program's inputs follows it.
        if "nodes" in news and (replaces_tasks or "constraints" in changed or _may_renew(olds)):
            service_data.announce_change(olds, news, replaces_tasks=replaces_tasks, repair=_may_renew(olds))
        return super().on_diff(_id, olds, news)

    def _changed(self, olds: State, news: State) -> set[str]:
        return {key for key in self.watching(olds, news) if self._differs(key, olds, news)}

    def watching(self, olds: State, news: State) -> Iterable[str]:
        """Return the watched inputs: every spec field, the networks and the homes."""
        ignored = {"replicas"} if labels.has_external_replicas(news) else set()
        fields = sorted({*olds, *news} - {*NON_SPEC_INPUTS, *OUTPUT_ONLY, *OF_ONE_RUN, PROVIDER_KEY} - ignored)
        # A new registry login is applied without restarting tasks. Jobs are skipped, because they would run again.
        login = ["auth"] if news.get("auth") and not str(news.get("mode")).endswith("-job") else []
        return [*fields, "cluster_id", "network_ids", HOMES, *login]

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == HOMES:
            return service_data.lacks_home(olds, news)
        return _is_network_replaced(olds, news) if key == "network_ids" else super()._differs(key, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Create the service, or update an existing service of that name. A known service keeps its image digest."""
        return CreateResult(props["name"], _apply(props, renew=False))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Read the actual service field by field, or keep the recorded outputs if no manager responds."""
        from proxmox_swarm.swarm.services import deploy

        found = deploy.observe(
            swarm_of(props).for_refresh(),
            _fields(props),
            plain(props["written"]),
            accept=props["accept"],
            long_running=_was_running(props),
            previous=plain(_last_deployment(props).get("previous")),
            awaited=bool(props.get("once") or props.get("trouble")),
        )
        if found is None:
            return ReadResult(id_, dict(props))
        if found.fields is None:
            return ReadResult(None, {})
        service_writers.announce_job(props)  # A preview asks no provider about a deletion.
        other = {key: value for key, value in props.items() if key in (*NON_SPEC_INPUTS, PROVIDER_KEY)}
        inputs = {**found.fields, **other}
        outputs = {**inputs, "written": props.get("written"), **service_data.refreshed(props, found.homes)}
        if found.warning:
            outputs["warning"] = found.warning
        if found.trouble:
            outputs["trouble"] = found.trouble
            _report_trouble(id_, outputs, f"service {id_}: {found.trouble}", inputs)
        return ReadResult(id_, outputs, inputs=inputs)

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Write the whole spec. Resolve the image tag again if it changed, or if its previous digest never ran."""
        only_homes = self._changed(olds, news) == {HOMES} and not olds.get("trouble")
        if only_homes and (homes := service_data.apply_homes(news)) is not None:
            # This is no deployment, so nothing waits for the service and no hook runs.
            return UpdateResult({**_recorded_inputs(news), "written": olds["written"], **homes})
        if (auth := news.get("auth")) and auth != olds.get("auth") and olds["image"] == news["image"]:
            from proxmox_swarm.swarm.services import image_check

            image_check.require_login(swarm_of(news), news["name"], news["image"], auth)
        renew = olds.get("image") != news.get("image")
        same = all(olds.get(key) == news.get(key) for key in ("entrypoint", "command"))
        long_running = same and not renew and _was_running(olds)
        return UpdateResult(_apply(news, olds, renew=renew, repair=_may_renew(olds), long_running=long_running))

    def on_delete(self, _id: str, props: State) -> None:
        """Remove the service. Keep its volumes: they belong to the Docker stack, and a replacement also calls delete."""
        from proxmox_swarm.swarm.services import deploy

        deploy.remove(swarm_of(props), _id, props["timeout"], predecessors.report)


def _report_trouble(name: str, outputs: Props, reason: str, inputs: Props | None = None) -> None:
    recorded_inputs = None if inputs is None else shared_logins.shortened(inputs)
    init_failed.report(name, ServiceProvider().to_record(outputs), reason, inputs=recorded_inputs)


def _is_probe(olds: State) -> bool:
    """Return whether a diff has no effect. After its last step, ``deploy`` is asked what deleting each target would do."""
    from proxmox_swarm.common.run_options import RunOptions

    run, checked = RunOptions.of(os.environ), provider_run.current.checked_services
    if not run.deploy_scope:
        return False
    if (name := olds["name"]) not in checked:
        return service_data.recorded_spec(olds).stack not in (run.stacks or ())
    compared, checked[name] = checked[name], True
    return compared


def _fields(props: State) -> dict[str, Any]:
    return {
        key: value for key, value in plain(props).items() if key not in (*NON_SPEC_INPUTS, *OUTPUT_ONLY, *OF_ONE_RUN)
    }


def _recorded_inputs(props: State) -> dict[str, Any]:
    return {key: value for key, value in props.items() if key not in OF_ONE_RUN}


def _replicas(props: Props) -> int:
    return int(props.get("replicas", 1))


def _may_renew(olds: State) -> bool:
    """Return whether the last deployment failed, so that a corrected image under the same tag may repair the service."""
    last = _last_deployment(olds)
    return bool(olds.get("trouble")) and not (last.get("outcome") or last.get("running"))


def _is_network_replaced(olds: State, news: State) -> bool:
    """Return whether a network that the service stays on is replaced. Attaching or detaching is an ordinary update."""
    new = news.get("network_ids")
    if not isinstance(new, Sequence) or isinstance(new, str):
        return is_unknown(new)
    kept = {provider_run.current.kept_networks.get(name) for name in news["networks"]}
    lost = {*(olds.get("network_ids") or ())} - kept - {network for network in new if not is_unknown(network)}
    detached = {*olds["networks"]} - {*news["networks"]}
    return len(lost) > len(detached)


def _was_running(outputs: State) -> bool:
    """Return whether tasks were running at the end of the last deployment, as the tasks of a server are."""
    return bool(_last_deployment(outputs).get("running"))


def _last_deployment(outputs: State) -> dict[str, Any]:
    return outputs["written"].get(DEPLOYED) or {}


def _history(props: State, olds: State | None, service: service_view.Service, now: str) -> dict[str, Any]:
    """Return ``change`` and ``previous`` for :data:`DEPLOYED`. A repair or a new registry login is not a change."""
    from proxmox_swarm.swarm.services.drift import of_previous_spec

    change = {"run": run_id.current(), "at": now}
    if olds is None:
        return {"change": change}
    last, written = plain(_last_deployment(olds)), plain(olds["written"])
    if _fields(olds) == _fields(props):
        change = last.get("change") or {"run": "", "at": last.get("at", "")}
    recorded = [last.get("previous") or {}, {key: value for key, value in written.items() if key != DEPLOYED}]
    return {"change": change, "previous": of_previous_spec(service, recorded)}


def _image_problem(olds: State, news: State, *, replaced: bool) -> str:
    """Return why no node can pull the new image, or "" if a node can pull it or the check is not possible now."""
    from proxmox_swarm.swarm.services import image_check

    if (
        is_unknown([news.get("image"), news.get("auth")])
        or olds["cluster_id"] in provider_run.current.unreachable_swarms
    ):
        return ""
    known: dict[str, Any] = {**olds, **{key: value for key, value in news.items() if not is_unknown(value)}}
    known |= {key: shared_logins.known(news.get(key)) or olds.get(key) or () for key in shared_logins.LISTS}
    fields = {key: known[key] for key in ("name", "image", "constraints") if key in news and key in known}
    try:
        image_check.check(swarm_of(known), plain(fields), auth=news.get("auth") or "", hosts=targets(known["nodes"]))
    except image_check.ImageUnavailable as error:
        if replaced or error.kind != "unreachable":
            return str(error)
        # The same `up` may bring the registry back, or correct the nodes' DNS.
        say(known["name"], f"warning: {error.cause}. `up` will not change the service until this is fixed")
    except OperationError as error:
        if not replaced:
            provider_run.current.unreachable_swarms.add(olds["cluster_id"])
        say(known["name"], f"warning: image {news['image']} was not checked: {error.cause.partition(chr(10))[0]}")
    return ""


def _take_over(props: State) -> None:
    """Free the ports and data that the predecessors use. Check first that the new service's image is available."""
    from proxmox_swarm.swarm.services import handover, image_check

    if takeover := plain(props.get(predecessors.KEY)):
        swarm = swarm_of(props)
        image_check.check(swarm, _fields(props), auth=props.get("auth") or "", hosts=targets(props["nodes"]))
        handover.prepare_service(swarm, props["name"], takeover, predecessors.report, props["timeout"])


def _apply(
    props: State, olds: State | None = None, *, renew: bool, repair: bool = False, long_running: bool = False
) -> dict[str, Any]:
    """Deploy the service, and return its outputs. A service that fails to converge is reported, and also recorded."""
    from proxmox_swarm.common.run_options import RunOptions
    from proxmox_swarm.swarm.data import homes
    from proxmox_swarm.swarm.services import deploy, digests

    _take_over(props)
    written, waiting = deploy.write(
        swarm_of(props),
        _fields(props),
        deadline=Deadline.after(props["timeout"]),
        accept=props["accept"],
        auth=props.get("auth") or "",
        renew=renew,
        repair=repair,
        hosts=targets(props["nodes"]),
        proposed=service_data.proposed(props),
        former_names=sorted((plain(props.get(predecessors.KEY)) or {}).get("removed") or ()),
        once=bool(props.get("once")),
        report=predecessors.report,
    )
    spec = waiting.deployed.spec
    held = homes.holding(spec, homes.read(waiting.engine, waiting.deadline)) if homes.is_constrained(spec) else []
    # The timestamp makes `written` differ after every change, so that `hooks.afterUp` runs each time.
    now = cluster_time.utc().isoformat()
    deployed = {"at": now, "running": long_running, **_history(props, olds, waiting.deployed, now)}
    outputs = {**_recorded_inputs(props), "written": {**written, DEPLOYED: deployed}}
    waiting.long_running, waiting.excluded = long_running, RunOptions.of(os.environ).excluded
    waiting.report = partial(say, props["name"])
    try:
        _, status = waiting.wait()
    except OperationError as error:
        # The reported reason is stored in the state. Only print the service's own output, which may contain secrets.
        reason, *output = str(error).splitlines()
        for line in output:
            say(props["name"], line.strip())
        if props.get("once"):
            with suppress(OperationError):
                deploy.halt_failed_job(waiting.engine, props["name"], Deadline.after(service_data.TIMEOUT))
        # Without a home, the next run must look again: the service may have failed for a missing folder.
        outputs |= service_data.outputs(props, held) if held else {}
        _report_trouble(props["name"], {**outputs, "trouble": error.cause.partition("\n")[0]}, reason)
        raise
    deployed.update(running=long_running or status.running > 0, outcome=deploy.outcome_of(status))
    if not waiting.is_remembered:
        digests.remember(waiting.engine, spec, Deadline.after(props["timeout"]))
    if olds is None or renew:
        service_data.warn_of_image_volumes(waiting.engine, props)
    say(props["name"], status.progress)
    return outputs | service_data.outputs(props, held)


class Service(Resource, module="swarm", name="Service"):
    """A service. Each of ``fields``, from :func:`proxmox_swarm.swarm.services.service_spec.fields_of`, is an input.

    Output: ``written``, which gets a new value each time the service is changed.
    """

    written: pulumi.Output[Any]

    def __init__(
        self,
        name: str,
        *,
        fields: dict[str, Any],
        nodes: Addresses | None = None,
        predecessors: pulumi.Input[Mapping[str, Any]] | None = None,
        proposed_homes: pulumi.Input[Any] = None,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        """Declare a service. ``nodes`` are the SSH logins of the nodes on which volumes and images are checked."""
        preview = {PREVIEW: True} if pulumi.runtime.is_dry_run() else {}
        props = {**fields, **inputs, "nodes": nodes, "predecessors": predecessors, "written": None, **preview}
        super().__init__(ServiceProvider(), name, {**props, PROPOSED: proposed_homes}, opts)
