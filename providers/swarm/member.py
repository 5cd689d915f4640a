"""``Member``: one node's membership in the swarm, from its join to its removal."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Generic, NotRequired, Unpack, cast

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.fields import changed
from proxmox_swarm.common.steps import LEAVING
from proxmox_swarm.providers.base import provider_run, takeover
from proxmox_swarm.providers.base.inputs import (
    InSwarm,
    OnNode,
    Props,
    S,
    announce,
    inputs_of,
    leaving_managers,
    say,
    swarm_of,
    target,
)
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes import node_data
from proxmox_swarm.providers.nodes.machine_control import has_vm_credentials
from proxmox_swarm.providers.nodes.power_cycle import (
    is_pending,
    power_cycle,
    require_removable,
    wait_for_boot,
    wait_until_free,
)
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.swarm import member_effects, member_facts, only_manager
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.membership.member import Availability, MemberSpec, MemberState, Role, Verdict

if TYPE_CHECKING:
    from proxmox_swarm.swarm.engine.managers import Swarm

#: The fields that can drift. Outputs keep the declared and the actual value, so a second refresh still detects drift.
DECLARED = ("role", "availability", "labels")
#: The hardware that Proxmox VE lists as pending until it takes effect. The guest applies the rest when it boots.
SHOWN_AS_PENDING = {"cpu", "cpu_type", "memory", "pci"}


class Inputs(OnNode[S], InSwarm[S], Generic[S]):
    """The inputs of ``Member``. ``proxmox`` is None without power control. ``describe`` enables the output ``description``.

    ``labels`` contains the labels from the settings, and the labels that the program has computed from ``label_rules``.
    """

    role: Role
    availability: Availability
    labels: dict[str, str]
    label_rules: NotRequired[dict[str, Any] | None]
    describe: NotRequired[bool | None]
    machine: S
    hardware: dict[str, Any]
    data_path_port: int
    data_path: str
    deadlines: dict[str, int]
    proxmox: dict[str, Any] | None
    adopted: NotRequired[bool]
    shared: NotRequired[bool | None]


class State(Inputs[str]):
    """The inputs and outputs. ``imported_as`` is an adopted node's host name. For ``declared``, see ``DECLARED``."""

    verdict: Verdict
    detail: str
    node_id: str
    engine_id: str
    imported_as: str
    declared: dict[str, Any]


class MemberProvider(Provider[State]):
    """The provider that joins or adopts a node, updates it in place, and drains it before it leaves.

    ``machine`` is the VM's ID. It is unknown exactly when the VM is replaced, which also replaces the member.
    ``hardware`` contains the settings that need a power cycle. This provider drains the node and performs that cycle.
    ``name_label`` is the value of the label ``proxmox-swarm.node``. A state without it gets one update that adds the label.
    """

    __module__ = state_name(__name__)
    watched = (
        "role",
        "availability",
        "labels",
        "label_rules",
        "verdict",
        "machine",
        "hardware",
        "managers",
        "name_label",
    )
    replacing = ("machine",)
    recorded_offline = ("managers",)  # The removal of an offline worker needs the current managers.
    defaults: ClassVar[Props] = {
        **dict.fromkeys(("data_path", "detail", "engine_id", "imported_as"), ""),
        "adopted": False,
        "declared": {},
        "hardware": {},
    }

    def watching(self, _olds: State, news: State) -> Iterable[str]:
        """Return the watched inputs. For an existing host they include its address and host key.

        After an address change, the host's engine may still advertise the old address. After a host key change, the host
        may have been reinstalled.
        """
        return (*self.watched, "address", "host_key", "may_be_offline") if news.get("ssh_port") else self.watched

    def record_offline(self, outputs: Props, changes: Props) -> dict[str, Any]:
        """Label a worker that becomes ``mayBeOffline`` while it is offline, and clear its ``unreachable`` verdict."""
        from proxmox_swarm.swarm.membership import labels

        found = {**outputs, **changes}
        if found.get("may_be_offline") and not outputs.get("may_be_offline"):
            swarm = swarm_of(found)
            deadline = swarm.deadline(found["deadlines"]["role"])
            labels.mark_may_be_offline(swarm.manager(deadline).engine, found["node_id"], deadline)
        return {**found, "verdict": "ok", "detail": ""} if found.get("verdict") == "unreachable" else found

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Record that the node is still declared, and whether it may join as a new, rebuilt or unhealthy member."""
        provider_run.current.declared.members.add(news["node"])
        if takeover.is_new("node", news["node"], olds) and not is_unknown([news.get("host_key"), news.get("labels")]):
            takeover.look_up(news, partial(_announce_takeover, news))
        if member_effects.is_rekeyed(olds, news) or olds.get("verdict") not in ("ok", "drifted"):
            provider_run.current.changing.node_id.add(news["node"])
        return CheckResult({**news}, [])

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and describe the node's steps for the preview.

        Before Pulumi deletes a VM, it calls this method with an unknown ``machine``, in a preview and in `up`. Raises
        RebuildRefused if the swarm would be lost with that VM, and VmNotFree if the VM must not be deleted.
        """
        news = self.load(member_facts.with_last_labels(olds, news))
        provider_run.current.compared.add(("node", news["node"]))
        found = super().on_diff(_id, olds, news)
        if is_unknown(news.get("machine")) and has_vm_credentials():
            require_removable(olds, quiet=True)
        if is_unknown(news.get("machine")) and only_manager.is_only_manager(olds):
            announce(Effect("node", news["node"], Impact.DOWN, only_manager.require_saved(olds)))
            return found
        if found.changes:
            same_node = member_facts.is_node(news, olds["node_id"]) if member_effects.is_rekeyed(olds, news) else None
            offline = provider_run.current.offline_managers.copy()
            for effect in member_effects.member_effects(olds, news, offline, same_node=same_node):
                announce(effect)
            node_data.announce_member_change(olds, news)
            provider_run.current.offline_managers.discard(news["node"])
        return found

    def on_create(self, props: State) -> CreateResult:
        """Join the node with a freshly read token, or adopt a node that is already in this swarm."""
        from proxmox_swarm.swarm.membership import lifecycle

        props = self.load({**props, "labels": member_facts.labels(props, must_answer=True)})
        state = lifecycle.reconcile(
            swarm_of(props),
            _spec(props),
            join_timeout=props["deadlines"]["join"],
            role_timeout=props["deadlines"]["role"],
        )
        say(props["node"], f"{state.role} {state.availability}")
        return CreateResult(
            props["node"], _outputs_with_declared(props, state) | member_facts.description(props, state.verdict, {})
        )

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Read the member's state and verdict. An unreachable node gets a verdict, and is never marked as deleted."""
        from proxmox_swarm.swarm.membership import lifecycle

        spec = _spec(self.load({**props, **props["declared"]}))
        state = lifecycle.observe(swarm_of(props), spec, props["node_id"], last=_state(props))
        outputs = _outputs(props, state) | member_facts.description(props, state.verdict, props)
        if props["hardware"] and state.verdict in ("ok", "drifted"):
            outputs["hardware"] = member_facts.hardware(props)
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "verdict", "name_label"))

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Bring the member to its declared state in place, whatever its current state is.

        A new list of managers and a missing name label do not involve the node itself, which may be offline.
        """
        from proxmox_swarm.swarm.membership import lifecycle, maintenance

        news = self.load(member_facts.with_last_labels(olds, news))
        if news["adopted"] and olds["imported_as"]:
            news = self.load({**news, "imported_as": olds["imported_as"]})
        differing = {key for key in self.watching(olds, news) if self._differs(key, olds, news)}
        if differing and differing <= ({"managers"} if olds.get("name_label") else {"managers", "name_label"}):
            if "name_label" in differing:
                _add_name_label(news, olds["node_id"])
            return UpdateResult(_outputs_with_declared(news, _state(olds)) | member_facts.last_description(olds))
        leaving = leaving_managers(olds)
        if olds["verdict"] == "unreachable":  # This run may have started the VM.
            wait_for_boot(news)
        if _needs_power_cycle(olds, news):
            wait_until_free(news)
            announce(
                Effect("node", news["node"], Impact.RESTART, "power cycle: drain, off, on, activate", Topic.RESTARTED)
            )
            maintenance.with_node_drained(
                swarm_of(news),
                target(news),
                lambda: power_cycle(news),
                drain_timeout=news["deadlines"]["drain"],
                back_timeout=news["deadlines"]["boot"],
                retiring=leaving,
            )
        news = self.load({**news, "labels": member_facts.labels(news, must_answer=False)})
        state = lifecycle.reconcile(
            swarm_of(news),
            _spec(news, former_labels=olds["declared"].get("labels") or {}),
            _state(olds),
            join_timeout=news["deadlines"]["join"],
            role_timeout=news["deadlines"]["role"],
            drain_timeout=news["deadlines"]["drain"],
            retiring=leaving,
        )
        return UpdateResult(_outputs_with_declared(news, state) | member_facts.description(news, state.verdict, olds))

    def on_delete(self, _id: str, props: State) -> None:
        """Drain the node, wait for its tasks, demote it, make it leave and remove it. Every step can be retried.

        The only manager does not leave: its engine is stopped, and its next VM continues as the same node.
        """
        from proxmox_swarm.swarm.membership import lifecycle

        # Check first: the VM is deleted next, and a node that has left can return only through a rebuild.
        require_removable(props)
        wait_until_free(props)
        leaving = leaving_managers(props)
        if only_manager.is_only_manager(props) and target(props) not in leaving:
            only_manager.stop_for_rebuild(props)
            return
        say(props["node"], LEAVING)
        lifecycle.remove(
            swarm_of(props),
            _spec(props),
            props["node_id"],
            drain_timeout=props["deadlines"]["drain"],
            role_timeout=props["deadlines"]["role"],
            retiring=leaving,
        )


def _announce_takeover(props: State, swarm: Swarm) -> None:
    """Announce what changes on a new member's node, if the swarm has that node already."""
    from proxmox_swarm.swarm.membership import labels

    spec = _spec(props)
    for node in swarm.manager(swarm.deadline(takeover.TIMEOUT)).engine.nodes():
        if node.is_ready and nodes.belongs_to(node, spec.target):
            actual = dict(zip(DECLARED, (node.role, *labels.observed(node, spec)), strict=True))
            fields = tuple(changed(actual, {key: props.get(key) for key in DECLARED}))
            drains = actual["availability"] != spec.availability == "drain"
            text = f"taken over as a {spec.role}{'; the drain stops its tasks' if drains else ''}"
            announce(
                Effect("node", props["node"], Impact.RESTART if drains else Impact.CHANGE, text, Topic.TAKEOVER, fields)
            )


def _add_name_label(props: State, node_id: str) -> None:
    """Label a node through a manager. Keep its manual changes, which a run without a refresh has not shown."""
    from proxmox_swarm.swarm.membership import labels

    swarm, spec = swarm_of(props), _spec(props)
    deadline = swarm.deadline(props["deadlines"]["role"])
    engine = swarm.manager(deadline).engine
    if (node := nodes.get(engine, node_id, deadline)) is not None:  # Otherwise it is labeled when it joins again.
        availability, actual = labels.observed(node, spec)
        labels.apply(
            engine, node_id, replace(spec, availability=cast(Availability, availability), labels=actual), deadline
        )


def _needs_power_cycle(olds: State, news: State) -> bool:
    """Return whether changed hardware is not in effect yet. The VM may have been restarted since it was changed."""
    old, new = plain(olds["hardware"]), plain(news["hardware"])
    keys = {key for key in {*old, *new} if old.get(key) != new.get(key)}
    return bool(keys) and (not keys <= SHOWN_AS_PENDING or is_pending(news))


def _spec(props: State, *, former_labels: Props | None = None) -> MemberSpec:
    return MemberSpec(
        target=target(props),
        role=props["role"],
        availability=props["availability"],
        labels=dict(props["labels"]),
        data_path_port=props["data_path_port"],
        data_path=props["data_path"],
        adopted=props["adopted"],
        undeclared=tuple(sorted(set(former_labels or {}) - set(props["labels"]))),
        imported_as="" if props.get("shared") else props["imported_as"],  # An existing host's owner may rename it.
        shared=bool(props.get("shared")),
    )


def _state(props: State) -> MemberState:
    return MemberState(
        verdict=props["verdict"],
        detail=props["detail"],
        node_id=props["node_id"],
        role=props["role"],
        availability=props["availability"],
        labels=dict(props["labels"]),
        engine_id=props["engine_id"],
    )


def _outputs(props: State, state: MemberState) -> dict[str, Any]:
    return {
        **{key: value for key, value in props.items() if key != "leaderless"},
        **({"leaderless": True} if state.leaderless else {}),
        **({"imported_as": state.hostname} if props["adopted"] and state.hostname else {}),
        "verdict": state.verdict,
        "detail": state.detail,
        "node_id": state.node_id,
        "engine_id": state.engine_id,
        "role": state.role,
        "availability": state.availability,
        "labels": dict(state.labels),
    }


def _outputs_with_declared(props: State, state: MemberState) -> dict[str, Any]:
    return {**_outputs(props, state), "declared": {key: value for key, value in props.items() if key in DECLARED}}


class Member(Resource, module="swarm", name="Member"):
    """A node of the swarm. Outputs: ``node_id``, ``verdict`` with ``detail``, and the actual role, availability and labels.

    ``engine_id`` distinguishes a rebuilt machine from a machine that left the swarm.
    """

    node_id: pulumi.Output[str]
    engine_id: pulumi.Output[str]
    verdict: pulumi.Output[str]
    detail: pulumi.Output[str]
    role: pulumi.Output[str]
    availability: pulumi.Output[str]
    labels: pulumi.Output[dict[str, str]]
    description: pulumi.Output[dict[str, Any] | None]

    def __init__(
        self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs[pulumi.Input[str]]]
    ) -> None:
        outputs = {"verdict": "ok", "detail": None, "node_id": None, "engine_id": None, "description": None}
        own = {"adopted": inputs.get("adopted") or None, "name_label": inputs["node"]}
        super().__init__(MemberProvider(), name, {**inputs, **own, **outputs}, opts)
