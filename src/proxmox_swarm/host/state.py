"""Day-two settings of one host: daemon.json, name servers, apt's cache, unused images, and access to its Docker socket.

What is observed has the same shape as what is wanted, so that drift shows by field; a file of ours that holds more than
our fields appears under ``extra`` with its actual text.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.common.errors import EngineConfigRefused, HostError
from proxmox_swarm.host import files
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection

#: Keys that dockerd takes over on SIGHUP, and what to tell it where one is gone: of most it keeps the value until it hears of
#: another (moby daemon/reload.go). None where it goes back to its default by itself. ``features`` is not one of them: most
#: take effect when dockerd starts, and one that it does not start with would be found out then.
RELOADABLE: Mapping[str, object] = {
    "authorization-plugins": None,
    "debug": False,
    "default-runtime": "runc",
    # What it adds by itself: 29.10 does so only where it has no such key.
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
#: In the result of :func:`apply` on a shared host: the keys of daemon.json that wait for the next restart of dockerd.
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
    """What a host is set to. Empty name servers leave the host's own; ``apt_cache`` is a proxy URL.
    ``prune`` says how often unused images are removed, as systemd does: ``weekly``. ``sysctl`` are kernel parameters.

    ``keep`` is for a machine that was there before: keys of daemon.json that are not declared stay as they are, and a
    `docker` command of somebody else's stays in its place. A ``shared`` host also gets no such command, its dockerd is not
    restarted while it has its own containers, and what is no longer declared gets its former value back.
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


def observe(conn: Connection, spec: HostSpec) -> dict[str, Any]:
    """The actual values, equal to the declared ones when nothing has drifted. Raises HostError."""
    found = run_script(conn, "host_state", {"paths": _PATHS}, what="reading the host's settings", timeout=60)
    return _values(found, spec)


def apply(
    conn: Connection,
    spec: HostSpec,
    *,
    around_restart: Callable[[Callable[[], None]], None] | None = None,
    install: Callable[[], object] | None = None,
    first: bool = False,
    renewing: bool = False,
) -> dict[str, Any]:
    """Bring the host to ``spec`` and return what is observed afterwards.

    Where there is no Docker, ``install`` is called when everything else is in place: packages then come through the declared
    name servers and apt cache, and dockerd starts with its daemon.json the first time. With ``renewing`` it is called where
    there is one, too, and puts another in its place: a key that only the new engine knows is no reason to refuse it.

    ``first`` says that this machine is seen for the first time: its daemon.json may have come with its first boot.

    dockerd is restarted only where a change of daemon.json needs it. ``around_restart`` is then called with the restart
    as its argument, so that the node can be drained around it; without it dockerd is restarted at once. A configuration
    that dockerd refuses is taken back and raises EngineConfigRefused; otherwise raises HostError.
    """
    if spec.daemon.get("live-restore"):
        raise EngineConfigRefused(
            "setting live-restore",
            target=str(conn.target),
            cause="dockerd does not start in a swarm with this option",
            hint="Remove live-restore from swarm:docker.daemon, then run `up` again.",
        )
    found = _change(conn, spec, may_restart=around_restart is None, first=first, renewing=renewing)
    if found.get("absent") and install is not None:
        install()
    if found.get("restart_needed") and around_restart is not None:
        after: dict[str, Any] = {}

        def restart() -> None:
            after.update(_change(conn, spec, may_restart=True))

        around_restart(restart)
        found = after or _change(conn, spec, may_restart=True)
    return {**_values(found, spec), **({DEFERRED: found[DEFERRED]} if found.get(DEFERRED) else {})}


def adopt(conn: Connection, spec: HostSpec, *, install: Callable[[], object] | None = None) -> dict[str, Any]:
    """As :func:`apply` on a machine that was there before, save that a running dockerd is left as it is.

    Where its daemon.json differs, that shows in what is returned. Raises HostError.
    """
    found = _change(conn, spec, may_restart=False, adopting=True)
    return apply(conn, spec, install=install) if found.get("absent") else _values(found, spec)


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
    found: dict[str, Any] = run_script(
        conn, "host_state", args, what="applying the host's settings", timeout=2 * RESTART_TIMEOUT + 60
    )
    for key, action in {"modules": "loading kernel modules", "sysctl": "setting kernel parameters"}.items():
        if refused := found.get(f"{key}_refused"):
            raise HostError(
                action,
                target=str(conn.target),
                cause=refused,
                hint=f"No setting of this node was changed. Correct swarm:os.{key}, then run `up` again.",
            )
    if refused := found.get("refused"):
        raise EngineConfigRefused(
            "loading the new daemon.json",
            target=str(conn.target),
            cause=refused,
            hint="The previous daemon.json is back in place. Correct swarm:docker.daemon, then run `up` again.",
        )
    return found


def _values(found: Mapping[str, Any], spec: HostSpec) -> dict[str, Any]:
    texts: Mapping[str, str | None] = found["files"]
    extra: dict[str, str] = {}
    if found["resolved"]:
        path, read, render = files.RESOLVED, files.read_resolved, files.resolved_text
    else:
        path, read, render = files.RESOLV, files.read_resolv, files.resolv_text
    servers: list[str] = []
    search: list[str] = []
    # A resolv.conf that we were not asked to set is the host's own business.
    if found["resolved"] or spec.dns_servers or spec.dns_search:
        servers, search = read(texts[path])
        if texts[path] != render(servers, search):
            extra[path] = texts[path] or "(absent)"
    apt = files.read_apt(texts[files.APT])
    if texts[files.APT] != files.apt_text(apt):
        extra[files.APT] = texts[files.APT] or "(absent)"
    spared = spec.shared or (spec.keep and files.is_foreign(texts[files.WRAPPER]))
    if texts[files.WRAPPER] != files.WRAPPER_TEXT and not spared:
        extra[files.WRAPPER] = texts[files.WRAPPER] or "(absent)"
    prune = files.read_timer(texts[files.PRUNE_TIMER])
    for unit, text in ((files.PRUNE_TIMER, files.timer_text(prune)), (files.PRUNE_SERVICE, prune and files.PRUNE_TEXT)):
        if texts[unit] != text:
            extra[unit] = texts[unit] or "(absent)"
    kept = files.read_sysctl(texts[files.SYSCTL])
    if texts[files.SYSCTL] != files.sysctl_text(kept):
        extra[files.SYSCTL] = texts[files.SYSCTL] or "(absent)"
    if found["pending"]:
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
        "sysctl": {name: found["parameters"].get(name) for name in kept} or None,
        "modules": found["modules"] or None,
    }
    return {**values, "extra": extra} if extra else values
