"""Host settings that can change after the first boot: daemon.json, DNS, the apt proxy, image pruning, socket access.

The actual values have the same structure as the declared ones, so that drift is reported by field. If a managed file
contains more than the managed fields, its full text appears under ``extra``.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.common.errors import EngineConfigRefused, HostError
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host import files
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection

#: The keys that dockerd reloads on SIGHUP, each with the value that resets it. For most keys, dockerd keeps the old value
#: when the key is removed (moby daemon/reload.go); None means that dockerd restores the default itself. ``features`` is
#: not listed: most features take effect at startup, so one that prevents dockerd from starting would be noticed too late.
RELOADABLE: Mapping[str, object] = {
    "authorization-plugins": None,
    "debug": False,
    "default-runtime": "runc",
    # dockerd's built-in entries. Version 29.10 adds them only if the key is missing.
    "insecure-registries": ["::1/128", "127.0.0.0/8"],
    "labels": [],
    "max-concurrent-downloads": None,
    "max-concurrent-uploads": None,
    "max-download-attempts": None,
    "registry-mirrors": [],
    "runtimes": {},
    "shutdown-timeout": 15,
}
RESTART_TIMEOUT = 90.0
#: Key in the result of :func:`apply` on a shared host: the daemon.json keys that take effect at dockerd's next restart.
DEFERRED = "deferred"
_PATHS = (
    files.DAEMON,
    files.RESOLVED,
    files.RESOLV,
    files.APT,
    files.SYSCTL,
    files.WRAPPER,
    files.PRUNE_TIMER,
    files.PRUNE_SERVICE,
)


@dataclass(frozen=True)
class HostSpec:
    """The declared settings of a host.

    Without ``dns_servers``, the host keeps its own name servers. ``apt_cache`` is a proxy URL. ``prune`` is the systemd
    schedule for removing unused images, such as ``weekly``. ``sysctl`` contains kernel parameters.

    ``keep`` is for a machine that proxmox-swarm did not create: undeclared keys of daemon.json are kept, and an unmanaged
    `docker` wrapper is not overwritten. On a ``shared`` host, no wrapper is installed, dockerd is not restarted while the
    host has standalone containers, and a setting that is no longer declared is restored to its previous value.
    """

    daemon: Mapping[str, object]
    dns_servers: tuple[str, ...]
    dns_search: tuple[str, ...]
    apt_cache: str | None
    prune: str | None = None
    sysctl: Mapping[str, str] = field(default_factory=dict)
    modules: tuple[str, ...] = ()
    keep: bool = False
    shared: bool = False


@repeatable
def observe(conn: Connection, spec: HostSpec) -> dict[str, Any]:
    """Return the host's actual settings, which equal the declared ones if there is no drift. Raises HostError."""
    result = run_script(conn, "host_state", {"paths": _PATHS}, what="reading the host's settings", timeout=60)
    return _actual_values(result, spec)


def apply(
    conn: Connection,
    spec: HostSpec,
    *,
    around_restart: Callable[[Callable[[], None]], None] | None = None,
    install: Callable[[], object] | None = None,
    first: bool = False,
    renewing: bool = False,
) -> dict[str, Any]:
    """Apply ``spec`` to the host and return the actual settings afterwards.

    If Docker is missing, ``install`` is called after the other settings are applied. Packages are then downloaded through
    the declared name servers and apt cache, and dockerd has its daemon.json at its first start. With ``renewing``,
    ``install`` is also called to replace an installed engine, so a key that only the new engine supports is not rejected.

    ``first`` means that this is the first run on the machine, whose daemon.json may have been written by cloud-init.

    dockerd is restarted only if a change to daemon.json requires it. ``around_restart`` is then called with the restart
    function, so that the caller can drain the node first; without it, dockerd is restarted immediately. If dockerd rejects
    the configuration, the previous one is restored and EngineConfigRefused is raised. Other failures raise HostError.
    """
    if spec.daemon.get("live-restore"):
        raise EngineConfigRefused(
            "setting live-restore",
            target=str(conn.target),
            cause="dockerd does not start in a swarm with this option",
            hint="Remove live-restore from docker.daemon, then run `up` again.",
        )
    result = _change(conn, spec, may_restart=around_restart is None, first=first, renewing=renewing)
    if result.get("absent") and install is not None:
        install()
    if result.get("restart_needed") and around_restart is not None:
        after: dict[str, Any] = {}

        def restart() -> None:
            after.update(_change(conn, spec, may_restart=True))

        around_restart(restart)
        result = after or _change(conn, spec, may_restart=True)
    return {**_actual_values(result, spec), **({DEFERRED: result[DEFERRED]} if result.get(DEFERRED) else {})}


def adopt(conn: Connection, spec: HostSpec, *, install: Callable[[], object] | None = None) -> dict[str, Any]:
    """Apply ``spec`` to an adopted machine like :func:`apply`, but leave an installed dockerd unchanged.

    If the machine's daemon.json differs from ``spec``, the returned values show the difference. Raises HostError.
    """
    result = _change(conn, spec, may_restart=False, adopting=True)
    return apply(conn, spec, install=install) if result.get("absent") else _actual_values(result, spec)


def _change(
    conn: Connection,
    spec: HostSpec,
    *,
    may_restart: bool,
    first: bool = False,
    adopting: bool = False,
    renewing: bool = False,
) -> dict[str, Any]:
    args = {
        "paths": _PATHS,
        "files": {
            files.APT: (files.apt_text(spec.apt_cache), 0o644),
            files.MODULES: (files.modules_text(spec.modules), 0o644),
            **({} if spec.shared else {files.WRAPPER: (files.WRAPPER_TEXT, 0o755)}),
            files.PRUNE_SERVICE: (files.PRUNE_TEXT if spec.prune else None, 0o644),
            files.PRUNE_TIMER: (files.timer_text(spec.prune), 0o644),
        },
        "timer": files.PRUNE_TIMER,
        "sysctl": [files.sysctl_text(spec.sysctl), spec.sysctl],
        "modules": spec.modules,
        "resolved": files.resolved_text(spec.dns_servers, spec.dns_search),
        "resolv": files.resolv_text(spec.dns_servers, spec.dns_search),
        "daemon": files.daemon_text(spec.daemon),
        "reloadable": RELOADABLE,
        "keep": spec.keep,
        "shared": spec.shared,
        "spare": [files.WRAPPER] if spec.keep else [],
        "adopting": adopting,
        "renewing": renewing,
        "may_restart": may_restart,
        "first": first,
        "timeout": RESTART_TIMEOUT,
    }
    result: dict[str, Any] = run_script(
        conn, "host_state", args, what="applying the host's settings", timeout=2 * RESTART_TIMEOUT + 60
    )
    for key, action in {"modules": "loading kernel modules", "sysctl": "setting kernel parameters"}.items():
        if refused := result.get(f"{key}_refused"):
            raise HostError(
                action,
                target=str(conn.target),
                cause=refused,
                hint=f"No setting of this node was changed. Correct os.{key}, then run `up` again.",
            )
    if refused := result.get("refused"):
        raise EngineConfigRefused(
            "loading the new daemon.json",
            target=str(conn.target),
            cause=refused,
            hint="The previous daemon.json was restored. Correct docker.daemon, then run `up` again.",
        )
    return result


def _actual_values(result: Mapping[str, Any], spec: HostSpec) -> dict[str, Any]:
    texts: Mapping[str, str | None] = result["files"]
    extra: dict[str, str] = {}
    if result["resolved"]:
        path, read, render = files.RESOLVED, files.read_resolved, files.resolved_text
    else:
        path, read, render = files.RESOLV, files.read_resolv, files.resolv_text
    servers: list[str] = []
    search: list[str] = []
    # resolv.conf is unmanaged unless name servers or search domains are declared.
    if result["resolved"] or spec.dns_servers or spec.dns_search:
        servers, search = read(texts[path])
        if texts[path] != render(servers, search):
            extra[path] = texts[path] or "(absent)"
    apt = files.read_apt(texts[files.APT])
    if texts[files.APT] != files.apt_text(apt):
        extra[files.APT] = texts[files.APT] or "(absent)"
    wrapper_unmanaged = spec.shared or (spec.keep and files.is_foreign(texts[files.WRAPPER]))
    if texts[files.WRAPPER] != files.WRAPPER_TEXT and not wrapper_unmanaged:
        extra[files.WRAPPER] = texts[files.WRAPPER] or "(absent)"
    prune = files.read_timer(texts[files.PRUNE_TIMER])
    service = files.PRUNE_ALL_TEXT if texts[files.PRUNE_SERVICE] == files.PRUNE_ALL_TEXT else files.PRUNE_TEXT
    for unit, text in ((files.PRUNE_TIMER, files.timer_text(prune)), (files.PRUNE_SERVICE, prune and service)):
        if texts[unit] != text:
            extra[unit] = texts[unit] or "(absent)"
    parameters = files.read_sysctl(texts[files.SYSCTL])
    if texts[files.SYSCTL] != files.sysctl_text(parameters):
        extra[files.SYSCTL] = texts[files.SYSCTL] or "(absent)"
    if result["pending"]:
        extra[files.DAEMON] = "(not loaded yet: dockerd has to restart)"
    daemon = files.read_daemon(texts[files.DAEMON])
    if spec.keep and isinstance(daemon, dict):
        daemon = {key: value for key, value in daemon.items() if key in spec.daemon}
    values = {
        "daemon": daemon,
        "dns_servers": servers,
        "dns_search": search,
        "apt_cache": apt,
        "prune": prune,
        "sysctl": {name: result["parameters"].get(name) for name in parameters} or None,
        "modules": result["modules"] or None,
    }
    return {**values, "extra": extra} if extra else values
