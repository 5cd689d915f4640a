"""Log in to an existing host and check the requirements for a node. Changes nothing, and needs no Python on the host."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Network

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import AuthenticationFailed, HostError
from proxmox_swarm.host.ssh.connection import PRINTS, SILENCE, connect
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
#: A VPN replaces the default route with 0.0.0.0/1 and 128.0.0.0/1. Routes this wide do not count as networks.
_MIN_PREFIX_LENGTH = 8


@dataclass(frozen=True)
class Host:
    """The host name of an existing host, and the networks that the host is on or has a route to."""

    name: str
    networks: tuple[IPv4Network, ...]


def check(target: Target) -> Host:
    """Check the login, sudo, Linux, systemd and Python. Raises HostError, with a fix, for the first failed check."""
    try:
        ssh = connect(target, TIMEOUT)
    except AuthenticationFailed as error:
        if not error.target.startswith(f"{target.node} ("):  # the error is about the key file or the jump host
            raise
        port = "" if target.port == 22 else f"-p {target.port} "
        hint = (
            f"If {target.user} is the right account, run `ssh-copy-id {port}{target.user}@{target.address}`. "
            "If the key has a passphrase or is named only in ~/.ssh/config, add it to ssh-agent with `ssh-add`."
        )
        raise AuthenticationFailed(error.action, target=error.target, cause=error.cause, hint=hint) from error
    output = ssh.run(["sh", "-c", _SCRIPT, "sh", target.user], timeout=TIMEOUT).stdout.decode(errors="replace")
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    values = dict(lines)
    rule = f"echo '{target.user} ALL=(ALL) NOPASSWD:ALL' | sudo tee /etc/sudoers.d/{target.user}"
    see_manual = f"See {manual.page('hosts#what-a-host-needs')}."
    for satisfied, cause, hint in (
        ("system" in values, f"{target.user} cannot run commands", "Use an account with a shell."),
        (values.get("system") == "Linux", "the host does not run Linux", see_manual),
        (
            "root" in values,
            f"{target.user} cannot run sudo without a password",
            f"Log in as root, or run this on the host: {rule}",
        ),
        (output.startswith("name="), f"the shell of {target.user} {PRINTS}", SILENCE),
        ("systemd" in values, "the host does not run systemd", see_manual),
        ("python" in values, "python3 is not installed", "Install the package python3 on the host."),
    ):
        if not satisfied:
            raise HostError("checking the host", target=str(target), cause=cause, hint=hint)
    networks = []
    for text in (value for key, value in lines if key == "network"):
        with suppress(ValueError):  # "default", or the type of a route
            networks.append(IPv4Network(text, strict=False))
    specific = (network for network in networks if network.prefixlen >= _MIN_PREFIX_LENGTH)
    return Host(values.get("name", ""), tuple(dict.fromkeys(specific)))
