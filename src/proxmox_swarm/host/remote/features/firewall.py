"""Load the firewall's rules for a trial, keep them or take them back, take them away; or say whether they are in force.

``args``: ``action``, which is one of
``try`` (``rules`` {program: text}, ``loader``, ``address`` of this node, ``patience``: after so many seconds the former rules
come back unless these are kept), ``keep`` (``unit``: text of the one that loads them at each boot), ``undo``, ``remove``,
``admit`` (``guests``: addresses that count as nodes for an hour, where there is a firewall),
``look`` (``rules``). Result: ``in_force``, for ``look`` alone.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

LOADER = Path("/usr/local/lib/proxmox-swarm/firewall")
RULES = Path("/etc/proxmox-swarm-firewall")
TRIAL = Path("/run/proxmox-swarm-firewall")
UNIT = Path("/etc/systemd/system/proxmox-swarm-firewall.service")
UNDO = "proxmox-swarm-firewall-undo"
GUESTS = Path("/proc/net/xt_recent/proxmox-swarm")
#: How Docker's bridges are called; see firewall_rules.
INSIDE = ("docker", "br-")
SAVE = "iptables-save -t mangle; ip6tables-save -t mangle 2>/dev/null || true"


def run(*argv: str) -> subprocess.CompletedProcess[str]:
    """Run a program, keep what it says."""
    return subprocess.run(argv, check=False, capture_output=True, text=True, timeout=60, stdin=subprocess.DEVNULL)


def load(folder: Path) -> None:
    """Have the kernel go by the rules in this folder, by none where there are none."""
    done = run(str(LOADER), str(folder))
    if done.returncode != 0:
        raise SystemExit(
            f"{done.stderr.strip()}\nthe rules cannot be loaded: {done.stderr.strip().partition(chr(10))[0]}"
        )


def write(folder: Path, rules: dict[str, str]) -> None:
    """The rules as files of a folder, which has no others."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    for program, text in rules.items():
        (folder / program).write_text(text)


def read(folder: Path) -> dict[str, str]:
    """The rules in a folder."""
    return {file.name: file.read_text() for file in folder.iterdir()} if folder.exists() else {}


def interface(address: str) -> str:
    """The interface that has this address, "" for none."""
    listed: list[dict[str, Any]] = json.loads(run("ip", "-json", "-4", "address").stdout or "[]")
    names = [str(e["ifname"]) for e in listed if any(a.get("local") == address for a in e.get("addr_info", ()))]
    return names[0] if names else ""


def try_out(args: dict[str, Any]) -> None:
    """Load the rules, with a timer that takes them back whatever becomes of whoever called this."""
    name = interface(args["address"])
    if name.startswith(INSIDE):
        raise SystemExit(
            f"the node's own interface {name} is named like a bridge of Docker's, and would stay open: rename it"
        )
    LOADER.parent.mkdir(parents=True, exist_ok=True)
    LOADER.write_text(args["loader"])
    LOADER.chmod(0o755)
    write(TRIAL, args["rules"])
    run("systemctl", "stop", f"{UNDO}.timer")
    timer = ("--collect", f"--on-active={args['patience']}", "--timer-property=AccuracySec=1s", f"--unit={UNDO}")
    done = run("systemd-run", *timer, "/bin/sh", str(LOADER), str(RULES))  # by the shell, for SELinux
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr.strip()}\nno timer to take the rules back, so they are not tried")
    try:
        load(TRIAL)
    except SystemExit:
        undo()
        raise


def undo() -> None:
    """Back to the rules that were kept last."""
    run("systemctl", "stop", f"{UNDO}.timer")
    load(RULES)


def keep(unit: str) -> None:
    """The rules on trial are the rules, from now on and after each boot."""
    write(RULES, read(TRIAL))
    undo()  # the timer may have been faster
    UNIT.write_text(unit)
    run("systemctl", "daemon-reload")
    done = run("systemctl", "enable", UNIT.name)
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr.strip()}\nthe firewall would be gone after a reboot: systemctl enable failed")


def remove() -> None:
    """Leave nothing."""
    shutil.rmtree(RULES, ignore_errors=True)
    if LOADER.exists():
        undo()
    if UNIT.exists():
        run("systemctl", "disable", UNIT.name)
        UNIT.unlink()
        run("systemctl", "daemon-reload")
    shutil.rmtree(TRIAL, ignore_errors=True)
    LOADER.unlink(missing_ok=True)


def admit(guests: list[str]) -> None:
    """Treat these addresses as nodes for an hour."""
    if GUESTS.exists():
        for address in guests:
            GUESTS.write_text(f"+{address}\n")


def ours(saved: str) -> list[str]:
    """Of what iptables-save tells, the lines that concern our chains."""
    return [line for line in saved.splitlines() if "PROXMOX-SWARM" in line]


def in_force(rules: dict[str, str]) -> bool:
    """Whether the kernel goes by these rules, and will after a reboot.

    Each version of iptables writes them in its own way: so it is asked how it writes these, in an empty network namespace.
    """
    if not LOADER.exists() or read(RULES) != rules or run("systemctl", "is-enabled", UNIT.name).returncode != 0:
        return False
    with tempfile.TemporaryDirectory() as folder:
        write(Path(folder, "rules"), rules)
        wanted = run("unshare", "--net", "sh", "-ec", f'"$0" "$1"; {SAVE}', str(LOADER), f"{folder}/rules")
    if wanted.returncode != 0:
        raise SystemExit(f"{wanted.stderr.strip()}\nthe rules cannot be compared")
    return ours(wanted.stdout) == ours(run("sh", "-c", SAVE).stdout)


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Do what ``action`` says."""
    action = args["action"]
    if action == "try":
        try_out(args)
    elif action == "keep":
        keep(args["unit"])
    elif action == "undo":
        undo()
    elif action == "remove":
        remove()
    elif action == "admit":
        admit(args["guests"])
    else:
        return {"in_force": in_force(args["rules"])}
    return {}
