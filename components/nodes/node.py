"""``SwarmNode``: the resources of one node, from its machine to its membership."""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from typing import Literal, cast

import pulumi

from proxmox_swarm.components.features import FEATURES
from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Machine, Resources
from proxmox_swarm.components.nodes.manager_change import ManagerChange
from proxmox_swarm.providers.nodes.host_state import HostState
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.swarm.restored_state import RestoredState
from proxmox_swarm.providers.swarm.saved_state import SavedState


class SwarmNode(FeatureNode):
    """One node, declared in four steps: ``declare_machine``, ``configure_host``, ``prepare`` and ``join``.

    The caller decides what each step waits for. This is a plain class, because a component would change every URN.
    If the node is the only manager, the Raft state is saved before its machine changes, and restored before it joins.

    Args:
        machine: The VM or existing host that the node runs on.
        parent: The parent of the node's resources.
        managers: The SSH login of each manager.
        established: Whether the swarm exists already.
        change: The run's change of managers, if any.
        replaced_engine: The installed Docker Engine version, if this run upgrades it.
        fact_labels: The labels that the node's label rules produced when the program read its facts.
    """

    member: Member

    def __init__(
        self,
        machine: Machine,
        parent: pulumi.Resource,
        managers: list[dict[str, pulumi.Input[str]]],
        *,
        established: bool,
        change: ManagerChange | None = None,
        replaced_engine: str | None = None,
        fact_labels: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(machine, parent, managers, established=established)
        is_alone = self.spec.role == "manager" and len(managers) == 1
        #: Whether the node gets the Raft state from the former managers, and is the only manager after this run.
        self._takes_over = is_alone and established and change is not None and change.keeps_no_manager
        self.is_only_manager = is_alone and not self._takes_over
        #: The resources that may install packages after the join. Wait for them: apt serves one caller at a time.
        self.installing: Resources = []
        self._replaced_engine = replaced_engine
        self._fact_labels = fact_labels or {}
        self._data_path = self.spec.data_path_address(self.settings.cluster.data_path)
        self._saved: SavedState | None = None

    def declare_machine(self, after: Resources) -> None:
        """Declare the machine. For the only manager, first declare the resource that saves the Raft state."""
        if self.is_only_manager and not self.machine.shared:
            self._saved = self._save_state([], established=self.established)
        self.machine.declare(after, first=[self._saved] if self._saved else [])

    def configure_host(self, after: Resources) -> None:
        """Declare the node's system configuration: SSH keys, data disk, Docker Engine and OS settings."""
        settings, machine = self.settings, self.machine
        dns, apt_cache, docker = settings.os.dns, settings.os.apt_cache, settings.docker
        self.host = HostState(
            self.name,
            node=self.name,
            address=self.spec.address,
            user=machine.node.user,
            host_key=machine.host_key,
            may_be_offline=self.address.get("may_be_offline"),
            ssh_port=self.address.get("ssh_port"),
            managers=self.managers,
            machine=machine.id,
            wanted={
                "daemon": docker.daemon if machine.adopted else docker.daemon_json,
                "dns_servers": dns.servers if dns else [],
                "dns_search": dns.search if dns else [],
                "apt_cache": apt_cache.url if apt_cache else None,
                "prune": docker.prune,
                "sysctl": settings.os.sysctl or None,
                "modules": settings.os.modules or None,
            },
            disk=machine.data_disk,
            docker=docker.version,
            repository=docker.repository.plain() if docker.repository else None,
            deadlines=settings.deadlines.plain(),
            proxmox=machine.control,
            adopted=machine.adopted,
            shared=machine.shared or None,
            replaced_engine=self._replaced_engine,
            keys=settings.access.keys,
            first_keys=machine.first_keys,
            opts=pulumi.ResourceOptions(parent=machine.parent, depends_on=list(after), delete_before_replace=True),
        )

    def prepare(self, after: Resources) -> Resources:
        """Declare the resources that the node needs before it runs tasks. Return everything that the join waits for."""
        after = [self.host, *after]
        after = [*after, *self._declare_features("before_join", after)]
        if self._saved is None:
            return after
        # The restore comes last, because the swarm starts its tasks as soon as it has its Raft state.
        return [*after, self._restore_state(self._saved, after)]

    def join(self, cluster_id: pulumi.Input[str], opts: pulumi.ResourceOptions) -> Member:
        """Declare the membership and the host features that follow it. The node's ``MemberGroup`` calls this."""
        settings, spec, machine = self.settings, self.spec, self.machine
        departure = machine.departure(self.managers, cluster_id, cast(Resources, opts.depends_on or []))
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(depends_on=list(departure)))
        self.member = Member(
            self.name,
            node=self.name,
            address=spec.address,
            user=machine.node.user,
            host_key=machine.host_key,
            may_be_offline=self.address.get("may_be_offline"),
            ssh_port=self.address.get("ssh_port"),
            managers=self.managers,
            cluster_id=cluster_id,
            role=spec.role,
            availability=spec.availability,
            labels={**self._fact_labels, **spec.labels},
            label_rules=spec.rules_in_force or None,
            describe=machine.capacity is None or None,
            machine=machine.id,
            hardware=machine.hardware,
            data_path_port=settings.cluster.data_path_port,
            data_path=self._data_path,
            deadlines=settings.deadlines.plain(),
            proxmox=machine.control,
            adopted=machine.adopted,
            shared=machine.shared or None,
            opts=opts,
        )
        self.installing = self._declare_features("after_join", [self.member])
        if self._takes_over and not machine.shared:
            # They have nothing to do in this run. Without them, the next preview would not be empty.
            saved = self._save_state([self.member], established=False)
            self._restore_state(saved, [saved])
        return self.member

    def _save_state(self, after: Resources, *, established: bool) -> SavedState:
        return SavedState(
            self.name,
            at=self.address,
            data_path=self._data_path,
            rebuilt_for=self.machine.replace_trigger,
            established=established,
            proxmox=self.machine.control,
            opts=pulumi.ResourceOptions(parent=self.parent, depends_on=list(after)),
        )

    def _restore_state(self, saved: SavedState, after: Resources) -> RestoredState:
        return RestoredState(
            self.name,
            at=self.address,
            machine=self.machine.id,
            copy_id=saved.copy_id,
            deadlines=self.settings.deadlines.plain(),
            proxmox=self.machine.control,
            opts=pulumi.ResourceOptions(parent=self.parent, depends_on=list(after), delete_before_replace=True),
        )

    def _declare_features(self, phase: Literal["before_join", "after_join"], after: Resources) -> Resources:
        """Declare the host features of one phase. Each feature waits for the previous features."""
        declared: list[pulumi.Resource] = []
        for feature in FEATURES:
            if declare := getattr(import_module(f"proxmox_swarm.components.features.{feature.name}"), phase, None):
                resources = declare(self, [*after, *declared])
                self.features[feature.name] += resources
                declared += resources
        return declared
