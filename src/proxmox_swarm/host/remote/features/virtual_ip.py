"""Run keepalived with our configuration, or take it away.

``args``: ``address`` of this node; ``change``, and then ``config`` and ``check`` (texts; null: none) and ``timeout`` of an
installation. ``@INTERFACE@`` in a text is the interface that has the address. Result: ``config`` and ``check`` as they are,
``running``.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages
from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.dnf import Dnf

CONFIG = Path("/etc/keepalived/keepalived.conf")
CHECK = Path("/usr/local/lib/proxmox-swarm/answers")
#: On Red Hat's relatives: SELinux lets only keepalived's scripts in this folder ask systemd and connect to any port.
UNCONFINED_CHECK = Path("/usr/libexec/keepalived/proxmox-swarm-answers")
PACKAGE = {"deb": "keepalived", "rpm": "keepalived"}
MARK = "Managed by proxmox-swarm"
INTERFACE = "@INTERFACE@"
UNIT = "keepalived.service"


def read(path: Path) -> str | None:
    """A file's text, or None."""
    return path.read_text() if path.exists() else None


def interface(address: str) -> str:
    """The interface that has this address."""
    listed: list[dict[str, Any]] = json.loads(run("ip", "-json", "-4", "address").stdout or "[]")
    for entry in listed:
        if any(found.get("local") == address for found in entry.get("addr_info", ())):
            return str(entry["ifname"])
    raise SystemExit(f"no interface has the address {address}")


def is_sample() -> bool:
    """Whether the configuration is the example that the rpm package puts in its place."""
    manager = packages.find()
    return isinstance(manager, Dnf) and manager.is_as_shipped(CONFIG)


def hold(args: dict[str, Any], script: Path) -> None:
    """Bring keepalived to run with these texts; it is restarted where one of them changed."""
    there = read(CONFIG)
    if there and MARK not in there and not is_sample():
        raise SystemExit(f"{CONFIG} is somebody else's. Take it away, or cluster.virtualIp out of the settings")
    packages.need("keepalived", PACKAGE, args["timeout"])
    config, check = args["config"].replace(INTERFACE, interface(args["address"])), args["check"]
    config = config.replace(str(CHECK), str(script))
    if (there, read(script)) != (config, check):
        script.parent.mkdir(parents=True, exist_ok=True)
        script.write_text(check)
        script.chmod(0o755)
        CONFIG.parent.mkdir(parents=True, exist_ok=True)
        CONFIG.write_text(config)
        run("systemctl", "stop", UNIT)
    run("systemctl", "enable", UNIT)
    run("systemctl", "start", UNIT)
    if run("systemctl", "is-active", UNIT).stdout.strip() != "active":
        said = run("journalctl", "-u", UNIT, "-n", "10", "--no-pager", "-o", "cat").stdout.strip()
        raise SystemExit(f"{said}\nkeepalived does not run: see journalctl -u keepalived")


def release(script: Path) -> None:
    """Stop it and leave nothing."""
    if MARK in (read(CONFIG) or ""):
        run("systemctl", "disable", "--now", UNIT)
        CONFIG.unlink()
    script.unlink(missing_ok=True)


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Change what ``args`` asks for, if anything, and report how things are."""
    script = UNCONFINED_CHECK if isinstance(packages.find(), Dnf) else CHECK
    if args["change"]:
        if args["config"] is None:
            release(script)
        else:
            hold(args, script)
    config = read(CONFIG)
    if config and "config" not in args:
        config = config.replace(f"interface {interface(args['address'])}\n", f"interface {INTERFACE}\n")
        config = config.replace(str(script), str(CHECK))
    running = run("systemctl", "is-active", UNIT).stdout.strip() == "active"
    return {"config": config, "check": read(script), "running": running}
