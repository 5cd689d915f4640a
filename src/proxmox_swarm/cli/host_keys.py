"""Show the SSH host keys of new hosts, and ask the user to confirm them."""

from __future__ import annotations

import sys
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from proxmox_swarm.cli.options import say_stderr
from proxmox_swarm.common.errors import CommandError

if TYPE_CHECKING:
    from proxmox_swarm.setup.hosts import ScannedKey

FingerprintOption = Annotated[
    list[str] | None,
    typer.Option("--fingerprint", metavar="SHA256:…", help="Accept the host key with this fingerprint. Repeatable."),
]
AcceptNewOption = Annotated[
    bool,
    typer.Option("--accept-new", help="Accept unknown host keys without verification. Use only on a trusted network."),
]
_ON_THE_HOST = "ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub"


class KeysNotConfirmed(CommandError):
    """A host key was not confirmed, so no login was attempted."""

    def __init__(self, hosts: Sequence[ScannedKey], problem: str, fix: str) -> None:
        self.addresses = [str(host.address) for host in hosts]
        super().__init__(f"the host key of {', '.join(self.addresses)} {problem}. Nothing was changed. {fix}")


def confirm(hosts: Sequence[ScannedKey], *, fingerprints: Collection[str] = (), accept_new: bool = False) -> None:
    """Print each host key to standard error, and ask the user to confirm unknown keys. Raises KeysNotConfirmed.

    If ``fingerprints`` are given, an unknown key that matches none of them is rejected without a prompt.
    """
    unknown, changed = [], []
    width = max(len(str(host.address)) for host in hosts)
    for host in hosts:
        if host.fingerprint in fingerprints:
            verdict = "as given"
        elif host.is_known:
            verdict = "as in ~/.ssh/known_hosts" if host.known == host.key else "as expected"
        elif host.known:
            verdict = f"DIFFERS from {host.known_from}"
            changed.append(host)
        else:
            verdict = "new"
            unknown.append(host)
        say_stderr(f"host key     {host.address!s:<{width}}  {host.fingerprint}  {verdict}")
    compare = f"Compare it with the output of `{_ON_THE_HOST}` on the host's console"
    if changed:
        raise KeysNotConfirmed(changed, "has changed", f"{compare}, and confirm it with --fingerprint")
    if not unknown or accept_new:
        return
    if fingerprints:
        raise KeysNotConfirmed(unknown, "has none of the given fingerprints", compare)
    if not _has_terminal():
        fix = f"{compare}, and confirm it with --fingerprint. To skip the verification, use --accept-new"
        raise KeysNotConfirmed(unknown, "is unknown, and there is no terminal to confirm it", fix)
    # typer.confirm would write to standard output, which may be redirected into the settings.
    typer.echo(f"On a host, `{_ON_THE_HOST}` prints its key.\nAre the new keys correct? [y/N]: ", err=True, nl=False)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise KeysNotConfirmed(unknown, "was not confirmed", compare)


def _has_terminal() -> bool:
    return sys.stdin.isatty()
