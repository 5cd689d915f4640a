"""Rules that check settings against each other, after each setting has been validated separately."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from proxmox_swarm.settings import daemon, schema
from proxmox_swarm.settings.derive import IMAGE_FORMATS, image_extension
from proxmox_swarm.settings.errors import Path, Problem, show
from proxmox_swarm.settings.parse import Draft
from proxmox_swarm.settings.rules import existing_hosts, glusterfs, labels, ldap, mount, networks, nodes, workloads
from proxmox_swarm.settings.translate import aliases


def check(draft: Draft) -> Iterator[Problem]:
    """Yield the problems that all rules find in the valid parts of the settings."""
    yield from nodes.check(draft)
    yield from existing_hosts.check(draft)
    yield from labels.check(draft)
    yield from networks.check(draft)
    if draft.proxmox is not None:
        yield from _image(draft.proxmox.image)
    if draft.docker is not None:
        yield from daemon.check(draft.docker.daemon, aliases(schema.Docker))
    yield from _cluster(draft)
    yield from workloads.check(draft)
    yield from ldap.check(draft)
    yield from mount.check(draft)
    yield from glusterfs.check(draft)
    yield from _lists(draft)


def _image(image: schema.Image) -> Iterator[Problem]:
    """Check that Proxmox VE can import the image, and that ``format`` agrees with the file extension."""
    ending = image_extension(image.url)
    accepted = (
        "a disk image whose name ends in .qcow2, .raw or .vmdk; or in .img, with `format: qcow2` or `format: raw`"
    )
    if ending in IMAGE_FORMATS:
        if image.format is not None and image.format != ending:
            yield Problem(
                ("proxmox", "image", "format"),
                show(image.format),
                f"the file extension of the image is {ending}",
                f"{ending}, or settings without `format`",
            )
    elif ending in ("ova", "ovf"):
        yield _url(image, "this is a virtual appliance, not a disk image", accepted)
    elif ending in ("xz", "gz", "bz2", "zst", "zip", "tar", "tgz"):
        yield _url(image, "Proxmox VE does not decompress images that it imports", accepted)
    elif ending != "img":
        yield _url(image, "Proxmox VE recognizes a disk image by its file extension", accepted)
    elif image.format is None:
        hint = "Ubuntu's images are qcow2. `qemu-img info` shows the format"
        yield _url(image, "the extension `.img` does not identify the disk format", accepted, hint)


def _url(image: schema.Image, why: str, accepted: str, hint: str = "") -> Problem:
    return Problem(("proxmox", "image", "url"), show(image.url), why, accepted, hint)


def _cluster(draft: Draft) -> Iterator[Problem]:
    cluster = draft.cluster
    if cluster is None:
        return
    for pool in cluster.address_pool or ():
        if pool.prefixlen > cluster.subnet_size:
            yield Problem(
                ("cluster", "subnetSize"),
                show(cluster.subnet_size),
                f"the address pool {pool} is smaller than one /{cluster.subnet_size} subnet",
                f"a whole number from {pool.prefixlen} to 29",
            )
    election = 10 if cluster.election_tick is None else cluster.election_tick
    heartbeat = 1 if cluster.heartbeat_tick is None else cluster.heartbeat_tick
    if election <= heartbeat:
        yield Problem(
            ("cluster", "electionTick" if cluster.election_tick is not None else "heartbeatTick"),
            show(election if cluster.election_tick is not None else heartbeat),
            f"electionTick is {election} and heartbeatTick is {heartbeat}, so a healthy leader would be replaced",
            "an electionTick greater than heartbeatTick (ten times is recommended)",
        )


def _lists(draft: Draft) -> Iterator[Problem]:
    """Check the endpoints, name servers and SSH keys for duplicates."""
    if draft.proxmox is not None:
        yield from _duplicates(("proxmox", "endpoints"), draft.proxmox.endpoints)
    if draft.os is not None and draft.os.dns is not None:
        yield from _duplicates(("os", "dns", "servers"), draft.os.dns.servers)
    if draft.access is not None:
        bodies = [" ".join(key.split()[:2]) for key in draft.access.keys]
        for index, body in enumerate(bodies):
            if body in bodies[:index]:
                yield Problem(
                    ("access", "keys", index), None, f"the same key as keys[{bodies.index(body)}]", "each key once"
                )


def _duplicates(path: Path, values: Sequence[str]) -> Iterator[Problem]:
    for index, value in enumerate(values):
        if value in values[:index]:
            yield Problem((*path, index), show(value), "listed twice", "each entry once")
