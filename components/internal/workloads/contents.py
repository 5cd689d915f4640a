"""Secrets and configs. Each version has its own name in the swarm, and services refer to the current one."""

from __future__ import annotations

import base64
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import partial

import pulumi

from proxmox_swarm.components.swarm_ref import Named, SwarmRef
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.providers.workloads.config import Config
from proxmox_swarm.providers.workloads.generated import Generated
from proxmox_swarm.providers.workloads.secret import Secret
from proxmox_swarm.swarm.objects import secret_text, versioned_names

VERSION_KEY = 32


@dataclass(frozen=True)
class Value:
    """What a secret holds, as :mod:`proxmox_swarm.swarm.objects.secret_text` has it, and what else is said of it."""

    text: pulumi.Input[str] = field(repr=False)
    labels: Mapping[str, str] = field(default_factory=dict)
    templating: str | None = None

    @staticmethod
    def of(content: Content) -> Value:
        """That of a Compose file."""
        return Value(secret_text.of_bytes(content.data), content.labels, content.templating)


def make_secrets(
    values: Mapping[str, Value], swarm: SwarmRef, parent: pulumi.Resource, taken: Collection[str] = ()
) -> dict[str, Named]:
    """Secrets from their values. A key of the parent's own goes into their versions, so that a name tells nothing.

    ``taken`` are names that another stack's resources have.
    """
    if not values:
        return {}
    inside = swarm.inside(parent)
    key = Generated(f"{parent._name}-versions", length=VERSION_KEY, number=1, opts=inside).value
    made = {}
    for name, value in values.items():
        version = pulumi.Output.unsecret(
            pulumi.Output.all(key, value.text, value.templating or "").apply(lambda all: versioned_names.keyed(*all))
        )
        resource = Secret(
            _resource_name(name, parent, taken),
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            secret_name=name,
            version=version,
            value=value.text,
            templating=value.templating,
            labels=dict(value.labels),
            keep=swarm.keep_old_versions,
            opts=inside,
        )
        made[name] = Named(version.apply(partial(versioned_names.engine_name, name)), resource)
    return made


def make_configs(
    contents: Mapping[str, Content], swarm: SwarmRef, parent: pulumi.Resource, taken: Collection[str] = ()
) -> dict[str, Named]:
    """Configs from what they hold; ``taken`` as for secrets."""
    made = {}
    for name, content in contents.items():
        version = versioned_names.plain(content.data, content.templating or "")
        resource = Config(
            _resource_name(name, parent, taken),
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            config_name=name,
            version=version,
            data=base64.b64encode(content.data).decode(),
            templating=content.templating,
            labels=dict(content.labels),
            keep=swarm.keep_old_versions,
            opts=swarm.inside(parent),
        )
        made[name] = Named(versioned_names.engine_name(name, version), resource)
    return made


def _resource_name(name: str, parent: pulumi.Resource, taken: Collection[str]) -> str:
    """Its own name, which is in the state of people's stacks; only where two stacks have it, the second one's is longer."""
    return f"{parent._name}.{name}" if name in taken else name
