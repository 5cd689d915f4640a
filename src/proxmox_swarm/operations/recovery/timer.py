"""``backup-timer``: schedule ``backup --scheduled`` on this computer, as the settings declare."""

from __future__ import annotations

import hashlib
import os
import pwd
import re
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.default_stack import config_home
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.notices.receivers import KINDS
from proxmox_swarm.operations.recovery import timer_files
from proxmox_swarm.operations.recovery.backup import backup_folder, no_passphrase_error, require_schedule
from proxmox_swarm.operations.recovery.passphrase import FILE_VARIABLE, backup_passphrase
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.environment import environment_file, use_environment
from proxmox_swarm.runner.run import Say, state_home
from proxmox_swarm.settings import schema

#: Folder variables that the timer copies from the shell. Secrets come only from the stack's environment file.
FOLDERS = ("XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "XDG_CACHE_HOME", "PULUMI_HOME", hints.LAB_VARIABLE)
#: Variables that a backup may need, and that a timer lacks if they are set only in the shell.
BACKUP_VARIABLES = (
    *("PULUMI_BACKEND_URL", "PULUMI_ACCESS_TOKEN", "PGPASSWORD", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"),
    *("PROXMOX_SWARM_SSH_KEY", "PROXMOX_SWARM_SSH_JUMP", *(kind.variable for kind in KINDS)),
)
SYSTEM_UNITS = Path("/etc/systemd/system")


class Scheduler(StrEnum):
    """The scheduler that runs the job. ``user`` and ``system`` are systemd's service managers."""

    USER = "user"
    SYSTEM = "system"
    LAUNCHD = "launchd"
    CRON = "cron"


@dataclass(frozen=True)
class _Place:
    """The location of a job's files for one scheduler, and the commands that control the job."""

    folder: Path
    files: Sequence[str]
    enable: Sequence[Sequence[str]]
    disable: Sequence[str]
    start: Sequence[str]
    log: str


def default_scheduler() -> Scheduler:
    """Return the usual scheduler for this operating system and user."""
    if sys.platform == "darwin":
        return Scheduler.LAUNCHD
    return Scheduler.SYSTEM if os.getuid() == 0 else Scheduler.USER


def install_timer(stack: str, project: Path, scheduler: Scheduler, to: Path | None, say: Say, warn: Say) -> None:
    """Install and start the timer, or only write its files to the folder ``to``. For cron, print the crontab line.

    Raises CommandError.
    """
    declared = require_schedule(last_settings(project, stack))
    job = _job(stack, project, declared)
    _check_environment(stack, warn)
    place = _place(scheduler, job.name)
    try:
        backup_folder(project, declared).mkdir(mode=0o700, parents=True, exist_ok=True)
        if scheduler is Scheduler.CRON:
            say(timer_files.cron_line(job))
            warn("Add this line with `crontab -e`. cron skips a backup while the computer is off")
            return
        _write(to or place.folder, _files(scheduler, job), say)
    except OSError as error:
        raise CommandError(f"{error.filename} cannot be written: {error.strerror}. No timer was started") from None
    if to is not None:
        say(f"next: copy to {place.folder}, then: {' && '.join(map(shlex.join, place.enable))}")
        return
    if scheduler is Scheduler.LAUNCHD:
        _run(place.disable, check=False)  # launchd refuses to load a job twice
    for command in place.enable:
        _run(command)
    say(f"timer     {declared.schedule}, into {backup_folder(project, declared)}; its log: {place.log}")
    if scheduler is Scheduler.USER:
        say("          The timer runs only while you are logged in. To run it always: loginctl enable-linger")
    say(f"next: {shlex.join(place.start)}    (runs the timer's job now, to take the first backup)")


def remove_timer(stack: str, project: Path, scheduler: Scheduler, say: Say) -> None:
    """Stop the timer and delete its files. Backups are kept. Raises CommandError."""
    if scheduler is Scheduler.CRON:
        raise CommandError("remove the line with `crontab -e`")
    place = _place(scheduler, _name(stack, project))
    files = [place.folder / name for name in place.files if (place.folder / name).exists()]
    if not files:
        say(f"{place.folder} has no timer of stack {stack} for this project; nothing changed")
        return
    _run(place.disable, check=scheduler is not Scheduler.LAUNCHD)
    for file in files:
        try:
            file.unlink()
        except OSError as error:
            raise CommandError(f"{file} cannot be deleted: {error.strerror}") from None
        say(f"deleted   {file}")


def _name(stack: str, project: Path) -> str:
    # Another project may have a stack of the same name.
    digest = hashlib.sha256(os.fsencode(project.resolve()) + b"\0" + stack.encode()).hexdigest()[:6]
    return f"proxmox-swarm-backup-{re.sub(r'[^A-Za-z0-9_.-]', '_', stack)}-{digest}"


def _job(stack: str, project: Path, declared: schema.Backup) -> timer_files.Job:
    hour, minute = map(int, declared.at.split(":"))
    # -P prevents a file in the project from shadowing a module.
    program = [sys.executable, "-P", "-m", "proxmox_swarm.cli.main"]
    return timer_files.Job(
        name=_name(stack, project),
        description=f"Back up stack {stack} of proxmox-swarm",
        folder=project.absolute(),
        command=[*program, "backup", "--scheduled", "--stack", stack],
        environment={name: os.environ[name] for name in FOLDERS if os.environ.get(name)},
        schedule=declared.schedule,
        hour=hour,
        minute=minute,
    )


def _check_environment(stack: str, warn: Say) -> None:
    """Check the timer's environment, which has the stack's environment file but no shell variables and no SSH agent."""
    if stack == hints.LAB or hints.in_lab():
        return
    timer_environment: dict[str, str] = {}
    use_environment(stack, timer_environment)
    file = environment_file(stack)
    if backup_passphrase(timer_environment) is None:
        raise no_passphrase_error(stack)
    if os.environ.get(FILE_VARIABLE) and FILE_VARIABLE not in timer_environment:
        raise CommandError(
            f"{FILE_VARIABLE} is set only in this shell, so the timer would encrypt with another passphrase. Set it in {file}"
        )
    if missing := [name for name in BACKUP_VARIABLES if os.environ.get(name) and name not in timer_environment]:
        warn(f"warning: the timer does not get {', '.join(missing)} from this shell. Set them in {file}")
    if os.environ.get("SSH_AUTH_SOCK") and "PROXMOX_SWARM_SSH_KEY" not in timer_environment:
        warn(f"warning: the timer has no SSH agent. Set PROXMOX_SWARM_SSH_KEY in {file} to a key without a passphrase")
    if not any(kind.variable in timer_environment for kind in KINDS):
        warn(f"warning: only `status` and the log will show a failed backup. Set {KINDS[0].variable} in {file}")


def _log_file(name: str) -> Path:
    return state_home() / f"{name}.log"


def _files(scheduler: Scheduler, job: timer_files.Job) -> dict[str, str]:
    if scheduler is Scheduler.LAUNCHD:
        state_home().mkdir(mode=0o700, parents=True, exist_ok=True)
        return timer_files.launchd_agent(job, _log_file(job.name))
    return timer_files.systemd_units(job, pwd.getpwuid(os.getuid()).pw_name if scheduler is Scheduler.SYSTEM else None)


def _place(scheduler: Scheduler, name: str) -> _Place:
    if scheduler is Scheduler.LAUNCHD:
        folder, domain = Path.home() / "Library" / "LaunchAgents", f"gui/{os.getuid()}"
        return _Place(
            folder,
            [f"{name}.plist"],
            [["launchctl", "bootstrap", domain, str(folder / f"{name}.plist")]],
            ["launchctl", "bootout", f"{domain}/{name}"],
            ["launchctl", "kickstart", f"{domain}/{name}"],
            str(_log_file(name)),
        )
    option = ["--user"] if scheduler is Scheduler.USER else []
    systemctl, service, timer = ["systemctl", *option], f"{name}.service", f"{name}.timer"
    return _Place(
        config_home().parent / "systemd" / "user" if option else SYSTEM_UNITS,
        [service, timer],
        [[*systemctl, "daemon-reload"], [*systemctl, "enable", "--now", timer]],
        [*systemctl, "disable", "--now", timer],
        [*systemctl, "start", service],
        shlex.join(["journalctl", *option, "-u", service]),
    )


def _write(folder: Path, files: Mapping[str, str], say: Say) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        # systemd warns about a unit that others cannot read. A masked unit is a link to /dev/null.
        atomic.write(folder / name, text, mode=0o644, follow_links=False)
        say(f"written   {folder / name}")


def _run(command: Sequence[str], *, check: bool = True) -> None:
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL)
    except OSError as error:
        done = subprocess.CompletedProcess(command, 127, "", str(error))
    if check and done.returncode != 0:
        raise CommandError(
            f"`{shlex.join(command)}` failed. Fix that and run this again, or use --scheduler cron", done.stderr
        )
