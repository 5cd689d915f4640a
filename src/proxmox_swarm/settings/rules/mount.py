"""Rules about network mounts: each folder is one thing's, none depends on another, and no key is in plain text."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pydantic import SecretStr

from proxmox_swarm.settings import schema
from proxmox_swarm.settings.errors import Path, Problem, render, show
from proxmox_swarm.settings.parse import Draft
from proxmox_swarm.settings.rules import secrets
from proxmox_swarm.settings.stackfile import ENCRYPTED

#: As `ceph auth get-key` prints it: a header and 16 bytes or more, in Base64. Only Pulumi can look at an encrypted one.
_CEPH_KEY = re.compile(rf"[A-Za-z0-9+/]{{38,}}={{0,2}}|{re.escape(ENCRYPTED)}")


def check(draft: Draft) -> Iterator[Problem]:
    """A mount inside of another would wait for that one's server, and dockerd for both."""
    with_disk = [node for node in draft.nodes.values() if node.spec.holder_id is not None]
    taken = {node.spec.data_mount: f"the data disk of {node.name}" for node in with_disk}
    declared: list[tuple[Path, str]] = [
        (("os", "mounts", index), mount.path) for index, mount in enumerate(draft.os.mounts if draft.os else ())
    ]
    declared += [(("glusterfs", name), volume.path) for name, volume in draft.glusterfs.items()]
    for place, folder in declared:
        for path, owner in taken.items():
            if _inside(folder, path) or _inside(path, folder):
                yield Problem(
                    (*place, "path"),
                    show(folder),
                    f"{path} is {owner}",
                    "a folder apart from others",
                )
                break
        taken[folder] = render(place)
    for index, mount in enumerate(draft.os.mounts if draft.os else ()):
        yield from _source(mount, ("os", "mounts", index))
        yield from _key(mount, ("os", "mounts", index), draft)


def _source(mount: schema.NetworkMount, path: Path) -> Iterator[Problem]:
    if mount.type != "ceph" and re.search(r",|:[0-9]+$", mount.source.partition(":/")[0]):
        why = "several servers, or a port: only CephFS has them there"
        yield Problem((*path, "source"), show(mount.source), why, "one server, and `options` for the rest")


def _key(mount: schema.NetworkMount, path: Path, draft: Draft) -> Iterator[Problem]:
    if mount.type != "ceph":
        for name in ("user", "secret"):
            if getattr(mount, name) is not None:
                yield Problem((*path, name), None, f"{mount.type} knows none", "settings without it, or `type: ceph`")
        return
    if {option.partition("=")[0] for option in mount.options.split(",")} & {"name", "secret", "secretfile"}:
        why = "who asks, and the key, have settings of their own, which are encrypted"
        yield Problem((*path, "options"), None, why, "`user` and `secret` beside it")
    for name in ("user", "secret"):
        if getattr(mount, name) is None:
            yield Problem((*path, name), None, "missing", "both user and secret")
    if mount.secret is None:
        return
    yield from secrets.typed(draft, (*path, "secret"), mount.secret, what="key", owner="Ceph")
    key = draft.secrets.get(mount.secret)
    if isinstance(key, SecretStr) and not _CEPH_KEY.fullmatch(key.get_secret_value()):  # never shown
        accepted = f"what `ceph auth get-key client.{mount.user or 'NAME'}` prints, on one line"
        yield Problem(("secrets", mount.secret), None, "no key of Ceph's", accepted)


def _inside(path: str, other: str) -> bool:
    return f"{path}/".startswith(f"{other.rstrip('/')}/")
