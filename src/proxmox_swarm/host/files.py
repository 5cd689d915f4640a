"""The files on a node that are ours: where they are, what is in them, and how to read a hand-edited one back."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence

from proxmox_swarm.host.remote.shared.files import MARK

DAEMON = "/etc/docker/daemon.json"
RESOLVED = "/etc/systemd/resolved.conf.d/50-proxmox-swarm.conf"
RESOLV = "/etc/resolv.conf"
APT = "/etc/apt/apt.conf.d/50-proxmox-swarm-proxy"
WRAPPER = "/usr/local/bin/docker"
SYSCTL = "/etc/sysctl.d/90-proxmox-swarm.conf"
MODULES = "/etc/modules-load.d/proxmox-swarm.conf"
PRUNE = "proxmox-swarm-prune"
PRUNE_TIMER = f"/etc/systemd/system/{PRUNE}.timer"
PRUNE_SERVICE = f"/etc/systemd/system/{PRUNE}.service"

HEAD = f"# {MARK}: change the settings, not this file.\n"

#: ``docker context create … host=ssh://user@node`` runs `docker system dial-stdio` there as that user. The socket stays
#: root's alone; this lets the call through sudo, where sudo's log shows it.
WRAPPER_TEXT = (
    "#!/bin/sh\n"
    f"{HEAD}"
    'if [ "$(id -u)" = 0 ]; then exec /usr/bin/docker "$@"; fi\n'
    'exec sudo -n -- /usr/bin/docker "$@"\n'
)

#: Images that a container has, running or not, stay. Where dockerd was stopped the call would start it, by its socket.
PRUNE_TEXT = f"""\
{HEAD}[Unit]
Description=Remove images that no container uses

[Service]
Type=oneshot
ExecCondition=/usr/bin/systemctl is-active --quiet docker.service
ExecStart=/usr/bin/docker image prune --all --force --filter until=168h
NoNewPrivileges=yes
CapabilityBoundingSet=
"""


def is_foreign(text: str | None) -> bool:
    """Whether there is a file, and it is not one of ours."""
    return text is not None and MARK not in text


def daemon_text(daemon: Mapping[str, object]) -> str:
    """daemon.json, in an order that does not depend on how the settings were written."""
    return json.dumps(daemon, indent=2, sort_keys=True) + "\n"


def resolved_text(servers: Sequence[str], search: Sequence[str]) -> str | None:
    """The drop-in for systemd-resolved; None when there is nothing to say.

    ``~.`` sends every name to these servers rather than to those an interface brings along.
    """
    if not servers and not search:
        return None
    domains = [*(["~."] if servers else []), *search]
    return f"{HEAD}[Resolve]\nDNS={' '.join(servers)}\nDomains={' '.join(domains)}\n"


def resolv_text(servers: Sequence[str], search: Sequence[str]) -> str | None:
    """``/etc/resolv.conf`` for hosts without systemd-resolved; None when there is nothing to say."""
    if not servers and not search:
        return None
    lines = [f"search {' '.join(search)}\n"] if search else []
    return HEAD + "".join(lines + [f"nameserver {server}\n" for server in servers])


def apt_text(proxy: str | None) -> str | None:
    """apt's proxy for plain HTTP; repositories on HTTPS are fetched directly (caches cannot look into them)."""
    if not proxy:
        return None
    return f'// {HEAD[2:]}Acquire::http::Proxy "{proxy}";\nAcquire::https::Proxy "DIRECT";\n'


def sysctl_text(parameters: Mapping[str, str]) -> str | None:
    """Kernel parameters as systemd sets them at each start."""
    return HEAD + "".join(f"{name} = {parameters[name]}\n" for name in sorted(parameters)) if parameters else None


def modules_text(names: Sequence[str]) -> str | None:
    """Kernel modules as systemd loads them at each start, before it sets parameters."""
    return HEAD + "".join(f"{name}\n" for name in names) if names else None


def timer_text(schedule: str | None) -> str | None:
    """The timer that removes unused images, by systemd's word for how often; nodes do not all do it at once."""
    if not schedule:
        return None
    return (
        f"{HEAD}[Unit]\nDescription=Remove images that no container uses\n\n"
        f"[Timer]\nOnCalendar={schedule}\nRandomizedDelaySec=6h\nPersistent=yes\n\n"
        "[Install]\nWantedBy=timers.target\n"
    )


def read_daemon(text: str | None) -> object:
    """daemon.json as an object ({} when absent), or its text when it is not valid JSON."""
    if text is None or not text.strip():
        return {}
    try:
        return json.loads(text)
    except ValueError:
        return text


def read_resolved(text: str | None) -> tuple[list[str], list[str]]:
    """Servers and search domains of the drop-in."""
    servers: list[str] = []
    search: list[str] = []
    for line in (text or "").splitlines():
        key, _, value = line.partition("=")
        if key.strip() == "DNS":
            servers = value.split()
        elif key.strip() == "Domains":
            search = [word for word in value.split() if word != "~."]
    return servers, search


def read_resolv(text: str | None) -> tuple[list[str], list[str]]:
    """Servers and search domains of ``/etc/resolv.conf``."""
    servers: list[str] = []
    search: list[str] = []
    for line in (text or "").splitlines():
        words = line.split()
        if words[:1] == ["nameserver"]:
            servers += words[1:2]
        elif words[:1] == ["search"]:
            search = words[1:]
    return servers, search


def read_apt(text: str | None) -> str | None:
    """The proxy in our apt file."""
    for line in (text or "").splitlines():
        if line.strip().startswith("Acquire::http::Proxy"):
            return line.split('"')[1] if line.count('"') >= 2 else line.strip()
    return None


def read_sysctl(text: str | None) -> dict[str, str]:
    """The kernel parameters in our file."""
    pairs = (line.partition("=") for line in (text or "").splitlines() if "=" in line and not line.startswith("#"))
    return {name.strip(): value.strip() for name, _, value in pairs}


def read_timer(text: str | None) -> str | None:
    """How often unused images are removed."""
    for line in (text or "").splitlines():
        if line.startswith("OnCalendar="):
            return line.partition("=")[2].strip()
    return None
