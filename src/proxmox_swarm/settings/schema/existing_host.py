"""The settings of a node on a computer that the stack does not create."""

from __future__ import annotations

from proxmox_swarm.settings.schema.member import Member
from proxmox_swarm.settings.schema.types import HostAddress, HostKey, Name, key


class ExistingHost(Member):
    """`nodes.<host>`: a node with an `address` is an existing host: any Linux computer that is reached by SSH. It takes
    these keys from its pool, and ignores those that describe a VM.
    """

    pool: Name = key("The pool whose settings the node takes.", "a key of `pools`", default="default", example="app")
    address: HostAddress = key(
        "The host's IPv4 address or DNS name. SSH and the swarm both use it.",
        "an IPv4 address or a DNS name, without a port",
        example="robot-1.lan",
    )
    host_key: HostKey = key(
        "The host's SSH public key. A host that shows another key is refused.",
        "an ssh-ed25519 public key, as the host has it in /etc/ssh/ssh_host_ed25519_key.pub",
        example="ssh-ed25519 AAAAC3…",
    )
