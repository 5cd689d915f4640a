"""Apply, check or remove logins from an LDAP directory (SSSD). ``action`` is one of:

- ``install``: install the packages within ``timeout``.
- ``apply``: write ``files`` {path: [text or null, mode]}, and wait until SSSD finds ``groups``.
- ``check``: return what differs from ``files``.
- ``remove``: delete ``files`` and purge the packages within ``timeout``.
"""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages, undo
from proxmox_swarm.host.remote.shared.apt import Apt
from proxmox_swarm.host.remote.shared.commands import is_active, journal, run
from proxmox_swarm.host.remote.shared.files import is_foreign, is_ours, matches, read, write

FEATURE = "ldap"
UNIT = "sssd.service"
PACKAGES = ("sssd-ldap", "libnss-sss", "libpam-sss")
#: The packages that came with these, which go with them.
INSTALLED = Path("/var/lib/proxmox-swarm/ldap-packages")
CONFIG = Path("/etc/sssd/sssd.conf")
NSSWITCH = Path("/etc/nsswitch.conf")
PAM = Path("/etc/pam.d")
PROFILES = Path("/usr/share/pam-configs")
HOMES = "proxmox-swarm-home"
#: By these Debian starts parts of SSSD on demand. They fail where its configuration starts them itself, as ours does.
SOCKETS = ("sssd-nss.socket", "sssd-pam.socket", "sssd-pam-priv.socket", "sssd-ssh.socket")
#: What of nsswitch.conf is about people.
KINDS = ("passwd", "group", "shadow")
STATE = Path("/var/lib/sss")
#: For SSSD to find the groups after its start.
GROUP_TIMEOUT = 20.0

Files = dict[str, tuple["str | None", int]]


def with_sss(text: str) -> str:
    """nsswitch.conf with SSSD asked last of all about people and groups: what the node has itself comes first."""
    lines = text.splitlines(keepends=True)
    for number, line in enumerate(lines):
        if line.partition(":")[0] in KINDS:
            words = [word for word in line.partition("#")[0].split()[1:] if word != "sss"]
            lines[number] = f"{line.split(':')[0]}:".ljust(16) + " ".join([*words, "sss"]) + "\n"
    return "".join(lines)


def sss_is_last(text: str) -> bool:
    """Whether nsswitch.conf already lists sss last."""
    found = [line.partition("#")[0].split() for line in text.splitlines()]
    return all([words[-1] == "sss" for words in found if words and words[0] == f"{kind}:"] == [True] for kind in KINDS)


def asked_by_pam() -> bool:
    """Whether PAM asks SSSD, and makes homes."""
    wanted = {"common-auth": "pam_sss.so", "common-account": "pam_sss.so", "common-session": "pam_mkhomedir.so"}
    return all(
        re.search(rf"^[^#]*{re.escape(module)}", read(PAM / name) or "", re.MULTILINE)
        for name, module in wanted.items()
    )


def check(files: Files) -> list[str]:
    """Return the files and the unit that are not as declared."""
    found = [path for path, wanted in files.items() if not matches(Path(path), *wanted)]
    checks: dict[str, Callable[[], bool]] = {
        str(NSSWITCH): lambda: sss_is_last(read(NSSWITCH) or ""),
        f"{PAM}/common-*": asked_by_pam,
        UNIT: lambda: is_active(UNIT),
    }
    return found + [what for what, holds in checks.items() if not holds()]


def package_manager(timeout: float) -> Apt:
    """Only Debian's way to set up PAM is known here, so other systems are refused."""
    found = packages.find(timeout)
    if not isinstance(found, Apt):
        raise SystemExit(
            f"logins by LDAP are set up on Debian and Ubuntu only, not on {packages.system_name()}. Take access.ldap out of "
            "the settings. Nothing was changed"
        )
    return found


def install(files: Files, timeout: float) -> None:
    """Install the packages, and record which ones are new."""
    if is_foreign(CONFIG):
        raise SystemExit(f"{CONFIG} is not managed by proxmox-swarm. Delete it, or remove access.ldap")
    apt = package_manager(timeout)
    if not is_ours(CONFIG):
        undo.begin(FEATURE, [Path(path).parent for path in files], [UNIT, *SOCKETS])
    absent = apt.absent(PACKAGES)
    if not absent:
        return
    apt.refresh()
    new = apt.would_add(absent)
    write(INSTALLED, "\n".join(sorted({*new, *(read(INSTALLED) or "").split()})) + "\n", 0o644)
    apt.install(absent)


def reload_sshd() -> None:
    """Reload sshd; open connections stay. Raises SystemExit if its configuration is invalid."""
    tried = run("/usr/sbin/sshd", "-t")
    if tried.returncode != 0:
        raise SystemExit(
            f"sshd does not take its configuration: {tried.stderr.strip()}. Correct it on the node, then run `up` again"
        )
    run("systemctl", "try-reload-or-restart", "ssh.service")


def directory(config: str | None) -> list[str]:
    """What makes a directory another one. Of the same, SSSD remembers people and passwords for when no server answers."""
    return re.findall(r"^(?:ldap_search_base|ldap_schema) = .*", config or "", re.MULTILINE)


def forget() -> None:
    """Delete SSSD's cache."""
    for remembered in STATE.glob("db/*.ldb"):
        remembered.unlink()


def activate(files: Files) -> None:
    """Write these files, and restart or reload what reads them."""
    config = files[str(CONFIG)][0]
    other = directory(config) != directory(read(CONFIG))
    for path, (text, mode) in files.items():
        write(Path(path), text, mode)
    reload_sshd()
    run("systemctl", "daemon-reload")
    run("systemctl", "stop", "sssd.service")
    if other:
        forget()
    if config is not None:
        for unit in SOCKETS:  # one that is absent would fail all: Debian 12 has sssd-pam-priv, 13 does not
            run("systemctl", "disable", "--now", unit)
        run("systemctl", "reset-failed", *SOCKETS, UNIT)  # the start limit would also refuse a rollback
        run("systemctl", "enable", "--now", "sssd.service")


def unknown(groups: list[str]) -> list[str]:
    """The groups that SSSD does not find, once it had its time."""
    end = time.monotonic() + GROUP_TIMEOUT
    while left := [name for name in groups if run("getent", "-s", "sss", "group", name).returncode != 0]:
        if time.monotonic() > end:
            return left
        time.sleep(0.5)
    return []


def apply(files: Files, groups: list[str]) -> None:
    """Set up logins. If SSSD cannot work with the new files, the previous ones are restored."""
    before: Files = {}
    for name in files:
        path = Path(name)
        before[name] = (read(path), path.stat().st_mode & 0o777 if path.exists() else 0)
    try:
        activate(files)
        if left := unknown(groups):
            raise SystemExit(
                f"{journal(UNIT)}\nSSSD does not find group {', '.join(left)}, and nobody could log in. "
                "What was there before is back in place. Look into /var/log/sssd, correct access.ldap, then run `up` again"
            )
    except SystemExit:
        activate(before)
        raise
    if not sss_is_last(names := read(NSSWITCH) or ""):
        undo.replace(FEATURE, NSSWITCH, with_sss(names))
    if not asked_by_pam():
        run("pam-auth-update", "--enable", "sss", HOMES)
    if not asked_by_pam():
        raise SystemExit(
            f"PAM does not ask SSSD: {PAM}/common-* were changed by hand, and stay so. On the node run "
            f"`sudo pam-auth-update --force --enable sss {HOMES}`, which undoes that, then `up` again"
        )


def remove(files: Files, timeout: float) -> None:
    """Undo :func:`install` and :func:`apply`. Home directories stay."""
    if (PROFILES / HOMES).exists():
        run("pam-auth-update", "--package", "--remove", HOMES)
    run("systemctl", "disable", "sssd.service")
    activate(files)
    undo.finish(FEATURE)  # restores nsswitch.conf before the packages edit it
    if not (names := (read(INSTALLED) or "").split()):
        return
    package_manager(timeout).purge(names)
    if not shutil.which("sssd", path="/usr/sbin"):
        shutil.rmtree(STATE, ignore_errors=True)  # it has a world-readable cache of user names
    INSTALLED.unlink()
    with suppress(OSError):  # not empty
        INSTALLED.parent.rmdir()


def main(args: dict[str, Any]) -> list[str]:
    """Run the ``action``."""
    files: Files = {path: (text, mode) for path, (text, mode) in args["files"].items()}
    action = args["action"]
    if action == "check":
        return check(files)
    if action == "install":
        install(files, args["timeout"])
    elif action == "apply" and check(files):
        apply(files, args["groups"])
    elif action == "remove":
        if (INSTALLED.exists() or any(Path(path).exists() for path in files)) and not is_foreign(CONFIG):
            remove(files, args["timeout"])
        undo.finish(FEATURE)  # after an apply that failed early
    return []
