"""``Stack``: a Docker stack in which each service, network, secret and config is a Pulumi resource.

The services come from a Compose file, from Python (:mod:`proxmox_swarm.components.service`), or from both.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

import pulumi

from proxmox_swarm.components import login
from proxmox_swarm.components.arguments import stack as arguments
from proxmox_swarm.components.arguments.inputs import REFERENCE
from proxmox_swarm.components.base import options
from proxmox_swarm.components.docker_stacks import builds, own_stack, service_fields, values
from proxmox_swarm.components.docker_stacks.contents import PendingConfig, Value, make_configs, make_secrets
from proxmox_swarm.components.docker_stacks.shared_objects import Shared, SharedNetwork
from proxmox_swarm.components.service import Service
from proxmox_swarm.components.swarm_ref import SwarmRef, VersionedObject
from proxmox_swarm.compose import capacity
from proxmox_swarm.compose.compose import BUILT_IN, StackSpec
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.providers.workarounds import failed_resource, silent_exit
from proxmox_swarm.providers.workloads import service as deployed
from proxmox_swarm.providers.workloads.external import External
from proxmox_swarm.providers.workloads.service_data import HOMES
from proxmox_swarm.providers.workloads.volumes import Volumes
from proxmox_swarm.settings.schema import ReadAs
from proxmox_swarm.state import Kind
from proxmox_swarm.state.version import written_by
from proxmox_swarm.swarm.data import volume_names
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.external_use import KINDS
from proxmox_swarm.swarm.objects.labels import ACCEPT, STACK
from proxmox_swarm.swarm.services import service_spec

#: The default for ``StackArgs.timeout``, in seconds.
DEPLOY = 600
#: The service fields that determine whether and where its tasks can be scheduled.
_PLACEMENT_FIELDS = (
    *("mode", "replicas", "total_completions", "max_concurrent", "constraints", "max_replicas_per_node", "platforms"),
    *("reservations", "limits", "ports", "endpoint_mode", "labels"),
    *("update_config", "rollback_config", "restart_policy", "healthcheck"),
)
#: The key that names the secret or config in a service's reference to it.
_REFERENCES = {"secrets": "secret_name", "configs": "config_name"}


@dataclass(frozen=True)
class StackArgs:
    """The arguments of :class:`Stack`: the target swarm, and the content of the Docker stack."""

    #: The swarm to deploy to, from ``SwarmRef.of`` or ``SwarmCluster.ref``.
    swarm: SwarmRef = field(metadata=REFERENCE)
    #: The path of the Compose file, or its parsed content. None if all services are declared in Python.
    file: Path | str | StackSpec | None = None
    #: The values of the variables in the Compose file. The constructor waits for those that are outputs.
    env: Mapping[str, pulumi.Input[str]] = field(default_factory=dict)
    #: The services that are declared in Python, by name.
    services: Mapping[str, Service] = field(default_factory=dict)
    #: Networks in addition to those of the Compose file, by name, such as ``{"back": {"encrypted": True}}``. The valid
    #: options are ``proxmox_swarm.swarm.objects.network_spec.FIELDS``.
    networks: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    #: The content of configs in addition to those of the Compose file, by name.
    configs: Mapping[str, pulumi.Input[str]] = field(default_factory=dict)
    #: The values of secrets, by name. They supply the Compose file's external secrets and the secrets of Python services.
    #: A secret that is neither here nor in ``swarm.secrets`` must already exist in the swarm.
    secrets: Mapping[str, pulumi.Input[str]] = field(default_factory=dict)
    #: The logins for private registries, by registry host.
    registries: Mapping[str, login.Login] = field(default_factory=dict)
    #: The seconds that each service has to reach its declared state.
    timeout: int = DEPLOY
    #: Whether to delete the Docker stack's named volumes, with their data, when the stack is removed.
    remove_volumes: bool = False
    #: The stacks or other resources that the services wait for, like those in the option ``depends_on``.
    after: Sequence[pulumi.Resource] = field(default=(), metadata=REFERENCE)
    #: "compose" or "stack": whose rules apply where Docker's two tools differ. None is "stack" with warnings.
    read_as: ReadAs | None = None
    #: The mounted relative folders that are stored on a node, even if the project has files in them.
    data_folders: Sequence[str] = ()


class Stack(pulumi.ComponentResource):
    """A Docker stack. ``up`` deploys its services and waits until they run.

    A change to the Compose file updates only the affected resources. Each service waits for its networks, secrets and
    configs, and for the nodes that it can be scheduled on. If those are more than three, it waits for all nodes.

    Example::

        swarm = SwarmRef.of(pulumi.StackReference("organization/swarm/prod"))
        app = Stack("app", StackArgs(swarm=swarm, file=Path("compose.yaml"), env={"PORT": "8080"}))
        pulumi.export("services", app.services)

    Args:
        name: The name of the Docker stack, and the Pulumi name of the component.
        args: The target swarm, and the content of the Docker stack.
        opts: The Pulumi resource options.
        shared: The networks, secrets and configs that several stacks share. ``Workloads`` passes this argument, and calls
            :meth:`deploy` after all stacks have declared their objects. Without it, the constructor declares the services.
        volumes: The resource that records the stack's volumes, if that resource must outlive this component.

    Raises:
        pulumi.RunError: The Compose file or a service is invalid, or the declared nodes cannot run a service.
    """

    #: The full names of the services in the swarm, such as ``app_web``.
    services: pulumi.Output[list[str]]

    def __init__(
        self,
        name: str,
        args: StackArgs,
        opts: pulumi.ResourceOptions | None = None,
        *,
        shared: Shared | None = None,
        volumes: Volumes | None = None,
    ) -> None:
        silent_exit.stop_program_on_interrupt()
        given = arguments.read(name, args)
        opts = options.prepare(f"Stack {name}", opts, given.sources).merge(given.placeholders.options())
        super().__init__(Kind.STACK, name, None, opts)
        self._args = args
        self._shared = shared or Shared()
        spec = given.spec
        for warning in spec.warnings:
            pulumi.log.warn(f"stack {name}: {warning}", self)
        networks = _networks(name, args) | spec.network_fields
        stack_label = {STACK: name}
        texts = {f"{name}_{config}": text for config, text in given.configs.items()}
        pending = {config: text for config, text in texts.items() if isinstance(text, PendingConfig)}
        contents = {
            c: Content(text.encode() if isinstance(text, str) else b"", stack_label) for c, text in texts.items()
        }
        contents |= spec.configs
        services = {service: service_spec.fields_of(body) for service, body in spec.services.items()}
        own = {"networks": networks, "secrets": spec.secrets, "configs": contents}
        services |= {
            f"{name}_{s}": service_fields.declared_fields(name, s, body, own) for s, body in args.services.items()
        }
        self._services = services
        self.deployed: dict[str, deployed.Service] = {}
        self._spec = spec
        self._placement = {
            service: ServiceSpec(service_spec.spec_of({key: fields[key] for key in _PLACEMENT_FIELDS if key in fields}))
            for service, fields in services.items()
        }
        if args.swarm.declared and (objections := capacity.objections(self._placement, args.swarm.declared)):
            raise pulumi.RunError("\n".join(map(str, objections)))

        if shared is None:
            values.refuse_invalid(spec, services)
        declared = replace(spec, name=name, configs={c: data for c, data in contents.items() if c not in pending})
        names = own_stack.claim_names(declared, services, _networks(name, args), args.swarm)
        versioned = {*args.secrets, *pending}
        self._homes = None if shared else own_stack.plan(declared, services, args.swarm, versioned, names)
        self._volumes = volumes or self._own_volumes()
        self._swarm = self._with_external({**own, "secrets": {*spec.secrets, *args.secrets}})
        self._networks = {network: self._network(network, body) for network, body in networks.items()}
        used = {secret for fields in services.values() for secret in _used_names("secrets", fields)}
        secrets = {secret: Value.of(content) for secret, content in spec.secrets.items()}
        secrets |= {secret: Value(text) for secret, text in args.secrets.items() if secret in used}
        shared_contents = self._shared.contents
        self._contents = {
            "secrets": make_secrets(secrets, self._swarm, self, shared_contents["secrets"].keys()),
            "configs": make_configs(contents, self._swarm, self, shared_contents["configs"].keys(), pending),
        }
        for kind, objects in self._contents.items():
            shared_contents[kind].update(
                {
                    object_name: named
                    for object_name, named in objects.items()
                    if object_name not in shared_contents[kind]
                }
            )
        if shared is None:
            self.deploy()

    def deploy(self) -> None:
        """Declare the services. Call this only if the stack was created with ``shared``."""
        shared = self._shared.contents
        self._contents = {
            "secrets": {**shared["secrets"], **self._swarm.secrets, **self._contents["secrets"]},
            "configs": {**shared["configs"], **self._contents["configs"]},
        }
        others = {name: network.network_id for name, network in self._shared.networks.items()}
        self._networks = {**others, **self._swarm.networks, **self._networks}
        after = {
            service: [other for other in self._spec.after.get(service, ()) if other in self._services]
            for service in self._services
        }
        resources, args = self.deployed, self._args
        images = builds.declare(
            self._spec,
            self._swarm,
            self,
            secrets={**self._shared.values, **args.secrets},
            registries=args.registries,
            timeout=args.timeout,
            after=list(args.after),  # such as the registry of a base image
        )
        for service in TopologicalSorter(after).static_order():
            resources[service] = self._service(
                service, self._services[service], [*images, *(resources[other] for other in after[service])]
            )
        self.services = pulumi.Output.all(
            *(failed_resource.once_finished(resources[service], service) for service in self._services)
        )
        self.register_outputs({"services": self.services, **written_by()})

    def _own_volumes(self) -> Volumes:
        swarm = self._args.swarm
        specs = [
            ServiceSpec(service_spec.spec_of({"name": name, "mounts": fields.get("mounts") or {}}))
            for name, fields in self._services.items()
        ]
        owned = volume_names.owned_by(specs)
        kept = sorted({volume for spec in specs for volume in volume_names.mounted_by(spec)})
        hidden = self._spec.hides(kept)
        return Volumes(
            self.pulumi_resource_name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            nodes=swarm.nodes,
            prefix=self.pulumi_resource_name,
            owned=pulumi.Output.secret(owned) if hidden else owned,
            kept=pulumi.Output.secret(kept) if hidden else kept,
            remove=self._args.remove_volumes,
            opts=swarm.child_options(self),
        )

    def _with_external(self, own: Mapping[str, Collection[str]]) -> SwarmRef:
        """Return the swarm, with a dependency on the check that the stack's external objects exist."""
        swarm = self._args.swarm
        in_swarm: dict[str, Collection[str]] = {"networks": {*BUILT_IN, *swarm.networks}, "secrets": swarm.secrets}
        used: dict[str, dict[str, list[str]]] = {}
        for service, fields in sorted(self._services.items()):
            for kind in KINDS:
                managed = {*own[kind], *in_swarm.get(kind, ()), *self._shared.names[kind]}
                for name in sorted(_used_names(kind, fields) - managed):
                    used.setdefault(kind, {}).setdefault(name, []).append(service)
        # Other cases get no check: such stacks were deployed before the check existed, and an upgrade must add nothing.
        if not ("secrets" in used or ("networks" in used and swarm.declared)):
            return swarm
        external = External(
            self.pulumi_resource_name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            stack=self.pulumi_resource_name,
            used=used,
            opts=swarm.child_options(self, *swarm.after_nodes(swarm.members)),
        )
        return replace(swarm, ready=[*swarm.ready, external])

    def _network(self, name: str, body: Mapping[str, Any]) -> pulumi.Output[str]:
        if (network_id := self._shared.network(self.pulumi_resource_name, name, body)) is not None:
            return network_id
        network = self._shared.handover.network(name, body, self._swarm, self._swarm.child_options(self))
        self._shared.networks[name] = SharedNetwork(self.pulumi_resource_name, body, network.network_id)
        return network.network_id

    def _service(self, name: str, fields: Mapping[str, Any], before: Sequence[pulumi.Resource]) -> deployed.Service:
        after = [
            objects[used].resource
            for kind, objects in self._contents.items()
            for used in sorted(_used_names(kind, fields))
            if used in objects
        ]
        fields = {
            **fields,
            **{k: _with_versioned_names(k, fields[k], objects) for k, objects in self._contents.items() if k in fields},
        }
        networks = self._networks
        declared = self._swarm.declared
        eligible = [node.name for node in capacity.schedulable_nodes(self._placement[name], declared)]
        schedulable = self._swarm.after_nodes(eligible) if declared else self._swarm.all_nodes
        accept = fields.get("labels", {}).get(ACCEPT)
        handover = self._shared.handover
        predecessors = handover.services.get(name)
        homes: Any = self._shared.homes.get(name)
        if self._homes is not None:
            homes = values.after_warnings(self._homes.apply(lambda found: found.get(name)), self._spec, fields)
        opts = self._swarm.child_options(
            self, self._volumes, *self._args.after, *handover.before(name), *before, *after, *schedulable
        )
        if self._spec.hides(fields.get("mounts")):
            homes, opts.additional_secret_outputs = pulumi.Output.secret(homes), [HOMES]
        return deployed.Service(
            name,
            managers=self._swarm.managers,
            cluster_id=self._swarm.cluster_id,
            fields={key: pulumi.Output.secret(v) if self._spec.hides(v) else v for key, v in fields.items()},
            network_ids=[networks[network] for network in sorted(fields.get("networks", ())) if network in networks],
            timeout=self._args.timeout,
            accept=int(accept) if accept else None,
            once=name in self._spec.run_once or None,
            auth=login.header(fields["image"], self._args.registries),
            nodes=self._swarm.nodes,
            predecessors=pulumi.Output.secret(predecessors)
            if predecessors and self._spec.hides(fields.get("ports"))
            else predecessors,
            proposed_homes=homes,
            opts=opts,
        )


def _networks(name: str, args: StackArgs) -> dict[str, dict[str, Any]]:
    """Return the networks declared in Python, by full name. As in a Compose file, ``default`` needs no declaration."""
    declared = dict(args.networks)
    if any("default" in service.networks for service in args.services.values()):
        declared.setdefault("default", {})
    stack_label = {STACK: name}
    return {
        f"{name}_{network}": {**body, "labels": {**body.get("labels", {}), **stack_label}}
        for network, body in declared.items()
    }


def _entries(references: Any) -> list[dict[str, Any]]:
    """Return the secret or config references as a flat list. Several references to one path are stored as a list."""
    return [e for entry in (references or {}).values() for e in (entry if isinstance(entry, list) else [entry])]


def _used_names(kind: str, fields: Mapping[str, Any]) -> set[str]:
    """Return the names of the networks, secrets or configs that a service uses."""
    if kind == "networks":
        return set(fields.get(kind) or ())
    return {entry[_REFERENCES[kind]] for entry in _entries(fields.get(kind))}


def _with_versioned_names(
    kind: str, references: Mapping[str, Any], objects: Mapping[str, VersionedObject]
) -> dict[str, Any]:
    """Return the secret or config references with the versioned names that the objects have in the swarm."""
    key = _REFERENCES[kind]

    def with_engine_name(entry: dict[str, Any]) -> dict[str, Any]:
        return {**entry, key: objects[entry[key]].engine_name} if entry[key] in objects else entry

    return {
        place: [*map(with_engine_name, e)] if isinstance(e, list) else with_engine_name(e)
        for place, e in references.items()
    }
