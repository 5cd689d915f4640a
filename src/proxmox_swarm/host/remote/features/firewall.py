"""Apply, check or remove the firewall rules. ``action`` is one of:

- ``try``: load ``rules`` {program: text} with the script ``loader``. The previous rules return after ``timeout`` seconds.
  ``address`` is the node's own.
- ``apply``: keep the rules on trial, and load them at each boot with ``unit``. ``undo``: go back to the previous rules.
- ``check``: return what differs from ``rules``.
- ``remove``.
- ``exposed``: return what the host itself serves: ``containers`` and ``programs`` by port, and its networks by ``bridges``.
- ``admit``: treat the addresses in ``guests`` as nodes for an hour.
"""

from __future__ import annotations

import json
import re
import shutil
import tempfile
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import undo
from proxmox_swarm.host.remote.shared.commands import interface, must, run
from proxmox_swarm.host.remote.shared.files import write

FEATURE = "firewall"
LOADER = Path("/usr/local/lib/proxmox-swarm/firewall")
RULES = Path("/etc/proxmox-swarm-firewall")
TRIAL = Path("/run/proxmox-swarm-firewall")
UNIT = Path("/etc/systemd/system/proxmox-swarm-firewall.service")
UNDO = "proxmox-swarm-firewall-undo"
GUESTS = Path("/proc/net/xt_recent/proxmox-swarm")
#: How Docker's bridges are called; see firewall_rules.
INSIDE = ("docker", "br-")
SAVE = "iptables-save -t mangle; ip6tables-save -t mangle 2>/dev/null || true"


def load(folder: Path) -> None:
    """Load the rules in this folder into the kernel. An empty folder unloads ours."""
    done = run(str(LOADER), str(folder))
    if done.returncode != 0:
        raise SystemExit(
            f"{done.stderr.strip()}\nthe rules cannot be loaded: {done.stderr.strip().partition(chr(10))[0]}"
        )


def write_rules(folder: Path, rules: dict[str, str]) -> None:
    """Write the rules to a folder, one file per program, and delete its other files."""
    for program in {*read_rules(folder), *rules}:
        write(folder / program, rules.get(program))


def read_rules(folder: Path) -> dict[str, str]:
    """The rules in a folder."""
    return {file.name: file.read_text() for file in folder.glob("[!.]*")}


def try_out(args: dict[str, Any]) -> None:
    """Load the rules, with a timer that takes them back even if the caller loses its connection."""
    name = interface(args["address"])
    if name.startswith(INSIDE):
        raise SystemExit(
            f"the node's own interface {name} is named like a bridge of Docker's, and would stay open: rename it"
        )
    undo.begin(FEATURE, [LOADER.parent])
    write(LOADER, args["loader"], 0o755)
    write_rules(TRIAL, args["rules"])
    run("systemctl", "stop", f"{UNDO}.timer")
    timer = ("--collect", f"--on-active={args['timeout']}", "--timer-property=AccuracySec=1s", f"--unit={UNDO}")
    done = run("systemd-run", *timer, "/bin/sh", str(LOADER), str(RULES))  # by the shell, for SELinux
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr.strip()}\nno timer to take the rules back, so they are not tried")
    try:
        load(TRIAL)
    except SystemExit:
        revert()
        raise


def revert() -> None:
    """Back to the rules that were kept last."""
    run("systemctl", "stop", f"{UNDO}.timer")
    load(RULES)


def apply(unit: str) -> None:
    """Keep the rules on trial, and load them at each boot."""
    write_rules(RULES, read_rules(TRIAL))
    revert()  # the timer may have been faster
    write(UNIT, unit)
    run("systemctl", "daemon-reload")
    done = run("systemctl", "enable", UNIT.name)
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr.strip()}\nthe firewall would be gone after a reboot: systemctl enable failed")


def remove() -> None:
    """Unload the rules and delete their files and unit."""
    shutil.rmtree(RULES, ignore_errors=True)
    if LOADER.exists():
        revert()
    if UNIT.exists():
        run("systemctl", "disable", UNIT.name)
        UNIT.unlink()
        run("systemctl", "daemon-reload")
    shutil.rmtree(TRIAL, ignore_errors=True)
    LOADER.unlink(missing_ok=True)
    undo.finish(FEATURE)


def admit(guests: list[str]) -> None:
    """Treat these addresses as nodes for an hour."""
    if GUESTS.exists():
        for address in guests:
            GUESTS.write_text(f"+{address}\n")


def is_loopback(address: str) -> bool:
    """Whether only the host itself reaches this address, as Docker or ss writes it."""
    return address.strip("[]").startswith(("127.", "::ffff:127.")) or address.strip("[]") == "::1"


def inspect(kind: str) -> list[dict[str, Any]]:
    """All running containers, or all networks. One that is removed meanwhile is left out."""
    ids = must("docker", kind, "ls", "--quiet").split()
    return list(json.loads(run("docker", kind, "inspect", *ids).stdout or "[]")) if ids else []


def exposed() -> dict[str, dict[str, str]]:
    """What other machines reach on this host apart from the swarm's tasks, and the bridges that the rules would close."""
    containers = {
        f"{binding['HostPort']}/{port.partition('/')[2]}": one["Name"].lstrip("/")
        for one in inspect("container")
        if "com.docker.swarm.task.id" not in (one["Config"].get("Labels") or {})
        for port, bindings in (one["NetworkSettings"].get("Ports") or {}).items()
        for binding in bindings or ()
        if not is_loopback(binding["HostIp"])
    }
    named = {(one.get("Options") or {}).get("com.docker.network.bridge.name"): one for one in inspect("network")}
    bridges = {name: one["Name"] for name, one in named.items() if name and not name.startswith(INSIDE)}
    programs = {}
    for line in must("ss", "-Hlntup").splitlines():
        protocol, _, _, _, local, *_ = line.split()
        address, _, port = local.rpartition(":")
        program = re.search(r'users:\(\("([^"]+)"', line)
        if not is_loopback(address):
            programs[f"{port}/{protocol}"] = program[1] if program else "kernel"
    return {"containers": containers, "bridges": bridges, "programs": programs}


def ours(saved: str) -> list[str]:
    """Return the lines of iptables-save that concern our chains."""
    return [line for line in saved.splitlines() if "PROXMOX-SWARM" in line]


def is_in_force(rules: dict[str, str]) -> bool:
    """Whether these rules are loaded, and will be after a reboot.

    Each version of iptables writes them in its own way: so it is asked how it writes these, in an empty network namespace.
    """
    if not LOADER.exists() or read_rules(RULES) != rules or run("systemctl", "is-enabled", UNIT.name).returncode != 0:
        return False
    with tempfile.TemporaryDirectory() as folder:
        write_rules(Path(folder, "rules"), rules)
        wanted = run("unshare", "--net", "sh", "-ec", f'"$0" "$1"; {SAVE}', str(LOADER), f"{folder}/rules")
    if wanted.returncode != 0:
        raise SystemExit(f"{wanted.stderr.strip()}\nthe rules cannot be compared")
    return ours(wanted.stdout) == ours(run("sh", "-c", SAVE).stdout)


def main(args: dict[str, Any]) -> Any:
    """Run the ``action``."""
    action = args["action"]
    if action == "check":
        return [] if is_in_force(args["rules"]) else ["rules"]
    if action == "exposed":
        return exposed()
    if action == "try":
        try_out(args)
    elif action == "apply":
        apply(args["unit"])
    elif action == "undo":
        revert()
    elif action == "remove":
        remove()
    elif action == "admit":
        admit(args["guests"])
    return None
