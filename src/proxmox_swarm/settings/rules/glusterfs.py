"""Rules about GlusterFS: three nodes that each keep a copy, and that do not fail together."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.settings.errors import Path, Problem, listed, show
from proxmox_swarm.settings.parse import Draft


def check(draft: Draft) -> Iterator[Problem]:
    """One set of nodes for all volumes: a majority is counted among the servers of every volume."""
    first = next(iter(draft.glusterfs.values()), None)
    for name, volume in draft.glusterfs.items():
        path: Path = ("glusterfs", name, "nodes")
        if name == "all":
            yield Problem(("glusterfs", name), show(name), "GlusterFS means every volume by it", "another name")
        if first is not None and set(volume.nodes) != set(first.nodes):
            yield Problem(path, show(volume.nodes), "another volume names others", f"{listed(first.nodes)} for all")
        elif volume is first:
            yield from _nodes(draft, path, volume.nodes)


def _nodes(draft: Draft, path: Path, names: list[str]) -> Iterator[Problem]:
    hosts: dict[str, str] = {}
    for index, name in enumerate(names):
        node = draft.nodes.get(name)
        if name in names[:index]:
            yield Problem((*path, index), show(name), "listed twice", "three nodes")
        elif name in draft.hosts:
            why = "an existing host has no data disk to keep files on"
            yield Problem((*path, index), show(name), why, "a VM with `data`. Existing hosts can mount the volume")
        elif node is None:
            if draft.all_nodes:
                yield Problem(
                    (*path, index),
                    show(name),
                    "no such node, and one copy of the files would be missing",
                    f"a key of nodes: {listed(draft.nodes)}",
                    "One that is lost: declare it anew by this name, on another host perhaps. The others have its files",
                )
        elif node.known and node.spec.holder_id is None:
            yield Problem(
                node.path("data_size"), None, f"{name} keeps files of GlusterFS, on a data disk", "its size in GiB"
            )
        elif (other := hosts.setdefault(node.spec.host, name)) != name and not (
            draft.guards is not None and draft.guards.managers_on_one_host
        ):
            yield Problem(
                (*path, index),
                show(name),
                f"on {node.spec.host}, as {other} is: the loss of that host would stop the volume",
                "three nodes on three Proxmox VE hosts",
                "To allow it, as with a single host: guards: {managersOnOneHost: true}",
            )
