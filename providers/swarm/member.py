"""``Member``: one node's membership of the swarm, for the whole of its life."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support import only_manager, plan_words
from proxmox_swarm.providers.support.base import Props, Provider, say, swarm_of, target, targets
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.power_cycle import (
    is_pending,
    power_cycle,
    require_removable,
    wait_for_boot,
    wait_until_free,
)
from proxmox_swarm.providers.workarounds import declared_now, unknown_outputs
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState

if TYPE_CHECKING:
    from proxmox_swarm.swarm.membership import lifecycle, maintenance
else:
    maintenance = Lazy("proxmox_swarm.swarm.membership.maintenance")
    lifecycle = Lazy("proxmox_swarm.swarm.membership.lifecycle")

INPUTS = (
    "node",
    "address",
    "user",
    "host_key",
    "managers",
    "cluster_id",
    "role",
    "availability",
    "labels",
    "machine",
    "hardware",
    "data_path_port",
    "data_path",
    "deadlines",
    "proxmox",
    "adopted",
    "verdict",
)
#: What may be found otherwise than it was declared. Outputs hold both, or a second refresh would take drift for declared.
DECLARED = ("role", "availability", "labels")
#: Hardware that Proxmox VE lists as pending until it is in force. The rest is applied by the guest, when it boots.
SHOWN_AS_PENDING = {"cpu", "cpu_type", "memory"}


class MemberProvider(Provider):
    """Joins, adopts, changes in place, and leaves in good order.

    ``machine`` is the VM's id: unknown exactly when the VM is being replaced, and then so is the member.
    ``hardware`` is what a running machine takes over only by a power cycle, which happens here, with the node drained.
    """

    watched = ("role", "availability", "labels", "verdict", "machine", "hardware", "managers")
    replacing = ("machine",)

    def check(self, _olds: dict[str, Any], news: dict[str, Any]) -> CheckResult:
        """Remember that the node is declared still, and whether it may join: as a new, rebuilt or unhealthy member."""
        declared_now.declare_member(news["node"])
        if _olds.get("verdict") not in ("ok", "drifted"):
            unknown_outputs.expect_change("node_id", news["node"])
        return CheckResult(news, [])

    def diff(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> DiffResult:
        """As every provider's, and in words what it means for the node: preview shows them.

        Pulumi asks with an unknown ``machine`` before it deletes a VM, in a preview and in `up`. Raises RebuildRefused then,
        where the swarm would be lost with that VM.
        """
        found = super().diff(_id, _olds, _news)
        if is_unknown(_news.get("machine")) and only_manager.is_only(_olds):
            say(_news["node"], only_manager.require_saved(_olds))
            return found
        if found.changes:
            if words := plan_words.of_member(_olds, _news, declared_now.away()):
                say(_news["node"], words)
            declared_now.mark_reconciled(_news["node"])
        return found

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Join with a token fetched at this moment, or adopt a node that is in this swarm already."""
        state = lifecycle.reconcile(
            swarm_of(props), _spec(props), join_timeout=_deadline(props, "join"), role_timeout=_deadline(props, "role")
        )
        say(props["node"], f"{state.role} {state.availability}")
        return CreateResult(props["node"], _declared(props, state))

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """A verdict on the member. A host that does not answer is a verdict too, and never 'gone'."""
        spec = _spec({**props, **(props.get("declared") or {})})
        state = lifecycle.observe(swarm_of(props), spec, props["node_id"], last=_state(props))
        outputs = _outputs(props, state)
        return ReadResult(id_, outputs, inputs={key: outputs[key] for key in INPUTS if key in outputs})

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """Bring the member to what is declared, in place, whatever became of it.

        Where only the list of managers is another one it is written down, and the node is not asked: it may be down.
        """
        if _news.get("adopted") and _olds.get("imported_as"):
            _news = {**_news, "imported_as": _olds["imported_as"]}
        if [key for key in self.watched if self._differs(key, _olds, _news)] == ["managers"]:
            return UpdateResult(_declared(_news, _state(_olds)))
        spec = _spec(_news, formerly=(_olds.get("declared") or {}).get("labels") or {})
        managers = targets(_news["managers"])
        leaving = declared_now.leaving(_olds["managers"])
        if _olds["verdict"] == "unreachable":  # this run may have started it
            wait_for_boot(_news)
        if _needs_power_cycle(_olds, _news):
            wait_until_free(_news)
            say(spec.target.node, "power cycle: drain, off, on, activate")
            maintenance.with_node_drained(
                Swarm(managers, _news["cluster_id"]),
                spec.target,
                lambda: power_cycle(_news),
                drain_timeout=_deadline(_news, "drain"),
                back_timeout=_deadline(_news, "boot"),
                retiring=leaving,
            )
        state = lifecycle.reconcile(
            Swarm(managers, _news["cluster_id"]),
            spec,
            _state(_olds),
            join_timeout=_deadline(_news, "join"),
            role_timeout=_deadline(_news, "role"),
            retiring=leaving,
        )
        return UpdateResult(_declared(_news, state))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Drain, wait for its tasks, demote, leave, remove; every step can be taken again after a kill.

        The only manager does not leave: its engine is stopped, and its next machine continues as the same node.
        """
        # The machine goes next, and a node that has left comes back only by being made anew.
        require_removable(_props)
        wait_until_free(_props)
        leaving = declared_now.leaving(_props["managers"])
        if only_manager.is_only(_props) and target(_props) not in leaving:
            only_manager.stop_for_rebuild(_props)
            return
        say(_props["node"], "drain, leave")
        lifecycle.remove(
            swarm_of(_props),
            _spec(_props),
            _props["node_id"],
            drain_timeout=_deadline(_props, "drain"),
            role_timeout=_deadline(_props, "role"),
            retiring=leaving,
        )


def _needs_power_cycle(olds: Props, news: Props) -> bool:
    """Whether changed hardware is not in force yet: the machine may have been started since its VM was changed."""
    old, new = plain(olds.get("hardware")) or {}, plain(news["hardware"])
    changed = {key for key in {*old, *new} if old.get(key) != new.get(key)}
    return bool(changed) and (not changed <= SHOWN_AS_PENDING or is_pending(news))


def _spec(props: Props, *, formerly: Props | None = None) -> MemberSpec:
    return MemberSpec(
        target=target(props),
        role=props["role"],
        availability=props["availability"],
        labels=dict(props["labels"]),
        data_path_port=int(props["data_path_port"]),
        data_path=props.get("data_path") or "",
        adopted=bool(props.get("adopted")),
        undeclared=tuple(sorted(set(formerly or {}) - set(props["labels"]))),
        imported_as=props.get("imported_as") or "",
    )


def _state(props: Props) -> MemberState:
    return MemberState(
        verdict=props["verdict"],
        detail=props.get("detail") or "",
        node_id=props["node_id"],
        role=props["role"],
        availability=props["availability"],
        labels=dict(props["labels"]),
        engine_id=props.get("engine_id") or "",
    )


def _outputs(props: Props, state: MemberState) -> dict[str, Any]:
    return {
        **{key: value for key, value in props.items() if key != "leaderless"},
        **({"leaderless": True} if state.leaderless else {}),
        **({"imported_as": state.hostname} if props.get("adopted") and state.hostname else {}),
        "verdict": state.verdict,
        "detail": state.detail,
        "node_id": state.node_id,
        "engine_id": state.engine_id,
        "role": state.role,
        "availability": state.availability,
        "labels": dict(state.labels),
    }


def _declared(props: Props, state: MemberState) -> dict[str, Any]:
    return {**_outputs(props, state), "declared": {key: props[key] for key in DECLARED}}


def _deadline(props: Props, name: str) -> float:
    return float(props["deadlines"][name])


class Member(Resource, module="swarm", name="Member"):
    """A node of the swarm. Outputs: ``node_id`` (the swarm's), ``verdict`` with ``detail``, and what was found.

    ``engine_id`` is how a rebuilt machine is told from one that left.
    """

    node_id: pulumi.Output[str]
    engine_id: pulumi.Output[str]
    verdict: pulumi.Output[str]
    detail: pulumi.Output[str]
    role: pulumi.Output[str]
    availability: pulumi.Output[str]
    labels: pulumi.Output[dict[str, str]]

    def __init__(
        self,
        name: str,
        *,
        node: str,
        address: str,
        user: str,
        host_key: pulumi.Input[str],
        managers: list[dict[str, pulumi.Input[str]]],
        cluster_id: pulumi.Input[str],
        role: str,
        availability: str,
        labels: dict[str, str],
        machine: pulumi.Input[str],
        hardware: dict[str, Any],
        data_path_port: int,
        data_path: str,
        deadlines: dict[str, int],
        proxmox: dict[str, Any],
        adopted: bool = False,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            MemberProvider(),
            name,
            {
                "node": node,
                "address": address,
                "user": user,
                "host_key": host_key,
                "managers": managers,
                "cluster_id": cluster_id,
                "role": role,
                "availability": availability,
                "labels": labels,
                "machine": machine,
                "hardware": hardware,
                "data_path_port": data_path_port,
                "data_path": data_path,
                "deadlines": deadlines,
                "proxmox": proxmox,
                "adopted": adopted or None,
                "verdict": "ok",
                "detail": None,
                "node_id": None,
                "engine_id": None,
            },
            opts,
        )
