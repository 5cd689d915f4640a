"""``Config``: one version of a config in the swarm."""

from __future__ import annotations

import pulumi
from pulumi.dynamic import Resource

from proxmox_swarm.providers.support.base import Addresses
from proxmox_swarm.providers.support.secret_or_config import SecretOrConfigProvider


class ConfigProvider(SecretOrConfigProvider):
    """Its data may be any bytes, and comes in base64."""

    watched = ("version", "config_name", "cluster_id", "keep")
    replacing = ("version", "config_name")
    kind = "configs"
    name = "config_name"
    content = "data"
    limit = 1000 * 1024

    def encoded(self, content: str) -> str:
        """The content in base64, which it is in."""
        return content


class Config(Resource, module="swarm", name="Config"):
    """A config whose name in the swarm is ``versioned.engine_name(config_name, version)``, which is its id too.

    ``version`` is ``versioned_names.plain`` of data and templating, ``keep`` how many old versions stay.
    ``labels`` are given when a version is made, and are no change by themselves.
    """

    def __init__(
        self,
        name: str,
        *,
        managers: Addresses,
        cluster_id: pulumi.Input[str],
        config_name: str,
        version: pulumi.Input[str],
        data: pulumi.Input[str],
        templating: str | None,
        labels: dict[str, str],
        keep: int = 0,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            ConfigProvider(),
            name,
            {
                "managers": managers,
                "cluster_id": cluster_id,
                "config_name": config_name,
                "version": version,
                "data": data,
                "templating": templating,
                "labels": labels,
                "keep": keep,
            },
            opts,
        )
