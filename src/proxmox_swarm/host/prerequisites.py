"""Log in to an existing host, and check what every node needs. Changes nothing, and needs no Python there."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import AuthenticationFailed, HostError
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

TIMEOUT = 20.0
#: Each line has a prefix, because a login script may print lines of its own.
_SCRIPT = """\
PATH="$PATH:/usr/sbin:/sbin"
echo "name=$(uname -n)"
echo "system=$(uname -s)"
command -v python3 >/dev/null && echo python=yes
command -v systemctl >/dev/null && echo systemd=yes
{ [ "$1" = root ] || sudo -n -- true; } >/dev/null 2>&1 && echo root=yes
{ ip -4 -o address | awk '{print $4}'; ip -4 route | awk '{print $1}'; } 2>/dev/null | sed 's/^/network=/'
"""
#: A VPN replaces the default route with 0.0.0.0/1 and 128.0.0.0/1. Such routes are no networks.
_WIDEST = 8


@dataclass(frozen=True)
class Host:
    """What a host says about itself. ``networks`` are those it is on or has a route to."""

    name: str
    networks: tuple[IPv4Network, ...]


def check(target: Target) -> Host:
    """Check the login, sudo, Linux, systemd and Python. Raises HostError with the fix for the first that is missing."""
    try:
        ssh = connect(target, TIMEOUT)
    except AuthenticationFailed as error:
        if not error.target.startswith(f"{target.node} ("):  # the key file or the jump host
            raise
        port = "" if target.port == 22 else f"-p {target.port} "
        hint = (
            f"If {target.user} is the right account, run `ssh-copy-id {port}{target.user}@{target.address}`. "
            "A key with a passphrase, or one that only ~/.ssh/config names, has to be in ssh-agent: `ssh-add`."
        )
        raise AuthenticationFailed(error.action, target=error.target, cause=error.cause, hint=hint) from error
    output = ssh.run(["sh", "-c", _SCRIPT, "sh", target.user], timeout=TIMEOUT).stdout.decode(errors="replace")
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    said = dict(lines)
    rule = f"echo '{target.user} ALL=(ALL) NOPASSWD:ALL' > /etc/sudoers.d/{target.user}"
    needs = f"See {manual.page('hosts#what-a-host-needs')}."
    for found, cause, hint in (
        ("system" in said, f"{target.user} may not run commands", "Use an account with a shell."),
        (said.get("system") == "Linux", "it does not run Linux", needs),
        (
            "root" in said,
            f"{target.user} has no sudo without a password",
            f"Log in as root, or run there as root: {rule}",
        ),
        ("systemd" in said, "it does not run systemd", needs),
        ("python" in said, "python3 is not installed", "Install the package python3 there."),
    ):
        if not found:
            raise HostError("checking the host", target=str(target), cause=cause, hint=hint)
    networks = []
    for text in (value for key, value in lines if key == "network"):
        with suppress(ValueError):  # "default", or the type of a route
            networks.append(IPv4Network(text, strict=False))
    return Host(said.get("name", ""), tuple(dict.fromkeys(one for one in networks if one.prefixlen >= _WIDEST)))
