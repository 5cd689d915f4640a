"""``Member``: one node's membership of the swarm, for the whole of its life."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, ClassVar, Generic, NotRequired, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.steps import LEAVING
from proxmox_swarm.providers.support import member_facts, only_manager, plan_words
from proxmox_swarm.providers.support.base import InSwarm, OnNode, Props, Provider, S, inputs_of, say, swarm_of, target
from proxmox_swarm.providers.support.power_cycle import (
    is_pending,
    power_cycle,
    require_removable,
    wait_for_boot,
    wait_until_free,
)
from proxmox_swarm.providers.workarounds import declared_now, unknown_outputs
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.swarm.membership.member import Availability, MemberSpec, MemberState, Role, Verdict

#: Fields that can drift. Outputs hold the declared and the found value, or a second refresh would take drift for declared.
DECLARED = ("role", "availability", "labels")
#: Hardware that Proxmox VE lists as pending until it is in force. The rest is applied by the guest, when it boots.
SHOWN_AS_PENDING = {"cpu", "cpu_type", "memory", "pci"}


class Inputs(OnNode[S], InSwarm[S], Generic[S]):
    """``proxmox`` is None for a machine without power control. ``describe`` asks for the output ``description``.

    ``labels`` has the written ones, and those of ``label_rules`` that the program has read.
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
    """``imported_as`` is the host name that an adopted node had. For ``declared`` see ``DECLARED``."""

    verdict: Verdict
    detail: str
    node_id: str
    engine_id: str
    imported_as: str
    declared: dict[str, Any]


class MemberProvider(Provider[State]):
    """Joins, adopts, changes in place, and leaves in good order.

    ``machine`` is the VM's id: unknown exactly when the VM is being replaced, and then so is the member.
    ``hardware`` is what a running machine takes over only by a power cycle, which happens here, with the node drained.
    """

    watched = ("role", "availability", "labels", "label_rules", "verdict", "machine", "hardware", "managers")
    replacing = ("machine",)
    recorded_offline = ("managers",)  # a removal goes through them
    defaults: ClassVar[Props] = {
        **dict.fromkeys(("data_path", "detail", "engine_id", "imported_as"), ""),
        "adopted": False,
        "declared": {},
        "hardware": {},
    }

    def watching(self, _olds: State, news: State) -> Iterable[str]:
        """An existing host at another address is the same machine, whose engine may still advertise the former one.

        One with another key may have been reinstalled.
        """
        return (*self.watched, "address", "host_key", "may_be_offline") if news.get("ssh_port") else self.watched

    def record_offline(self, outputs: Props, changes: Props) -> dict[str, Any]:
        """Label a worker that is declared ``mayBeOffline`` while it is off. That it does not answer is no fault now."""
        from proxmox_swarm.swarm.membership import labels

        found = {**outputs, **changes}
        if found.get("may_be_offline") and not outputs.get("may_be_offline"):
            swarm = swarm_of(found)
            limit = swarm.deadline(found["deadlines"]["role"])
            labels.mark_may_be_offline(swarm.manager(limit).engine, found["node_id"], limit)
        return {**found, "verdict": "ok", "detail": ""} if found.get("verdict") == "unreachable" else found

    def check(self, olds: State, news: State) -> CheckResult:
        """Remember that the node is declared still, and whether it may join: as a new, rebuilt or unhealthy member."""
        declared_now.run.members.add(news["node"])
        rekeyed = news.get("shared") and olds.get("host_key") != news["host_key"]
        if rekeyed or olds.get("verdict") not in ("ok", "drifted"):
            unknown_outputs.expect_change("node_id", news["node"])
        return CheckResult({**news}, [])

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and describe the node's steps for the preview.

        Pulumi asks with an unknown ``machine`` before it deletes a VM, in a preview and in `up`. Raises RebuildRefused then,
        where the swarm would be lost with that VM.
        """
        news = self.load(member_facts.with_last_labels(olds, news))
        found = super().diff(_id, olds, news)
        if is_unknown(news.get("machine")) and only_manager.is_only(olds):
            say(news["node"], only_manager.require_saved(olds))
            return found
        if found.changes:
            if words := plan_words.of_member(olds, news, declared_now.run.offline_managers.copy()):
                say(news["node"], words)
            declared_now.run.offline_managers.discard(news["node"])
        return found

    def create(self, props: State) -> CreateResult:
        """Join with a token fetched at this moment, or adopt a node that is in this swarm already."""
        from proxmox_swarm.swarm.membership import lifecycle

        props = self.load({**props, "labels": member_facts.labels(props, must_answer=True)})
        state = lifecycle.reconcile(
            swarm_of(props),
            _spec(props),
            join_timeout=props["deadlines"]["join"],
            role_timeout=props["deadlines"]["role"],
        )
        say(props["node"], f"{state.role} {state.availability}")
        return CreateResult(props["node"], _declared(props, state) | member_facts.description(props, state.verdict, {}))

    def read(self, id_: str, props: State) -> ReadResult:
        """A verdict on the member. A host that does not answer is a verdict too, and never 'gone'."""
        from proxmox_swarm.swarm.membership import lifecycle

        spec = _spec(self.load({**props, **props["declared"]}))
        state = lifecycle.observe(swarm_of(props), spec, props["node_id"], last=_state(props))
        outputs = _outputs(props, state) | member_facts.description(props, state.verdict, props)
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "verdict"))

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Bring the member to what is declared, in place, whatever became of it.

        Where only the list of managers is another one it is written down, and the node is not asked: it may be down.
        """
        from proxmox_swarm.swarm.membership import lifecycle, maintenance

        news = self.load(member_facts.with_last_labels(olds, news))
        if news["adopted"] and olds["imported_as"]:
            news = self.load({**news, "imported_as": olds["imported_as"]})
        if [key for key in self.watching(olds, news) if self._differs(key, olds, news)] == ["managers"]:
            return UpdateResult(_declared(news, _state(olds)) | member_facts.last_description(olds))
        leaving = declared_now.run.leaving(olds["managers"])
        if olds["verdict"] == "unreachable":  # this run may have started it
            wait_for_boot(news)
        if _needs_power_cycle(olds, news):
            wait_until_free(news)
            say(news["node"], "power cycle: drain, off, on, activate")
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
            _spec(news, formerly=olds["declared"].get("labels") or {}),
            _state(olds),
            join_timeout=news["deadlines"]["join"],
            role_timeout=news["deadlines"]["role"],
            retiring=leaving,
        )
        return UpdateResult(_declared(news, state) | member_facts.description(news, state.verdict, olds))

    def delete(self, _id: str, props: State) -> None:
        """Drain, wait for its tasks, demote, leave, remove; every step can be taken again after a kill.

        The only manager does not leave: its engine is stopped, and its next machine continues as the same node.
        """
        from proxmox_swarm.swarm.membership import lifecycle

        # The machine goes next, and a node that has left comes back only by a rebuild.
        require_removable(props)
        wait_until_free(props)
        leaving = declared_now.run.leaving(props["managers"])
        if only_manager.is_only(props) and target(props) not in leaving:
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


def _needs_power_cycle(olds: State, news: State) -> bool:
    """Whether changed hardware is not in force yet: the machine may have been started since its VM was changed."""
    old, new = plain(olds["hardware"]), plain(news["hardware"])
    changed = {key for key in {*old, *new} if old.get(key) != new.get(key)}
    return bool(changed) and (not changed <= SHOWN_AS_PENDING or is_pending(news))


def _spec(props: State, *, formerly: Props | None = None) -> MemberSpec:
    return MemberSpec(
        target=target(props),
        role=props["role"],
        availability=props["availability"],
        labels=dict(props["labels"]),
        data_path_port=props["data_path_port"],
        data_path=props["data_path"],
        adopted=props["adopted"],
        undeclared=tuple(sorted(set(formerly or {}) - set(props["labels"]))),
        imported_as="" if props.get("shared") else props["imported_as"],  # its owner may rename it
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


def _declared(props: State, state: MemberState) -> dict[str, Any]:
    return {**_outputs(props, state), "declared": {key: value for key, value in props.items() if key in DECLARED}}


class Member(Resource, module="swarm", name="Member"):
    """A node of the swarm. Outputs: ``node_id`` (the swarm's), ``verdict`` with ``detail``, and what was found.

    ``engine_id`` distinguishes a rebuilt machine from one that left.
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
        super().__init__(MemberProvider(), name, {**inputs, "adopted": inputs.get("adopted") or None, **outputs}, opts)
