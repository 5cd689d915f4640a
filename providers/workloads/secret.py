"""``Secret``: one version of a secret in the swarm."""

from __future__ import annotations

import pulumi
from pulumi.dynamic import Resource

from proxmox_swarm.providers.support.base import Addresses
from proxmox_swarm.providers.support.secret_or_config import SecretOrConfigProvider
from proxmox_swarm.swarm.objects import secret_text


class SecretProvider(SecretOrConfigProvider):
    """Its value comes as text: see :mod:`proxmox_swarm.swarm.objects.secret_text`."""

    watched = ("version", "secret_name", "cluster_id", "keep")
    replacing = ("version", "secret_name")
    kind = "secrets"
    name = "secret_name"
    content = "value"
    limit = 500 * 1024

    def encoded(self, content: str) -> str:
        """The content in base64."""
        return secret_text.to_base64(content)


class Secret(Resource, module="swarm", name="Secret"):
    """A secret whose name in the swarm is ``versioned.engine_name(secret_name, version)``, which is its id too.

    ``version`` is :func:`~proxmox_swarm.swarm.objects.versioned_names.keyed` of value and templating, ``keep`` how many old
    versions stay. ``labels`` are given when a version is made, and are no change by themselves.
    """

    def __init__(
        self,
        name: str,
        *,
        managers: Addresses,
        cluster_id: pulumi.Input[str],
        secret_name: str,
        version: pulumi.Input[str],
        value: pulumi.Input[str],
        labels: dict[str, str],
        templating: str | None = None,
        keep: int = 0,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            SecretProvider(),
            name,
            {
                "managers": managers,
                "cluster_id": cluster_id,
                "secret_name": secret_name,
                "version": pulumi.Output.unsecret(pulumi.Output.from_input(version)),  # made from a secret, and none
                "value": pulumi.Output.secret(value),
                "labels": labels,
                "templating": templating,
                "keep": keep,
            },
            opts,
        )
