"""Starting the daemon in namespaces of its own, running programs in them, and ending it all."""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from proxmox_swarm.common.file_lock import try_lock
from proxmox_swarm.lab import machine_kind, machines
from proxmox_swarm.lab.control import Client, ControlError, NotRunningError
from proxmox_swarm.lab.errors import LabError
from proxmox_swarm.lab.paths import Paths
from proxmox_swarm.lab.prerequisites import search_path

__all__ = ["VM_STACK_FILE", "LabError", "end", "enter", "entered", "inside", "locked", "start"]

_START_DEADLINE = 60.0
_END_DEADLINE = 90.0
_LOCK_DEADLINE = _START_DEADLINE + _END_DEADLINE
#: ``CLONE_NEWNS``: os.unshare came with Python 3.12.
_MOUNTS = 0x00020000
VM_STACK_FILE = "Pulumi.lab.qemu.yaml"
#: In a mount namespace of its own: the lab's name service files over this machine's, then the command.
#: The lab's stack file is tracked, and the CLI would write the salt of its encryption into it at every run, although it
#: takes the salt from the state (PULUMI_FALLBACK_TO_STATE_SECRETS_MANAGER); it ignores that it may not (3.259.0, measured).
#: `pulumi config` is a person who means to write there.
#: A lab with real VMs is too slow for the usual nodes: there the project's VM_STACK_FILE, if it has one, covers that file.
_WITH_NAMES = """
resolv=$1 nsswitch=$2 cover=$3; shift 3
mount --bind "$resolv" /etc/resolv.conf || exit 125
[ ! -e /etc/nsswitch.conf ] || mount --bind "$nsswitch" /etc/nsswitch.conf || exit 125
file=Pulumi.lab.yaml
[ ! -e "$file" ] || [ ! -e "$cover" ] || mount --bind "$cover" "$file" || exit 125
case "$1 $2" in "pulumi config") file=;; esac
[ ! -e "$file" ] || { mount --bind "$file" "$file" && mount -o remount,bind,ro "$file"; } || exit 125
exec "$@"
"""


@contextmanager
def locked(paths: Paths) -> Iterator[None]:
    """Only one ``lab up`` or ``lab down`` of a lab at a time. Raises ``LabError`` when another takes too long."""
    descriptor = os.open(paths.root / "up.lock", os.O_RDWR | os.O_CREAT, 0o600)
    deadline = time.monotonic() + _LOCK_DEADLINE
    try:
        while not try_lock(descriptor):
            if time.monotonic() > deadline:
                raise LabError(
                    f"another `lab up` or `lab down` of {paths.root} has been running for {_LOCK_DEADLINE:.0f} s"
                )
            time.sleep(0.05)
        yield
    finally:
        os.close(descriptor)


def start(paths: Paths) -> None:
    """Start the daemon and wait until all of the lab answers. Raises ``LabError``."""
    client = Client(paths.control)
    with (paths.log / "lab.log").open("ab") as log:
        process = subprocess.Popen(
            [
                "unshare", "--mount", "--pid", "--net", "--fork", "--kill-child", "--mount-proc", "--",
                sys.executable, "-m", "proxmox_swarm.lab.daemon", str(paths.root),
            ],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, cwd="/",
            env={**os.environ, "PATH": search_path()},
        )  # fmt: skip
    deadline = time.monotonic() + _START_DEADLINE
    while True:
        try:
            client.ask("ready", timeout=max(deadline - time.monotonic(), 0.1))
            return
        except NotRunningError:
            if process.poll() is None and time.monotonic() < deadline:
                time.sleep(0.02)
                continue
            reason = "it ended" if process.poll() is not None else f"no answer in {_START_DEADLINE:.0f} s"
        except (ControlError, TimeoutError) as error:
            reason = str(error)
        process.kill()
        process.wait()
        raise LabError(f"the lab does not start: {reason}; its log: {paths.log / 'lab.log'}\n{_tail(paths)}")


def _tail(paths: Paths) -> str:
    return "\n".join((paths.log / "lab.log").read_text(errors="replace").splitlines()[-5:])


def end(paths: Paths) -> bool:
    """End the daemon and all it runs; returns whether there was one. Raises ``LabError`` if it will not go."""
    client = Client(paths.control)
    try:
        pid = client.pid()
    except NotRunningError:
        machines.clean(paths.run)
        return False
    top = _unshare_of(pid)
    try:
        client.ask("shutdown", timeout=5.0)
    except (NotRunningError, ControlError, TimeoutError):
        os.kill(top, signal.SIGKILL)  # --kill-child takes the rest
    if not _wait_gone(pid, _END_DEADLINE):
        os.kill(top, signal.SIGKILL)
        if not _wait_gone(pid, 10.0):
            raise LabError(f"the lab's daemon (process {pid}) does not end, not even when killed")
    _wait_gone(top, 5.0)
    machines.clean(paths.run)
    return True


def _unshare_of(pid: int) -> int:
    """The outermost process of the lab: the one whose parent is outside of the lab's network namespace."""
    own = os.stat(f"/proc/{pid}/ns/net").st_ino  # noqa: PTH116 - the link's target is not a path
    while True:
        stat = Path(f"/proc/{pid}/stat").read_text()
        parent = int(stat.rpartition(")")[2].split()[1])
        try:
            if parent <= 1 or os.stat(f"/proc/{parent}/ns/net").st_ino != own:  # noqa: PTH116
                return pid
        except OSError:
            return pid
        pid = parent


def _wait_gone(pid: int, seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
        except OSError:
            return True
        if state == "Z":
            return True
        time.sleep(0.02)
    return False


def inside(paths: Paths, command: Sequence[str]) -> list[str]:
    """The command line that runs ``command`` in the lab's network with the lab's DNS. Raises ``NotRunningError``."""
    pid = Client(paths.control).pid()
    return [
        "nsenter", f"--net=/proc/{pid}/ns/net", "unshare", "--mount", "--",
        *_with_names(paths), *command,
    ]  # fmt: skip


def _with_names(paths: Paths) -> list[str]:
    cover = VM_STACK_FILE if machine_kind.current(paths) == machine_kind.QEMU else ""
    return ["sh", "-c", _WITH_NAMES, "sh", str(paths.resolv_conf), str(paths.nsswitch), cover]


def enter(paths: Paths) -> None:
    """Take this process there, which spares it a second start. Raises ``NotRunningError``, or ``OSError`` unless root."""
    system = ctypes.CDLL(None, use_errno=True)
    with Path(f"/proc/{Client(paths.control).pid()}/ns/net").open() as network:
        if system.setns(network.fileno(), 0) or system.unshare(_MOUNTS):
            raise OSError(ctypes.get_errno(), f"the lab's network cannot be entered: {os.strerror(ctypes.get_errno())}")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run([*_with_names(paths), "true"], check=True)


def entered(paths: Paths) -> bool:
    """Whether this process is in the lab's network. Raises ``NotRunningError``."""
    theirs, ours = Path(f"/proc/{Client(paths.control).pid()}/ns/net"), Path("/proc/self/ns/net")
    return theirs.stat().st_ino == ours.stat().st_ino
