"""Declare secrets and configs. Each version has its own name in the swarm, and services refer to the current version."""

from __future__ import annotations

import base64
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import partial

import pulumi

from proxmox_swarm.components.swarm_ref import SwarmRef, VersionedObject
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.providers.workloads.config import Config
from proxmox_swarm.providers.workloads.generated import Generated
from proxmox_swarm.providers.workloads.secret import Secret
from proxmox_swarm.swarm.objects import secret_text, versioned_names

VERSION_KEY_LENGTH = 32


@dataclass(frozen=True)
class Value:
    """A secret's content, encoded by :mod:`proxmox_swarm.swarm.objects.secret_text`, with its labels and templating."""

    text: pulumi.Input[str] = field(repr=False)
    labels: Mapping[str, str] = field(default_factory=dict)
    templating: str | None = None

    @staticmethod
    def of(content: Content) -> Value:
        """Return the value of a secret that a Compose file declares."""
        return Value(secret_text.of_bytes(content.data), content.labels, content.templating)


@dataclass(frozen=True)
class PendingConfig:
    """The text of a config that is a secret, or that a preview does not know."""

    text: pulumi.Output[str]
    secret: bool


def make_secrets(
    values: Mapping[str, Value], swarm: SwarmRef, parent: pulumi.Resource, taken: Collection[str] = ()
) -> dict[str, VersionedObject]:
    """Declare a secret for each value. Versions are hashed with a random key, so a name reveals nothing about the value.

    ``taken`` contains the resource names that another Docker stack already uses.
    """
    if not values:
        return {}
    opts = swarm.child_options(parent)
    key = Generated(f"{parent.pulumi_resource_name}-versions", length=VERSION_KEY_LENGTH, number=1, opts=opts).value
    objects = {}
    for name, value in values.items():
        version = _keyed_version(key, value.text, value.templating or "")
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
            opts=opts,
        )
        objects[name] = VersionedObject(version.apply(partial(versioned_names.engine_name, name)), resource)
    return objects


def make_configs(
    contents: Mapping[str, Content],
    swarm: SwarmRef,
    parent: pulumi.Resource,
    taken: Collection[str] = (),
    pending: Mapping[str, PendingConfig] | None = None,
) -> dict[str, VersionedObject]:
    """Declare a config for each content, whose data ``pending`` may replace.

    ``taken`` contains the resource names that another Docker stack already uses.
    """
    objects, opts = {}, swarm.child_options(parent)
    for name, content in contents.items():
        version: pulumi.Input[str] = versioned_names.config_version(content.data, content.templating or "")
        data: pulumi.Input[str] = base64.b64encode(content.data).decode()
        engine_name: pulumi.Input[str] = versioned_names.engine_name(name, str(version))
        if given := (pending or {}).get(name):
            data, version = _data_and_version(name, given, opts)
            engine_name = version.apply(partial(versioned_names.engine_name, name))
        resource = Config(
            _resource_name(name, parent, taken),
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            config_name=name,
            version=version,
            data=data,
            templating=content.templating,
            labels=dict(content.labels),
            keep=swarm.keep_old_versions,
            opts=opts,
        )
        objects[name] = VersionedObject(engine_name, resource)
    return objects


def _data_and_version(
    name: str, config: PendingConfig, opts: pulumi.ResourceOptions
) -> tuple[pulumi.Output[str], pulumi.Output[str]]:
    data = config.text.apply(lambda text: base64.b64encode(text.encode()).decode())
    if not config.secret:
        return data, config.text.apply(lambda text: versioned_names.config_version(text.encode(), ""))
    key = Generated(f"{name}-config-versions", length=VERSION_KEY_LENGTH, number=1, opts=opts).value
    return pulumi.Output.secret(data), _keyed_version(key, config.text, "")


def _keyed_version(key: pulumi.Input[str], text: pulumi.Input[str], templating: str) -> pulumi.Output[str]:
    parts = pulumi.Output.all(key, text, templating)
    return pulumi.Output.unsecret(parts.apply(lambda found: versioned_names.secret_version(*found)))


def _resource_name(name: str, parent: pulumi.Resource, taken: Collection[str]) -> str:
    """Return the object's plain name, as existing states have it. Prefix the stack's name only if the name is taken."""
    return f"{parent.pulumi_resource_name}.{name}" if name in taken else name
