"""Settings of the nodes' network file systems, as written."""

from __future__ import annotations

from typing import Literal

from proxmox_swarm.settings.schema.types import (
    CephUser,
    Keys,
    Maybe,
    Mount,
    MountOptions,
    MountSource,
    Name,
    key,
)


class NetworkMount(Keys):
    """`os.mounts`: network file systems on every node, which stacks use as `volumes: [/mnt/media:/media]`. While a server is
    away, only such containers wait.
    """

    source: MountSource = key(
        "`nas:/export`; for GlusterFS `server:/volume`, for CephFS `monitor,monitor:/`.",
        "a server and an absolute path, such as nas:/export/media; for CephFS its monitors, such as 10.0.0.1,10.0.0.2:/",
        example="nas.example.org:/export/media",
    )
    path: Mount = key(
        "The folder on the nodes.",
        "an absolute path of its own, such as /mnt/media",
        example="/mnt/media",
    )
    type: Literal["nfs", "nfs4", "glusterfs", "ceph"] = key(
        "`nfs` takes the newest version that both know.",
        "nfs, nfs4, glusterfs or ceph",
        default="nfs",
        example="nfs4",
    )
    options: MountOptions = key(
        "Mount options, as in `/etc/fstab`.",
        "options with commas between them, such as ro,nfsvers=4.2, without bg",
        default="",
        example="ro,nfsvers=4.2",
        otherwise="the client's own",
    )
    user: Maybe[CephUser] = key(
        "CephFS's user (`ceph fs authorize cephfs client.swarm / rw`).",
        "its name without `client.`",
        default=None,
        example="swarm",
        otherwise="none",
    )
    secret: Maybe[Name] = key(
        "The secret with its key.",
        "a key of `secrets`",
        default=None,
        example="cephfs_key",
        otherwise="none",
    )
