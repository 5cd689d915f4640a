"""Compare the declared services with the live swarm before they are registered: homes, takeovers and data at risk."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.fields import changed
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.base.effects import announce
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.compose import first_start, volume_changes
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.providers.workloads.service_data import lacks_home
from proxmox_swarm.state.swarm import RecordedService
from proxmox_swarm.swarm.data import homes, mounts, task_loss
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import Choice
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import versioned_names
from proxmox_swarm.swarm.objects.labels import has_external_replicas
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.services import images, service_spec
from proxmox_swarm.swarm.services.drift import live_fields
from proxmox_swarm.swarm.services.next_spec import rename_references

#: The ``data`` input of each service, by name.
Proposals = Mapping[str, list[dict[str, str]]]
#: The fields whose live values a takeover shows. The others may contain secrets that Pulumi does not know.
_SHOWN = {"image", "mode", "replicas", "constraints", "ports", "networks", "endpoint_mode", "limits", "reservations"}


@dataclass
class DataPlan:
    """What one run does to the data of its services. ``recorded`` has the services in the state."""

    before: Declaration
    after: Declaration
    recorded: Mapping[str, RecordedService]
    #: The stacks that declare secrets and configs, and the names of the other managed secrets and secret configs.
    stacks: Collection[StackSpec] = ()
    secrets: Collection[str] = ()

    effects: list[Effect] = field(default_factory=list, init=False)
    problems: list[Finding] = field(default_factory=list, init=False)
    proposals: Proposals = field(default_factory=dict, init=False)

    @property
    def is_routine(self) -> bool:
        """Whether no service is new or removed, and no data can move. Such a run does not need to ask the swarm."""
        before, after = self.before, self.after
        if before.services.keys() != after.services.keys() or volume_changes.removed_stacks(before, after):
            return False
        return all(
            before.scheduling(name) == after.scheduling(name)
            and {*before.places.get(name, ())} == {*after.places.get(name, ())}
            and {*before.inactive} == {*after.inactive}
            and not lacks_home(plain(self.recorded[name].outputs), {})
            for name, spec in after.services.items()
            if spec.template.mount_entries or before.services[name].template.mount_entries
        )

    def make(
        self,
        live: Survey | None,
        nodes: Mapping[str, Node],
        allowed: Mapping[str, Collection[str]],
        *,
        data_disks: Collection[str] = (),
        stack: str = "",
    ) -> None:
        """Fill in the effects, problems and proposals.

        Args:
            live: The swarm. Without it, the state is the only evidence.
            nodes: The nodes after this run, by name.
            allowed: The nodes that each service's own constraints allow.
            data_disks: The nodes that are declared with a data disk.
            stack: The cluster's Pulumi stack, for the commands in messages.
        """
        survey, declared = live or self._from_state(), self.after.services
        survey.expected = [
            m for spec in (*declared.values(), *self.before.services.values()) for m in mounts.of_service(spec)
        ]
        removed = self.before.services.keys() - declared.keys()
        # Without the swarm, it is unknown where a service runs that has no home yet.
        undecided = set() if live else {n for n in declared if n in self.recorded and not self.recorded[n].homes}
        specs = [spec for name, spec in declared.items() if name not in undecided]
        choice = Choice(specs, allowed, nodes, survey, (), self.after.shared, data_disks, removed).decide()
        # The check of removed nodes reports a home that leaves the settings.
        conflicts = [c for c in choice.conflicts if c.on[0] in nodes or c.on[0] not in survey.nodes]
        self.problems = [Finding.refusal(conflict.describe(stack)) for conflict in conflicts]
        held = {name: found for name, found in choice.held.items() if found}
        if live or not self.recorded:
            self.proposals = {
                name: [{"key": home.key, "node": home.node, "service": home.service} for home in found]
                for name, found in held.items()
            }

        taken = {
            name: survey.services[name] for name in declared if name not in self.recorded and name in survey.services
        }
        stacks = {**self.before.stacks, "": StackVolumes("", False, {}, [*map(homes.with_constraints, taken.values())])}
        was_on = {name: found for name in (*self.before.services, *taken) if (found := _nodes_of(name, survey))}
        before = replace(self.before, stacks=stacks, places={**self.before.places, **was_on})
        after = replace(
            self.after,
            places={**(allowed if live else self.after.places), **{n: [found[0].node] for n, found in held.items()}},
        )
        self.effects = volume_changes.effects(before, after, survey)
        for name, spec in declared.items():
            lacking = name in self.recorded and lacks_home(
                plain(self.recorded[name].outputs), {"data": self.proposals.get(name)}
            )
            if not spec.is_job:
                self.effects += _of_homes(spec, held.get(name, ()), survey, is_update=lacking)
            if lacking and name not in held:
                text = "has no node-local data, so it needs no home" if live else "stays on the node that has its data"
                self.effects.append(Effect("service", name, Impact.CHANGE, text, Topic.UPDATE))
        for name, spec in taken.items():
            versioned, assumed = self._with_versions(declared[name], spec)
            self.effects += _of_takeover(spec, versioned, survey, assumed=assumed)
            configs = {key: content for one in self.stacks for key, content in one.configs.items()}
            self.problems += first_start.examine(versioned, [spec], configs, stack)
        for name in sorted(removed):
            self.effects += task_loss.losses(self.before.services[name], survey, removed=True)

    def report(self, without_secrets: Callable[[str], str], *, refuse: bool) -> None:
        """Announce the effects. With ``refuse``, raise pulumi.RunError if a service would be separated from its data."""
        enforce((problem.masked(without_secrets) for problem in self.problems), refuse=refuse)
        for effect in dict.fromkeys(self.effects):
            fields = tuple(one if without_secrets(repr(one)) == repr(one) else one.hidden() for one in effect.fields)
            announce(
                replace(effect, name=without_secrets(effect.name), text=without_secrets(effect.text), fields=fields)
            )

    def _with_versions(self, spec: ServiceSpec, live: ServiceSpec) -> tuple[ServiceSpec, bool]:
        """Return the spec with the names under which `up` mounts secrets and configs, and whether any name is assumed.

        A secret's version depends on a key that is not known yet, so the live version is assumed if there is one.
        """
        configs = {name: content for stack in self.stacks for name, content in stack.configs.items()}
        secrets = {*self.secrets, *(name for stack in self.stacks for name in stack.secrets)}
        mounted = {(one.kind, one.name.rpartition("-")[0] + "-"): one.name for one in live.template.references}
        names: dict[tuple[str, str], str] = {}
        for kind, name, *_ in spec.template.references:
            if kind == "config" and (content := configs.get(name)):
                version = versioned_names.config_version(content.data, content.templating or "")
                names[kind, name] = versioned_names.engine_name(name, version)
            elif name in (secrets if kind == "secret" else self.secrets):
                prefix = versioned_names.engine_name(name, "")
                names[kind, name] = mounted.get((kind, prefix), prefix)
        return rename_references(spec, names), any(kind == "secret" or name not in configs for kind, name in names)

    def _from_state(self) -> Survey:
        """Return the homes and the services that they hold, as the state has them."""
        known, services = list[Home](), {}
        for name, spec in self.before.services.items():
            held = []
            for key, node in self.recorded[name].homes.items():
                first = homes.find(key, "", known)
                held.append(Home(key, node, name if first and first.node != node else ""))
            known += [home for home in held if home not in known]
            services[name] = homes.with_constraints(spec, held)
        return Survey(services, homes=known)


def _nodes_of(service: str, survey: Survey) -> set[str]:
    """Return a live service's home, or else the nodes that it runs on."""
    held = {home.node for home in homes.holding(survey.spec_of(service), survey.homes)}
    return held or survey.nodes_running(service) - {""}


def _of_homes(spec: ServiceSpec, held: Sequence[Home], survey: Survey, *, is_update: bool) -> Iterator[Effect]:
    """Yield a service's new homes, and the other copies of their data. New data is announced as starting empty."""
    name, by_key = spec.name, {mount.key: mount for mount in mounts.of_service(spec)}
    new = [home for home in held if home not in survey.homes and home.node in survey.copies(by_key[home.key])]
    if listed := held if is_update else new:
        data = " and ".join(mounts.describe(home.key) for home in listed)
        yield Effect("service", name, Impact.CHANGE, f"stays on {listed[0].node}, the home of {data}", Topic.UPDATE)
    for home in new:
        in_use = {home.node, *survey.nodes_using(home.key), *(h.node for h in survey.homes if h.key == home.key)}
        if others := [node for node in survey.copies(by_key[home.key]) if node not in in_use]:
            text = f"has its home on {home.node}; an unused copy, which may contain other data, stays on {', '.join(others)}"
            yield Effect(mounts.kind_of(home.key), home.key, Impact.CHANGE, text)
        if home.service:
            text = f"is not shared: {name} has its own copy on {home.node}, and other services use another node's"
            yield Effect(mounts.kind_of(home.key), home.key, Impact.CHANGE, text)


def _of_takeover(live: ServiceSpec, spec: ServiceSpec, survey: Survey, *, assumed: bool) -> Iterator[Effect]:
    """Yield the effects of deploying a service over a live service that is not in the state."""
    old, new = live_fields(live), live_fields(spec)
    old["networks"] = {survey.networks.get(key, key): rest for key, rest in (old.get("networks") or {}).items()}
    if images.is_same_tag(spec.image, live.image):
        old["image"] = new["image"]
    keys = {key for key in {*old, *new} if not service_spec.is_same({key: new.get(key)}, {key: old.get(key)})}
    keys -= {"platforms", *(["replicas"] if has_external_replicas(new) else [])}

    def values(side: Mapping[str, object]) -> dict[str, object]:
        return {k: side.get(k, {} if isinstance({**old, **new}[k], dict) else None) for k in keys}

    fields = tuple(
        one if one.path.partition(".")[0] in _SHOWN or one.path.endswith(".source") else one.hidden()
        for one in changed(values(old), values(new))
    )
    moves = any(not may_run(spec, survey.nodes[node]) for node in _nodes_of(spec.name, survey) & survey.nodes.keys())
    if "mode" in keys:
        impact, text = Impact.DOWN, "taken over and recreated: all tasks stop, then start"
    elif keys - service_spec.IN_PLACE or moves:
        impact, text = Impact.RESTART, "taken over; its tasks restart"
    elif assumed:
        impact, text = Impact.RESTART, "taken over; its tasks restart if a secret gets a new version"
    else:
        impact, text = Impact.CHANGE, "taken over; no task restarts"
    yield Effect("service", spec.name, impact, text, Topic.TAKEOVER, fields)
    if impact is not Impact.CHANGE:
        yield from task_loss.losses(live, survey)
