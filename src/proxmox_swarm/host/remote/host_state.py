"""Read, and where asked change, the files and services of this host that HostState owns.

``args``: ``paths`` to read; and for a change ``files`` {path: [text or null (delete), mode]}, ``timer`` (the one of them
that is a systemd timer), ``sysctl`` (text of the file with kernel parameters or null, and the parameters), ``resolved`` and
``resolv`` (texts of the two ways to set name servers, or null), ``daemon`` (text of daemon.json), ``reloadable`` (its keys
that dockerd takes over on SIGHUP, with what to tell it where one is gone), ``may_restart`` (whether dockerd may be restarted
now), ``first`` (the first time on this machine: daemon.json may have come with the first boot, before or after dockerd
started), ``timeout`` of a restart. On a machine that was there before: ``keep`` (keys of daemon.json that are not in
``daemon`` stay), ``spare`` (files that stay where they are not ours), ``adopting`` (a running dockerd and its daemon.json
are left as they are). ``renewing``: dockerd is about to be replaced, as if there were none.

On a ``shared`` host, a key of daemon.json or a kernel parameter that is no longer declared gets its former value back, and
dockerd is not restarted while the host has its own containers: the result names the keys that wait for a
restart as ``deferred``.

Result: ``files`` {path: text or null}, ``parameters`` (the kernel's own values of those in our file), ``resolved``
(systemd-resolved runs), ``pending`` (dockerd has yet to load its file), and of a change ``restart_needed`` (nothing done
about daemon.json yet), ``absent`` (there is no Docker, or not all of it: daemon.json waits for it), ``refused`` (why dockerd
did not take it; the old file is in place and dockerd runs with it) or, alone, ``sysctl_refused`` or ``modules_refused``
(why the kernel does not take one: no file was changed).

``modules`` are the kernel's: in ``args`` those to load, in the result those of our file that are loaded.
"""

from __future__ import annotations

import json
import os
import subprocess
import time
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages, undo
from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.dnf import Dnf
from proxmox_swarm.host.remote.shared.engine import STORAGE_KEYS, answers, dockerd, own_containers
from proxmox_swarm.host.remote.shared.files import MARK, is_foreign, read, write

DAEMON = Path("/etc/docker/daemon.json")
PENDING = Path("/run/proxmox-swarm-dockerd-restart-pending")
#: Docker is being installed, or its installation was cut short; see docker_install.
UNFINISHED = Path("/var/lib/proxmox-swarm/docker-install-unfinished")
RESOLVED = Path("/etc/systemd/resolved.conf.d/50-proxmox-swarm.conf")
RESOLV = Path("/etc/resolv.conf")
RESOLV_BEFORE = Path("/etc/resolv.conf.before-proxmox-swarm")
NETWORK_MANAGER = Path("/etc/NetworkManager/conf.d/90-proxmox-swarm.conf")
PARAMETERS = Path("/proc/sys")
SYSCTL = Path("/etc/sysctl.d/90-proxmox-swarm.conf")
MODULES = Path("/etc/modules-load.d/proxmox-swarm.conf")
LOADED = Path("/proc/modules")
#: dockerd reads its file some moments after the signal.
RELOAD_TIMEOUT = 10.0
INSTALL_TIMEOUT = 180.0


def resolved_runs() -> bool:
    """Whether systemd-resolved answers names here."""
    return run("systemctl", "is-active", "--quiet", "systemd-resolved").returncode == 0


def set_names(resolved: str | None, resolv: str | None, running: bool) -> None:
    """Name servers, in the way this host uses."""
    if running:
        if write(RESOLVED, resolved):
            run("systemctl", "restart", "systemd-resolved")
        return
    # It would write resolv.conf anew at each start.
    if NETWORK_MANAGER.parent.exists() and write(NETWORK_MANAGER, resolv and f"# {MARK}\n[main]\ndns=none\n"):
        run("systemctl", "reload", "NetworkManager.service")
    if resolv is None:
        if RESOLV_BEFORE.exists():
            RESOLV_BEFORE.replace(RESOLV)
        return
    if not RESOLV_BEFORE.exists():
        write(RESOLV_BEFORE, read(RESOLV) or "")
    write(RESOLV, resolv)


def set_timer(timer: Path, text: str | None) -> None:
    """A systemd timer at work as its file says, or gone with it."""
    existed = timer.exists()
    if text is None and existed:
        run("systemctl", "disable", "--now", timer.name)
    write(timer, text)
    if text is not None:
        # systemd loads a new unit when it is started. With --root, `enable` only makes the link, without a slow reload.
        run("systemctl", *(() if existed else ("--root=/",)), "enable", timer.name)
        run("systemctl", "restart", timer.name)


def is_loaded(module: str) -> bool:
    """Whether the kernel has a module. Of aliases, and of those that are built in, only modprobe knows."""
    if module.replace("-", "_") in [line.split()[0] for line in (read(LOADED) or "").splitlines()]:
        return True
    steps = run("modprobe", "--dry-run", "--verbose", "--", module)
    return steps.returncode == 0 and not steps.stdout.strip()


def load(modules: list[str]) -> str | None:
    """Have the kernel load these now; why it does not."""
    missing = [module for module in modules if not is_loaded(module)]
    if missing and isinstance(manager := packages.find(INSTALL_TIMEOUT), Dnf):
        manager.need_modules(missing)
    for module in missing:
        said = run("modprobe", "--", module).stderr.strip()
        if not is_loaded(module):
            return said or f"modprobe does not load {module}: see /etc/modprobe.d"
    return None


def parameter(name: str) -> str | None:
    """A kernel parameter's value, None where there is no such parameter."""
    value = read(PARAMETERS.joinpath(*name.split(".")))
    return None if value is None else " ".join(value.split())


def set_parameter(name: str, value: str) -> str | None:
    """Have the kernel take a value; why it does not."""
    try:
        PARAMETERS.joinpath(*name.split(".")).write_text(value)
    except OSError as error:
        return error.strerror
    return None if parameter(name) == value else f"the kernel makes {parameter(name)} of it"


def set_parameters(text: str | None, wanted: dict[str, str]) -> str | None:
    """Have the kernel take these values now, and at each start; why it does not."""
    former: dict[str, str] = {}
    for name, value in wanted.items():
        before = parameter(name)
        if before == value:
            continue
        problem = "no such parameter" if before is None else set_parameter(name, value)
        if problem:
            for changed, old in former.items():
                set_parameter(changed, old)
            return f"{name} = {value}: {problem}"
        former[name] = str(before)
    write(SYSCTL, text)
    return None


def parsed(text: str | None) -> Any:
    """daemon.json as an object; something that equals nothing else when it is broken."""
    try:
        return json.loads(text) if text and text.strip() else {}
    except ValueError:
        return {"": text}


def as_text(daemon: dict[str, Any]) -> str:
    """daemon.json as it is written."""
    return json.dumps(daemon, indent=2, sort_keys=True) + "\n"


def has_reloaded(since: float) -> bool:
    """Whether dockerd tells that it has loaded its file after this moment; one that does not take it only logs so."""
    while True:
        now = time.time()
        period = (f"--since={since:.9f}", f"--until={now:.9f}")
        if run("/usr/bin/docker", "events", *period, "--filter=event=reload", "--format={{.Action}}").stdout.strip():
            return True
        if now > since + RELOAD_TIMEOUT:
            return False
        time.sleep(0.1)


def reload(text: str) -> bool:
    """Have dockerd load this daemon.json while it runs; whether it did."""
    write(DAEMON, text)
    since = time.time()
    return run("systemctl", "reload", "docker.service").returncode == 0 and has_reloaded(since)


def restart(timeout: float) -> str | None:
    """Restart dockerd and wait until it answers; what it said when it did not."""
    run("systemctl", "reset-failed", "docker.service", "docker.socket")
    deadline = time.monotonic() + timeout
    try:
        result = run("systemctl", "restart", "docker.service", timeout=timeout)
        if result.returncode == 0 and answers(deadline):
            return None
    except subprocess.TimeoutExpired:
        pass
    said = run("journalctl", "-u", "docker.service", "-n", "30", "--no-pager", "-o", "cat").stdout.splitlines()
    errors = [line for line in said if "failed to start daemon" in line or "level=fatal" in line]
    return "\n".join([*errors[-1:], *said[-6:]]) or f"not running after {timeout:.0f} s"


def invalid(text: str) -> str | None:
    """What dockerd has against this configuration. Engines before 23.0 cannot say."""
    program = dockerd()
    if program is None:
        return None
    trial = DAEMON.with_name("daemon.json.proxmox-swarm-trial")
    write(trial, text)
    try:
        result = run(program, "--validate", f"--config-file={trial}")
    finally:
        trial.unlink()
    said = (result.stderr or result.stdout).strip()
    return None if result.returncode == 0 or "unknown flag" in said else said or "dockerd --validate failed"


def started_after(file: Path) -> bool:
    """Whether dockerd, if it runs, was started after the file was written."""
    pid = run("systemctl", "show", "--property=MainPID", "--value", "docker.service").stdout.strip()
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        now, up = time.time(), float(Path("/proc/uptime").read_text().split()[0])
    except OSError:
        return True
    return now - up + int(fields[19]) / os.sysconf("SC_CLK_TCK") >= file.stat().st_mtime - 0.05


def with_former_values(kind: str, now: dict[str, Any], declared: dict[str, Any]) -> dict[str, Any]:
    """``now`` with the declared values, and with the owner's own where a key is no longer declared.

    Notes the owner's value of a key that is declared for the first time: a list of one value, or an empty list.
    """
    with undo.notes(undo.HOST) as notes:
        former = notes.setdefault(kind, {})
        for key in declared:
            former.setdefault(key, [now[key]] if key in now else [])
    kept = {key: value for key, value in now.items() if key not in former}
    return {**kept, **{key: value[0] for key, value in former.items() if value}, **declared}


def forget_former_values(kind: str, declared: dict[str, Any]) -> None:
    """The keys that are no longer declared are the owner's again."""
    with undo.notes(undo.HOST) as notes:
        notes[kind] = {key: value for key, value in notes.get(kind, {}).items() if key in declared}


def set_shared_parameters(text: str | None, declared: dict[str, str]) -> str | None:
    """As :func:`set_parameters`, and restore the parameters that are no longer declared."""
    now = {name: value for name in declared if (value := parameter(name)) is not None}
    wanted = with_former_values("sysctl", now, declared)
    if problem := set_parameters(text, declared):
        return problem
    for name in wanted.keys() - declared.keys():
        set_parameter(name, wanted[name])
    forget_former_values("sysctl", declared)
    return None


def set_shared_daemon(args: dict[str, Any]) -> dict[str, Any]:
    """As :func:`set_daemon`, beside the owner's keys and containers."""
    old, declared = read(DAEMON), parsed(args["daemon"])
    before = parsed(old)
    if not isinstance(before, dict) or "" in before:
        return {"refused": f"{DAEMON} on the host is not a JSON object"} if declared else {}
    with undo.notes(undo.HOST) as notes:  # an engine that we installed has never run without them
        storage = {key: before[key] for key in STORAGE_KEYS if key in before and "engine" in notes}
    wanted = {**storage, **with_former_values("daemon", before, declared)}
    text = as_text(wanted)
    absent = dockerd() is None or UNFINISHED.exists()
    outcome: dict[str, Any] = {"absent": True} if absent else {}
    if before == wanted and not PENDING.exists():
        pass
    elif answers() and not own_containers():
        outcome = set_daemon({**args, "daemon": text, "keep": False, "first": False})
    elif not absent and (problem := invalid(text)):
        outcome = {"refused": problem}
    else:
        changed = {key for key in {*before, *wanted} if before.get(key) != wanted.get(key)}
        gone = {key: value for key in changed - set(wanted) if (value := args["reloadable"].get(key)) is not None}
        if answers():
            PENDING.touch()
            if reload(as_text({**gone, **wanted})):
                outcome = {"deferred": sorted(changed - set(args["reloadable"]))}
            else:
                outcome = {"refused": "dockerd did not reload it: see `journalctl -u docker`"}
        write(DAEMON, old if outcome.get("refused") else text)
        PENDING.unlink(missing_ok=True)
    if not outcome.get("refused") and not outcome.get("restart_needed"):
        forget_former_values("daemon", declared)
    return outcome


def set_daemon(args: dict[str, Any]) -> dict[str, Any]:
    """Bring daemon.json to its wanted content and dockerd to load it."""
    old = read(DAEMON)
    before, wanted = parsed(old), parsed(args["daemon"])
    if args.get("keep"):
        wanted = {**{key: value for key, value in before.items() if key}, **wanted}
    text = as_text(wanted)
    if dockerd() is None or UNFINISHED.exists() or args.get("renewing"):
        write(DAEMON, text)
        PENDING.unlink(missing_ok=True)
        return {"absent": True}
    if args["adopting"]:
        return {}
    if args["first"] and before == wanted and not started_after(DAEMON):
        PENDING.touch()
    if before == wanted and not PENDING.exists():
        return {}
    if problem := invalid(text):
        return {"refused": problem}
    changed = {key for key in {*before, *wanted} if before.get(key) != wanted.get(key)}
    state = run("systemctl", "is-active", "docker.service").stdout.strip()
    # The mark outlives a kill of this program between the two steps; a reboot removes it and loads the file.
    if state == "active" and not PENDING.exists() and changed <= set(args["reloadable"]):
        PENDING.touch()
        gone = {key: args["reloadable"][key] for key in changed - set(wanted)}
        defaults = {key: value for key, value in gone.items() if value is not None}
        if reload(as_text({**defaults, **wanted})):
            write(DAEMON, text)
            PENDING.unlink(missing_ok=True)
            return {}
        write(DAEMON, old)
    # One that does not run was stopped by somebody who has it in hand, perhaps; but for the first time it is just starting.
    if not args["may_restart"] and (state == "active" or not args["first"]):
        return {"restart_needed": True}
    PENDING.touch()
    write(DAEMON, text)
    problem = restart(args["timeout"])
    if problem is None:
        PENDING.unlink(missing_ok=True)
        return {}
    write(DAEMON, old)
    again = restart(args["timeout"])
    PENDING.unlink(missing_ok=True)
    return {"refused": problem + (f"\nand with the previous file back in place: {again}" if again else "")}


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Change what ``args`` asks for, if anything, and report how things are."""
    running = resolved_runs()
    outcome: dict[str, Any] = {}
    if "files" in args:
        shared = args.get("shared")
        if problem := load(args["modules"]):  # first: they bring parameters
            return {"modules_refused": problem}
        if problem := (set_shared_parameters if shared else set_parameters)(*args["sysctl"]):
            return {"sysctl_refused": problem}
        for path, (text, mode) in args["files"].items():
            if path == args["timer"]:
                set_timer(Path(path), text)
            elif path not in args["spare"] or not is_foreign(Path(path)):
                write(Path(path), text, mode)
        if shared and args["resolv"] and not running:
            with undo.notes(undo.HOST) as notes:
                notes["resolv_replaced"] = True
        set_names(args["resolved"], args["resolv"], running)
        outcome = set_shared_daemon(args) if shared else set_daemon(args)
    files = {path: read(Path(path)) for path in args["paths"]}
    names = [line.partition("=")[0].strip() for line in (read(SYSCTL) or "").splitlines() if "=" in line]
    parameters = {name: parameter(name) for name in names}
    listed = [line.strip() for line in (read(MODULES) or "").splitlines() if line.strip()[:1].isalnum()]
    outcome["modules"] = [module for module in listed if is_loaded(module)]
    return {
        **outcome, "files": files, "parameters": parameters, "resolved": running, "pending": PENDING.exists()
    }  # fmt: skip
