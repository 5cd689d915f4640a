"""Settings of file systems that outlive a node, as written."""

from __future__ import annotations

from proxmox_swarm.settings.schema.types import HostName, Keys, Mount, key


class SharedVolume(Keys):
    """`glusterfs.<volume>`: [Files that survive a node](stacks.md#shared-files)."""

    nodes: list[HostName] = key(
        "Who keeps copies: the same three for all volumes.",
        "a list of three keys of `nodes`, on three Proxmox VE hosts",
        example="[docker-infra-1, docker-infra-2, docker-infra-3]",
        min_length=3,
        max_length=3,
    )
    path: Mount = key(
        "The folder on every node.",
        "an absolute path of its own, such as /mnt/shared",
        example="/mnt/shared",
    )
