"""``Config``: one version of a config in the swarm."""

from __future__ import annotations

from typing import Unpack

import pulumi
from pulumi.dynamic import Resource

from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workloads.secret_or_config import Inputs, SecretOrConfigProvider


class ConfigProvider(SecretOrConfigProvider):
    """The provider of ``Config``. The data can be any bytes, and arrives in base64."""

    __module__ = state_name(__name__)
    watched = ("version", "config_name", "cluster_id", "keep")
    replacing = ("version", "config_name")
    kind = "configs"
    name = "config_name"
    content = "data"
    limit = 1000 * 1024

    def encoded(self, content: str) -> str:
        """Return the content unchanged, because it is already in base64."""
        return content


class Config(Resource, module="swarm", name="Config"):
    """A config. Its ID and its name in the swarm are ``versioned_names.engine_name(config_name, version)``.

    ``version`` is the result of ``versioned_names.plain`` for the data and the templating driver.
    """

    def __init__(
        self,
        name: str,
        *,
        config_name: str,
        data: pulumi.Input[str],
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        super().__init__(ConfigProvider(), name, {"keep": 0, **inputs, "config_name": config_name, "data": data}, opts)
