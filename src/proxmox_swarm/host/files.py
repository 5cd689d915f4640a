"""The managed files on a node: their paths, their content, and parsers that also accept manually edited files."""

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

#: With ``docker context create … host=ssh://user@node``, the client runs `docker system dial-stdio` on the node as that
#: user. Only root may open the socket, so this wrapper runs the command through sudo, which also logs it.
WRAPPER_TEXT = (
    "#!/bin/sh\n"
    f"{HEAD}"
    'if [ "$(id -u)" = 0 ]; then exec /usr/bin/docker "$@"; fi\n'
    'exec sudo -n -- /usr/bin/docker "$@"\n'
)

#: The label of the images that were built in the swarm. They cannot be pulled again, so pruning spares them.
BUILT_LABEL = "proxmox-swarm.built"
#: Keeps images that any container uses, running or not. The condition prevents the socket from starting a stopped dockerd.
PRUNE_TEXT = f"""\
{HEAD}[Unit]
Description=Remove images that no container uses

[Service]
Type=oneshot
ExecCondition=/usr/bin/systemctl is-active --quiet docker.service
ExecStart=/usr/bin/docker image prune --all --force --filter until=168h --filter label!={BUILT_LABEL}
NoNewPrivileges=yes
CapabilityBoundingSet=
"""
#: The unit of earlier releases. It is not drift, and is replaced before the node gets a built image.
PRUNE_ALL_TEXT = PRUNE_TEXT.replace(f" --filter label!={BUILT_LABEL}", "")


def is_foreign(text: str | None) -> bool:
    """Return whether a file is unmanaged: it exists (``text`` is not None) and lacks proxmox-swarm's marker."""
    return text is not None and MARK not in text


def daemon_text(daemon: Mapping[str, object]) -> str:
    """Render daemon.json with sorted keys, so that the order in the settings does not matter."""
    return json.dumps(daemon, indent=2, sort_keys=True) + "\n"


def resolved_text(servers: Sequence[str], search: Sequence[str]) -> str | None:
    """Render the drop-in file for systemd-resolved. Return None if no servers or search domains are declared.

    The routing domain ``~.`` sends all queries to these servers instead of the per-interface ones.
    """
    if not servers and not search:
        return None
    domains = [*(["~."] if servers else []), *search]
    return f"{HEAD}[Resolve]\nDNS={' '.join(servers)}\nDomains={' '.join(domains)}\n"


def resolv_text(servers: Sequence[str], search: Sequence[str]) -> str | None:
    """Render ``/etc/resolv.conf`` for hosts without systemd-resolved. Return None if nothing is declared."""
    if not servers and not search:
        return None
    lines = [f"search {' '.join(search)}\n"] if search else []
    return HEAD + "".join(lines + [f"nameserver {server}\n" for server in servers])


def apt_text(proxy: str | None) -> str | None:
    """Render apt's proxy configuration, or None without a proxy. HTTPS bypasses the proxy, which cannot cache it."""
    if not proxy:
        return None
    return f'// {HEAD[2:]}Acquire::http::Proxy "{proxy}";\nAcquire::https::Proxy "DIRECT";\n'


def sysctl_text(parameters: Mapping[str, str]) -> str | None:
    """Render the file of kernel parameters that systemd sets at boot, or None if there are no parameters."""
    return HEAD + "".join(f"{name} = {parameters[name]}\n" for name in sorted(parameters)) if parameters else None


def modules_text(names: Sequence[str]) -> str | None:
    """Render the list of kernel modules that systemd loads at boot before it sets parameters, or None if it is empty."""
    return HEAD + "".join(f"{name}\n" for name in names) if names else None


def timer_text(schedule: str | None) -> str | None:
    """Render the systemd timer that prunes images, or None without a schedule. A random delay staggers the nodes."""
    if not schedule:
        return None
    return (
        f"{HEAD}[Unit]\nDescription=Remove images that no container uses\n\n"
        f"[Timer]\nOnCalendar={schedule}\nRandomizedDelaySec=6h\nPersistent=yes\n\n"
        "[Install]\nWantedBy=timers.target\n"
    )


def read_daemon(text: str | None) -> object:
    """Parse daemon.json. Return {} if the file is missing or empty, and the raw text if it is not valid JSON."""
    if text is None or not text.strip():
        return {}
    try:
        return json.loads(text)
    except ValueError:
        return text


def read_resolved(text: str | None) -> tuple[list[str], list[str]]:
    """Return the name servers and search domains in the systemd-resolved drop-in file."""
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
    """Return the name servers and search domains in ``/etc/resolv.conf``."""
    servers: list[str] = []
    search: list[str] = []
    for line in (text or "").splitlines():
        fields = line.split()
        if fields[:1] == ["nameserver"]:
            servers += fields[1:2]
        elif fields[:1] == ["search"]:
            search = fields[1:]
    return servers, search


def read_apt(text: str | None) -> str | None:
    """Return the proxy URL in the managed apt file, or None if it sets no proxy."""
    for line in (text or "").splitlines():
        if line.strip().startswith("Acquire::http::Proxy"):
            return line.split('"')[1] if line.count('"') >= 2 else line.strip()
    return None


def read_sysctl(text: str | None) -> dict[str, str]:
    """Return the kernel parameters in the managed sysctl file."""
    pairs = (line.partition("=") for line in (text or "").splitlines() if "=" in line and not line.startswith("#"))
    return {name.strip(): value.strip() for name, _, value in pairs}


def read_timer(text: str | None) -> str | None:
    """Return the schedule of the timer that prunes images, or None if there is no schedule."""
    for line in (text or "").splitlines():
        if line.startswith("OnCalendar="):
            return line.partition("=")[2].strip()
    return None
