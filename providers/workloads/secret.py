"""``Secret``: one version of a secret in the swarm."""

from __future__ import annotations

from typing import Unpack

import pulumi
from pulumi.dynamic import Resource

from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workloads.secret_or_config import Inputs, SecretOrConfigProvider
from proxmox_swarm.swarm.objects import secret_text


class SecretProvider(SecretOrConfigProvider):
    """The provider of ``Secret``. The value arrives as text: see :mod:`proxmox_swarm.swarm.objects.secret_text`."""

    __module__ = state_name(__name__)
    watched = ("version", "secret_name", "cluster_id", "keep")
    replacing = ("version", "secret_name")
    kind = "secrets"
    name = "secret_name"
    content = "value"
    limit = 500 * 1024

    def encoded(self, content: str) -> str:
        """Return the content in base64."""
        return secret_text.to_base64(content)


class Secret(Resource, module="swarm", name="Secret"):
    """A secret. Its ID and its name in the swarm are ``versioned_names.engine_name(secret_name, version)``.

    ``version`` is the result of :func:`~proxmox_swarm.swarm.objects.versioned_names.keyed` for the value and templating.
    """

    def __init__(
        self,
        name: str,
        *,
        secret_name: str,
        value: pulumi.Input[str],
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        # The version is derived from a secret, but it is a keyed hash and need not be secret.
        version = pulumi.Output.unsecret(pulumi.Output.from_input(inputs["version"]))
        own = {"secret_name": secret_name, "version": version, "value": pulumi.Output.secret(value)}
        super().__init__(SecretProvider(), name, {"keep": 0, **inputs, **own}, opts)
