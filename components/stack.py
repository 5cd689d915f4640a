"""``Stack``: what runs together, each service, network, secret and config a resource of its own.

Its services come from a Compose file, from Python (:mod:`proxmox_swarm.components.service`), or from both.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

import pulumi
from pulumi.runtime.stack import ResourceRegistrationFailed

from proxmox_swarm.components import login
from proxmox_swarm.components.internal.workloads import service_fields
from proxmox_swarm.components.internal.workloads.contents import Value, make_configs, make_secrets
from proxmox_swarm.components.internal.workloads.shared_objects import Shared, SharedNetwork
from proxmox_swarm.components.service import Service
from proxmox_swarm.components.swarm_ref import Named, SwarmRef
from proxmox_swarm.compose import capacity
from proxmox_swarm.compose.compose import BUILT_IN, StackSpec, read_stack
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.providers.workloads import service as deployed
from proxmox_swarm.providers.workloads.external import External
from proxmox_swarm.providers.workloads.volumes import Volumes
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.objects import network_spec, volume_names
from proxmox_swarm.swarm.objects.external_use import KINDS
from proxmox_swarm.swarm.services import service_spec
from proxmox_swarm.swarm.services.labels import ACCEPT, STACK
from proxmox_swarm.toolchain import docker_cli

DEPLOY = 600
#: The fields that say where a service can run, and whether it can.
_PLACING = (
    *("mode", "replicas", "total_completions", "max_concurrent", "constraints", "max_replicas_per_node", "platforms"),
    *("reservations", "limits", "ports", "endpoint_mode", "labels"),
    *("update_config", "rollback_config", "restart_policy", "healthcheck"),
)
#: What a service's fields call secrets and configs.
_REFERENCES = {"secrets": "secret_name", "configs": "config_name"}


@dataclass(frozen=True)
class StackArgs:
    """What a stack is deployed from, and to where."""

    swarm: SwarmRef
    #: the Compose file, or what was read from it already
    file: Path | StackSpec | None = None
    #: values of the file's variables
    env: Mapping[str, str] = field(default_factory=dict)
    #: services declared in Python, by name
    services: Mapping[str, Service] = field(default_factory=dict)
    #: the stack's networks beside those of the file, each with what it says of ``swarm.network_spec.FIELDS``
    networks: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    #: the texts of its configs beside those of the file
    configs: Mapping[str, str] = field(default_factory=dict)
    #: values of secrets that the file calls external and services in Python name, beside those of the swarm itself; the
    #: others have to be in the swarm
    secrets: Mapping[str, pulumi.Input[str]] = field(default_factory=dict)
    #: logins by registry host
    registries: Mapping[str, login.Login] = field(default_factory=dict)
    #: seconds for each service to run as declared
    timeout: int = DEPLOY
    #: delete the volumes that it has declared when the stack is removed
    remove_volumes: bool = False
    #: stacks, or anything else, that its services come after (``depends_on`` of a component does not reach its parts)
    after: Sequence[pulumi.Resource] = ()


class Stack(pulumi.ComponentResource):
    """A stack, deployed and waited for.

    What changes in the file changes those resources alone. A service comes after its networks, secrets and configs, and
    after the members of the swarm that it could run on. Output: ``services``, their names in the swarm.
    """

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
        """With ``shared`` its services are left to :meth:`deploy`, for when all stacks have made what others may use.

        ``volumes`` is the record of its volumes, if that has to outlive this component.
        """
        super().__init__("swarm:index:Stack", name, None, opts)
        self._args = args
        self._shared = shared or Shared()
        spec = _read(name, args)
        for warning in spec.warnings:
            pulumi.log.warn(f"stack {name}: {warning}", self)
        networks = _networks(name, args) | {n: network_spec.read(body) for n, body in spec.networks.items()}
        mark = {STACK: name}
        contents = {f"{name}_{config}": Content(text.encode(), mark) for config, text in args.configs.items()}
        contents |= spec.configs
        services = {service: service_spec.fields_of(body) for service, body in spec.services.items()}
        own = {"networks": networks, "secrets": spec.secrets, "configs": contents}
        services |= {
            f"{name}_{s}": service_fields.declared_fields(name, s, body, own) for s, body in args.services.items()
        }
        self._services = services
        self.deployed: dict[str, deployed.Service] = {}
        self._spec = spec
        self._placing = {
            service: service_spec.spec_of({key: fields[key] for key in _PLACING if key in fields})
            for service, fields in services.items()
        }
        if args.swarm.declared and (objections := capacity.objections(self._placing, args.swarm.declared)):
            raise pulumi.RunError("\n".join(objections))

        self._volumes = volumes or self._own_volumes()
        self._swarm = self._with_external({**own, "secrets": {*spec.secrets, *args.secrets}})
        self._networks = {network: self._network(network, body) for network, body in networks.items()}
        used = {secret for fields in services.values() for secret in _named("secrets", fields)}
        values = {secret: Value.of(content) for secret, content in spec.secrets.items()}
        values |= {secret: Value(text) for secret, text in args.secrets.items() if secret in used}
        taken = self._shared.contents
        self._contents = {
            "secrets": make_secrets(values, self._swarm, self, taken["secrets"].keys()),
            "configs": make_configs(contents, self._swarm, self, taken["configs"].keys()),
        }
        for kind, made in self._contents.items():
            taken[kind].update({one: named for one, named in made.items() if one not in taken[kind]})
        if shared is None:
            self.deploy()

    def deploy(self) -> None:
        """Make the services."""
        there = self._shared.contents
        self._contents = {
            "secrets": {**there["secrets"], **self._swarm.secrets, **self._contents["secrets"]},
            "configs": {**there["configs"], **self._contents["configs"]},
        }
        others = {name: network.network_id for name, network in self._shared.networks.items()}
        self._networks = {**others, **self._swarm.networks, **self._networks}
        after = {one: [b for b in self._spec.after.get(one, ()) if b in self._services] for one in self._services}
        made = self.deployed
        for service in TopologicalSorter(after).static_order():
            made[service] = self._service(service, self._services[service], [made[one] for one in after[service]])
        self.services = pulumi.Output.all(*(_name_once_deployed(service, made[service]) for service in self._services))
        self.register_outputs({"services": self.services})

    def _own_volumes(self) -> Volumes:
        swarm = self._args.swarm
        specs = [
            service_spec.spec_of({"name": name, "mounts": fields.get("mounts") or {}})
            for name, fields in self._services.items()
        ]
        owned = volume_names.owned_by(specs)
        kept = sorted({volume for spec in specs for volume in volume_names.mounted_by(spec)})
        hidden = self._spec.hides(kept)
        return Volumes(
            self._name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            nodes=swarm.nodes,
            prefix=self._name,
            owned=pulumi.Output.secret(owned) if hidden else owned,
            kept=pulumi.Output.secret(kept) if hidden else kept,
            remove=self._args.remove_volumes,
            opts=swarm.inside(self),
        )

    def _with_external(self, own: Mapping[str, Collection[str]]) -> SwarmRef:
        """The swarm, into which nothing of the stack is put before all is there that others make and it uses."""
        swarm = self._args.swarm
        known: dict[str, Collection[str]] = {"networks": {*BUILT_IN, *swarm.networks}, "secrets": swarm.secrets}
        used: dict[str, dict[str, list[str]]] = {}
        for service, fields in sorted(self._services.items()):
            for kind in KINDS:
                made = {*own[kind], *known.get(kind, ()), *self._shared.names[kind]}
                for name in sorted(_named(kind, fields) - made):
                    used.setdefault(kind, {}).setdefault(name, []).append(service)
        # Without these there were such stacks before anybody looked: an upgrade is to show nothing new in them.
        if not ("secrets" in used or ("networks" in used and swarm.declared)):
            return swarm
        external = External(
            self._name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            stack=self._name,
            used=used,
            opts=swarm.inside(self, *swarm.members.values()),
        )
        return replace(swarm, ready=[*swarm.ready, external])

    def _network(self, name: str, body: Mapping[str, Any]) -> pulumi.Output[str]:
        if (there := self._shared.network(self._name, name, body)) is not None:
            return there
        made = self._shared.handover.network(name, body, self._swarm, self._swarm.inside(self))
        self._shared.networks[name] = SharedNetwork(self._name, body, made.network_id)
        return made.network_id

    def _service(self, name: str, fields: Mapping[str, Any], before: Sequence[deployed.Service]) -> deployed.Service:
        after = [
            there[used].resource
            for kind, there in self._contents.items()
            for used in sorted(_named(kind, fields))
            if used in there
        ]
        fields = {
            **fields,
            **{k: _versioned(k, fields[k], there) for k, there in self._contents.items() if k in fields},
        }
        networks = self._networks
        able = [
            self._swarm.members[node.name]
            for node in capacity.schedulable_nodes(self._placing[name], self._swarm.declared)
            if node.name in self._swarm.members  # not a new worker that is offline
        ]
        accept = fields.get("labels", {}).get(ACCEPT)
        handover = self._shared.handover
        taken = handover.services.get(name)
        return deployed.Service(
            name,
            managers=self._swarm.managers,
            cluster_id=self._swarm.cluster_id,
            fields={key: pulumi.Output.secret(v) if self._spec.hides(v) else v for key, v in fields.items()},
            network_ids=[networks[network] for network in sorted(fields.get("networks", ())) if network in networks],
            timeout=self._args.timeout,
            accept=int(accept) if accept else None,
            auth=login.header(fields["image"], self._args.registries),
            nodes=self._swarm.nodes,
            predecessors=pulumi.Output.secret(taken) if taken and self._spec.hides(fields.get("ports")) else taken,
            opts=self._swarm.inside(
                self, self._volumes, *self._args.after, *handover.before(name), *before, *after, *able
            ),
        )


def _name_once_deployed(name: str, service: deployed.Service) -> pulumi.Output[str]:
    """Also where it failed under ``--continue-on-error``: a failed output would end the program before other services."""

    def despite(error: Exception) -> str:
        if isinstance(error, ResourceRegistrationFailed):
            return name
        raise error

    return service.id.recover(despite)


def _read(name: str, args: StackArgs) -> StackSpec:
    if isinstance(args.file, StackSpec):
        return args.file
    if args.file is None:
        return StackSpec(name)
    try:
        return read_stack(name, args.file, args.env, docker_cli.program())
    except StackUnreadable as error:
        raise pulumi.RunError(str(error)) from None


def _networks(name: str, args: StackArgs) -> dict[str, dict[str, Any]]:
    """The networks of services in Python by their full names; as in a Compose file, there is a default one."""
    declared = dict(args.networks)
    if any("default" in service.networks for service in args.services.values()):
        declared.setdefault("default", {})
    mark = {STACK: name}
    return {
        f"{name}_{network}": {**body, "labels": {**body.get("labels", {}), **mark}}
        for network, body in declared.items()
    }


def _entries(listed: Any) -> list[dict[str, Any]]:
    """References to secrets or configs; those for one place in the container are a list."""
    return [e for entry in (listed or {}).values() for e in (entry if isinstance(entry, list) else [entry])]


def _named(kind: str, fields: Mapping[str, Any]) -> set[str]:
    """The networks, secrets or configs that a service uses."""
    if kind == "networks":
        return set(fields.get(kind) or ())
    return {entry[_REFERENCES[kind]] for entry in _entries(fields.get(kind))}


def _versioned(kind: str, listed: Mapping[str, Any], there: Mapping[str, Named]) -> dict[str, Any]:
    """The same references, by the names that these have in the swarm."""
    key = _REFERENCES[kind]

    def told(entry: dict[str, Any]) -> dict[str, Any]:
        return {**entry, key: there[entry[key]].engine_name} if entry[key] in there else entry

    return {place: [*map(told, e)] if isinstance(e, list) else told(e) for place, e in listed.items()}
