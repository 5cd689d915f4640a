"""``SwarmCluster``: machines, managers and workers in one graph."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import pulumi

from proxmox_swarm.components.internal import inputs, node_firewall, node_hooks, node_mounts, order, shared_files
from proxmox_swarm.components.internal.directory import admit_people
from proxmox_swarm.components.machines.proxmox import high_availability, rebuild
from proxmox_swarm.components.machines.proxmox.images import HostImages
from proxmox_swarm.components.machines.proxmox.virtual_machine import VirtualMachine, VirtualMachineArgs
from proxmox_swarm.components.manager_quorum import ManagerQuorum
from proxmox_swarm.components.node_ref import NodeRef, UnknownNode
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.components.worker_pool import WorkerPool
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.providers.nodes.first_boot import FirstBoot
from proxmox_swarm.providers.nodes.gluster_server import GlusterServer
from proxmox_swarm.providers.nodes.host_state import HostState
from proxmox_swarm.providers.nodes.virtual_ip import VirtualIp
from proxmox_swarm.providers.swarm.ca_rotation import CaRotation
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.swarm.restored_state import RestoredState
from proxmox_swarm.providers.swarm.saved_state import SavedState
from proxmox_swarm.providers.swarm.undeclared import Undeclared
from proxmox_swarm.providers.workloads.service import Service
from proxmox_swarm.settings.model import Node, Settings

if TYPE_CHECKING:
    from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade

After = Sequence[pulumi.Resource]


class SwarmCluster(pulumi.ComponentResource):
    """A Docker Swarm on Proxmox VE.

    ``established`` says which of two shapes the graph has. Before the cluster stands: machines in lanes, managers in
    series, workers side by side. Afterwards: managers one after the other, then workers in lanes, each node back before
    the next of its lane is touched, in the order of :func:`order.rolling` with ``first`` in front and those that are not
    ``there`` yet side by side. Going from one shape to the other changes no resource. ``engines`` are upgraded on the way.
    ``datastores`` are those that the last ``up`` declared nodes on; nodes that this run leaves alone (``left``) keep theirs.
    ``folders`` are those that stacks have on GlusterFS's volumes. The first-boot files of the nodes in ``rekeyed`` are
    overwritten with the declared SSH keys. ``file_stems`` and ``file_endings`` come from :mod:`rebuild`.

    A swarm's only manager has the swarm's state saved before its machine and restored after it. The swarm's own resources
    come after that, so that a run can start the manager, or finish its rebuild, before it needs a quorum.
    """

    def __init__(
        self,
        name: str,
        settings: Settings,
        *,
        endpoint: str,
        established: bool,
        there: Container[str] | None = None,
        first: Sequence[str] = (),
        engines: Upgrade | None = None,
        datastores: Mapping[str, str] | None = None,
        left: Container[str] = (),
        file_endings: Mapping[str, str] | None = None,
        file_stems: Mapping[str, str] | None = None,
        folders: Mapping[str, list[str]] | None = None,
        rekeyed: Container[str] = (),
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        if settings.os.firewall is not None and settings.os.firewall.proxmox:
            from proxmox_swarm.components.machines.proxmox import firewall as proxmox_firewall

            proxmox_firewall.require_own_cards(settings)
        super().__init__("swarm:index:SwarmCluster", name, None, opts)
        self.settings = settings
        self._engines = engines
        self._datastores = datastores
        self._left = left
        self._file_endings = file_endings or {}
        self._file_stems = file_stems or {}
        self._rekeyed = rekeyed
        self.members: dict[str, Member] = {}
        #: What installs packages on a node that is in the swarm, perhaps: apt serves one at a time.
        self._installing: dict[str, list[pulumi.Resource]] = {name: [] for name in settings.nodes}
        self._file_servers: dict[str, GlusterServer] = {}
        self._provider = inputs.proxmox_provider(settings, endpoint, self)
        self._images = HostImages(settings, self._provider, self)
        self._first_boots = {node.name: self._first_boot(node) for node in settings.nodes.values() if not node.adopted}
        self._managers = [self._address(node) for node in settings.managers]
        self._machines: dict[str, VirtualMachine] = {}
        self._hosts: dict[str, HostState] = {}
        self._established = established
        self._only_manager = settings.managers[0] if len(settings.managers) == 1 else None
        self._saved = self._save_state(self._only_manager) if self._only_manager else None
        if established:
            self._roll(there, first)
        else:
            self._bring_up()
        high_availability.keep_apart(
            settings, [self._machines[node.name].ha for node in settings.managers], self._provider, self
        )
        self._share_address()
        self._volumes = shared_files.volumes(
            settings,
            folders or {},
            self._file_servers,
            self._address,
            pulumi.ResourceOptions(parent=self, deleted_with=self.cluster),
        )
        after = {name: [member, *self._installing[name]] for name, member in self.members.items()}
        admit_people(settings, self._machine_address, self._machines, after, self)
        self.undeclared = self._look_for_others()
        self.ca = self._rotate_ca()
        self.register_outputs({"clusterId": self.cluster.cluster_id})

    @property
    def cluster(self) -> Any:
        """The swarm's own resource."""
        return self._quorum.cluster

    @property
    def autolock(self) -> Any:
        """The lock of the managers."""
        return self._quorum.autolock

    @property
    def host_keys(self) -> dict[str, pulumi.Output[str]]:
        """The SSH host public key of each node, by name."""
        return {name: pulumi.Output.from_input(self._host_key(node)) for name, node in self.settings.nodes.items()}

    @property
    def datastores(self) -> Mapping[str, str]:
        """The datastore that each node is declared on, for the next ``up``."""
        last = self._datastores or {}
        declared = {name: str(node.datastore) for name, node in self.settings.nodes.items()}
        return {name: last.get(name, now) if name in self._left else now for name, now in declared.items()}

    def ref(self, declared: Sequence[DeclaredNode] = ()) -> SwarmRef:
        """This swarm, for what is put into it."""
        return SwarmRef(
            managers=self._managers,
            cluster_id=self.cluster.cluster_id,
            nodes=[self._address(node) for node in self.settings.nodes.values()],
            declared=declared,
            members=self.members,
            keep_old_versions=self.settings.cluster.keep_old_versions,
            gone_with=self.cluster,
            ready=self._volumes,
            find_node=self.node,
        )

    def node(self, name: str) -> NodeRef:
        """One node, for ``NodeCommand`` and other resources of your own. Raises UnknownNode."""
        if name not in self.members:
            raise UnknownNode(name, self.settings.nodes)
        node, member = self.settings.nodes[name], self.members[name]
        return NodeRef(
            name=name,
            address=node.address,
            user=self.settings.access.user,
            host_key=self._host_key(node),
            engine_id=member.engine_id,
            # Hooks and the virtual IP may install packages, and apt serves one caller at a time.
            ready=[member, *self._installing[name]],
        )

    def run_after_up(self, services: Sequence[Service]) -> None:
        """Have the nodes' last hooks run when these are up, and all members."""
        after = [*self.members.values(), *services]
        for node in self.settings.nodes.values():
            node_hooks.after_up(
                self.settings,
                node,
                self._machine_address(node),
                self._machines[node.name].machine,
                {name: member.node_id for name, member in self.members.items()},
                [service.written for service in services],
                pulumi.ResourceOptions(parent=self, depends_on=after, delete_before_replace=True),
            )

    def _host_key(self, node: Node) -> pulumi.Input[str]:
        if node.adopted and node.host_key:
            return node.host_key
        return self._first_boots[node.name].host_public_key

    def _bring_up(self) -> None:
        nodes = self.settings.nodes
        for name, previous in order.lanes(nodes.values(), self.settings.proxmox.parallel).items():
            self._make_machine(nodes[name], [self._machines[previous].vm] if previous else [])
        hosts = self._hosts = {name: self._set_host(node, []) for name, node in nodes.items()}
        before: After = []
        if only := self._only_manager:
            before = [self._join_first(only)]
        else:
            self._quorum = self._make_quorum([hosts[node.name] for node in self.settings.managers])
            for node in self.settings.managers:
                before = [self._join(node, self._prepare(node, [hosts[node.name], *before]))]
        for node in self.settings.workers:
            self._join(node, self._prepare(node, [hosts[node.name], *before]))

    def _roll(self, there: Container[str] | None, first: Sequence[str]) -> None:
        settings = self.settings
        turns = order.rolling(
            settings.nodes.values(),
            unavailable=settings.rolling.max_unavailable,
            parallel=settings.proxmox.parallel,
            preferred=first,
            there=there,
            last=self._engines.managers_last if self._engines else (),
            copies=settings.file_servers,
        )
        # An upgrade of the engines takes the workers first, and they need the swarm.
        if (only := self._only_manager) and only.name == next(iter(turns)):
            self._make_machine(only, [])
            self._hosts[only.name] = self._set_host(only, [])
            self._join_first(only)
        else:
            self._quorum = self._make_quorum([])
        for name, waits_for in turns.items():
            if name in self.members:
                continue
            node = settings.nodes[name]
            before = [self.members[other] for other in waits_for]
            self._make_machine(node, before)
            host = self._hosts[name] = self._set_host(node, [self._quorum.autolock, self._quorum.settings, *before])
            self._join(node, self._prepare(node, [host, *before]))

    def _join_first(self, node: Node) -> Member:
        """The swarm's own resources after its only manager is prepared, then that manager's membership."""
        prepared = self._prepare(node, [self._hosts[node.name]])
        self._quorum = self._make_quorum(prepared)
        return self._join(node, prepared)

    def _save_state(self, node: Node) -> SavedState:
        first_boot = self._first_boots.get(node.name)
        return SavedState(
            node.name,
            at=self._address(node),
            data_path=node.data_path_address(self.settings.cluster.data_path),
            rebuilt_for={**inputs.rebuilt_for(self.settings, node), "first_boot": first_boot and first_boot.digest},
            established=self._established,
            proxmox=inputs.machine_api(self.settings, node),
            opts=pulumi.ResourceOptions(parent=self),
        )

    def _share_address(self) -> None:
        """The virtual IP, on every manager once it is in the swarm."""
        shared = self.settings.cluster.virtual_ip
        if shared is None:
            return
        for node in self.settings.managers:
            holder = VirtualIp(
                node.name,
                at=self._machine_address(node),
                machine=self._machines[node.name].machine,
                virtual=str(shared.address),
                prefix=node.nics[0].prefix,
                port=shared.port,
                peers=[manager.address for manager in self.settings.managers],
                install_timeout=self.settings.deadlines.boot,
                opts=pulumi.ResourceOptions(
                    parent=self, depends_on=[self.members[node.name]], delete_before_replace=True
                ),
            )
            self._installing[node.name].append(holder)

    def _rotate_ca(self) -> CaRotation:
        """Last of all: it takes every member, and one that is down would hold it up for ever."""
        return CaRotation(
            "ca",
            managers=self._managers,
            cluster_id=self.cluster.cluster_id,
            number=self.settings.cluster.rotate.ca,
            timeout=self.settings.deadlines.rotation,
            opts=pulumi.ResourceOptions(
                parent=self._quorum, depends_on=[*self.members.values(), self.undeclared], deleted_with=self.cluster
            ),
        )

    def _look_for_others(self) -> Undeclared:
        """After all members, so that a policy to remove others never takes a manager out before its successor is in."""
        settings = self.settings
        return Undeclared(
            "undeclared",
            managers=self._managers,
            cluster_id=self.cluster.cluster_id,
            addresses=[node.address for node in settings.nodes.values()],
            members=[member.node_id for member in self.members.values()],
            policy=settings.cluster.undeclared,
            deadlines=settings.deadlines.plain(),
            opts=pulumi.ResourceOptions(parent=self, deleted_with=self.cluster),
        )

    def _first_boot(self, node: Node) -> FirstBoot:
        access = self.settings.access
        return FirstBoot(
            node.name,
            node=node.name,
            user=access.user,
            keys=list(access.keys),
            generation=node.generation,
            daemon=self.settings.docker.daemon_json,
            former={"node": node.name, "address": node.address, "user": access.user, "host_key": node.host_key}
            if node.host_key
            else None,
            opts=pulumi.ResourceOptions(parent=self),
        )

    def _address(self, node: Node) -> dict[str, pulumi.Input[str]]:
        return {
            "node": node.name,
            "address": node.address,
            "user": self.settings.access.user,
            "host_key": self._host_key(node),
        }

    def _machine_address(self, node: Node) -> dict[str, pulumi.Input[str]]:
        """The address for what is put on a node's machine: it has to be put there again when that was made anew."""
        return {**self._address(node), "recreated": self._hosts[node.name].recreated}

    def _make_machine(self, node: Node, after: After) -> None:
        self._machines[node.name] = VirtualMachine(
            node.name,
            VirtualMachineArgs(
                settings=self.settings,
                node=node,
                first_boot=self._first_boots.get(node.name),
                provider=self._provider,
                image=None if node.adopted else self._images.on(node.host),
                after=after,
                file_stem=self._file_stems.get(node.name),
                file_ending=self._file_endings.get(node.name, rebuild.ENDING),
                same_datastore=self._datastores is not None
                and self._datastores.get(node.name, node.datastore) == node.datastore,
                first=[self._saved] if self._saved is not None and node is self._only_manager else [],
                rekeyed=node.name in self._rekeyed,
            ),
            pulumi.ResourceOptions(parent=self),
        )

    def _set_host(self, node: Node, after: After) -> HostState:
        settings = self.settings
        machine = self._machines[node.name]
        dns, apt_cache = settings.os.dns, settings.os.apt_cache
        return HostState(
            node.name,
            node=node.name,
            address=node.address,
            user=settings.access.user,
            host_key=self._host_key(node),
            managers=self._managers,
            machine=machine.machine,
            wanted={
                "daemon": settings.docker.daemon if node.adopted else settings.docker.daemon_json,
                "dns_servers": dns.servers if dns else [],
                "dns_search": dns.search if dns else [],
                "apt_cache": apt_cache.url if apt_cache else None,
                "prune": settings.docker.prune,
                "sysctl": settings.os.sysctl or None,
                "modules": settings.os.modules or None,
            },
            disk=inputs.disk(node.data, machine.data_disk) if node.data else None,
            docker=settings.docker.version,
            repository=settings.docker.repository.plain() if settings.docker.repository else None,
            deadlines=settings.deadlines.plain(),
            proxmox=inputs.machine_api(settings, node),
            adopted=node.adopted,
            replaced_engine=self._engines.replaced.get(node.name) if self._engines else None,
            keys=settings.access.keys,
            first_keys=None if node.adopted else self._first_boots[node.name].keys,
            opts=pulumi.ResourceOptions(parent=machine, depends_on=list(after), delete_before_replace=True),
        )

    def _make_quorum(self, ready: After) -> ManagerQuorum:
        quorum = ManagerQuorum("managers", self.settings, self._managers, ready, pulumi.ResourceOptions(parent=self))
        self._pools = {
            pool: WorkerPool(pool, quorum.cluster, pulumi.ResourceOptions(parent=self))
            for pool in dict.fromkeys(node.pool for node in self.settings.workers)
        }
        return quorum

    def _prepare(self, node: Node, after: After) -> After:
        """What a machine needs before it runs tasks: firewall, shared files, mounts, hooks. Returns these and ``after``."""
        settings = self.settings
        machine = self._machines[node.name].machine
        on_machine = pulumi.ResourceOptions(
            parent=self,
            depends_on=list(after),
            deleted_with=self._machines[node.name].vm,
            delete_before_replace=True,
        )
        if settings.os.firewall is not None:
            firewall = node_firewall.make(
                settings,
                settings.os.firewall,
                node,
                self._machine_address(node),
                machine,
                self._managers if self._established else [],
                on_machine,
            )
            after = [*after, firewall]
            if settings.os.firewall.proxmox:
                from proxmox_swarm.components.machines.proxmox import firewall as proxmox_firewall

                # After the node's own, which refuses rules that would lock us out.
                tried = pulumi.ResourceOptions.merge(on_machine, pulumi.ResourceOptions(depends_on=[firewall]))
                after = [*after, proxmox_firewall.make(settings, settings.os.firewall, node, machine, tried)]
        if node.name in settings.file_servers:
            server = shared_files.serve(
                settings,
                node,
                self._machine_address(node),
                machine,
                pulumi.ResourceOptions.merge(on_machine, pulumi.ResourceOptions(depends_on=list(after))),
            )
            self._file_servers[node.name] = server
            # Both install packages, and a mount goes before who serves it.
            on_machine = pulumi.ResourceOptions.merge(on_machine, pulumi.ResourceOptions(depends_on=[server]))
            after = [*after, server]
        after = [*after, *node_mounts.make(settings, node, self._machine_address(node), machine, on_machine)]
        opts = pulumi.ResourceOptions(parent=self, depends_on=list(after), delete_before_replace=True)
        after = [*after, *node_hooks.before_join(settings, node, self._machine_address(node), machine, opts)]
        if self._saved is not None and node is self._only_manager:
            # Last, because the swarm starts its tasks as soon as it has its state.
            restored = RestoredState(
                node.name,
                at=self._address(node),
                machine=machine,
                copy_id=self._saved.copy_id,
                deadlines=settings.deadlines.plain(),
                proxmox=inputs.machine_api(settings, node),
                opts=pulumi.ResourceOptions(parent=self, depends_on=list(after), delete_before_replace=True),
            )
            after = [*after, restored]
        return after

    def _join(self, node: Node, after: After) -> Member:
        """The node's membership. Managers join one after the other: side by side it is not safe (measured)."""
        settings = self.settings
        machine = self._machines[node.name].machine
        group = self._quorum if node.role == "manager" else self._pools[node.pool]
        self.members[node.name] = Member(
            node.name,
            node=node.name,
            address=node.address,
            user=settings.access.user,
            host_key=self._host_key(node),
            managers=self._managers,
            cluster_id=group.cluster.cluster_id,
            role=node.role,
            availability=node.availability,
            labels=node.labels,
            machine=machine,
            hardware=inputs.hardware(node),
            data_path_port=settings.cluster.data_path_port,
            data_path=node.data_path_address(settings.cluster.data_path),
            deadlines=settings.deadlines.plain(),
            proxmox=inputs.machine_api(settings, node),
            adopted=node.adopted,
            opts=pulumi.ResourceOptions(
                parent=group,
                # The settings hold the guard of the whole plan: no member is changed before it has been checked.
                depends_on=[self._quorum.autolock, self._quorum.settings, *after],
                # Destroying the cluster skips it; removing the node alone does not.
                deleted_with=group.cluster,
                delete_before_replace=True,
                aliases=[pulumi.Alias(parent=urn) for urn in inputs.other_parents(node)],
            ),
        )
        opts = pulumi.ResourceOptions(parent=self, depends_on=[self.members[node.name]], delete_before_replace=True)
        self._installing[node.name] += node_hooks.in_swarm(settings, node, self._machine_address(node), machine, opts)
        return self.members[node.name]
