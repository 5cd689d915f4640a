"""Have people from an LDAP directory log in here, by SSSD, or no more; or tell what is not as declared.

``args``: ``do`` and what it takes. ``install`` the packages, within ``timeout``. ``admit`` people: ``files`` {path: [text or
null (absent), mode]} in place and in force, ``groups`` found. ``dismiss`` them: the same ``files``, all absent, and the
packages gone within ``timeout``. ``look``: ``files`` again. Result: what is not as declared, in words.
"""

from __future__ import annotations

import os
import re
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages
from proxmox_swarm.host.remote.shared.apt import Apt
from proxmox_swarm.host.remote.shared.commands import run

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
MARK = "Managed by proxmox-swarm"
#: For SSSD to find the groups after its start.
PATIENCE = 20.0

Files = dict[str, tuple["str | None", int]]


def read(path: Path) -> str | None:
    """A file's text, or None."""
    return path.read_text(errors="replace") if path.exists() else None


def write(path: Path, text: str | None, mode: int) -> None:
    """Make a file be like this (None: absent), whole or not at all, and never readable to more than it says."""
    if text is None:
        path.unlink(missing_ok=True)
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(f".{path.name}.new")  # which none of the programs reads that take whole folders
    new.unlink(missing_ok=True)
    with os.fdopen(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
        file.write(text)
    new.chmod(mode)
    new.replace(path)


def is_as(path: Path, text: str | None, mode: int) -> bool:
    """Whether a file is like this."""
    return read(path) == text and (text is None or path.stat().st_mode & 0o777 == mode)


def with_sss(text: str) -> str:
    """nsswitch.conf with SSSD asked last of all about people and groups: what the node has itself comes first."""
    lines = text.splitlines(keepends=True)
    for number, line in enumerate(lines):
        if line.partition(":")[0] in KINDS:
            words = [word for word in line.partition("#")[0].split()[1:] if word != "sss"]
            lines[number] = f"{line.split(':')[0]}:".ljust(16) + " ".join([*words, "sss"]) + "\n"
    return "".join(lines)


def sss_is_last(text: str) -> bool:
    """Whether it says so already, however it is laid out."""
    found = [line.partition("#")[0].split() for line in text.splitlines()]
    return all([words[-1] == "sss" for words in found if words and words[0] == f"{kind}:"] == [True] for kind in KINDS)


def asked_by_pam() -> bool:
    """Whether PAM asks SSSD, and makes homes."""
    wanted = {"common-auth": "pam_sss.so", "common-account": "pam_sss.so", "common-session": "pam_mkhomedir.so"}
    return all(
        re.search(rf"^[^#]*{re.escape(module)}", read(PAM / name) or "", re.MULTILINE)
        for name, module in wanted.items()
    )


def runs() -> bool:
    """Whether SSSD does."""
    return run("systemctl", "is-active", "sssd.service").stdout.strip() == "active"


def differing(files: Files) -> list[str]:
    """What is not as declared."""
    found = [path for path, wanted in files.items() if not is_as(Path(path), *wanted)]
    checks: dict[str, Callable[[], bool]] = {
        str(NSSWITCH): lambda: sss_is_last(read(NSSWITCH) or ""),
        f"{PAM}/common-*": asked_by_pam,
        "sssd.service": runs,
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


def install(timeout: float) -> None:
    """Have the packages, and remember which ones are new here."""
    if MARK not in (read(CONFIG) or MARK):
        raise SystemExit(f"{CONFIG} is somebody else's. Take it away, or access.ldap out of the settings")
    apt = package_manager(timeout)
    absent = apt.absent(PACKAGES)
    if not absent:
        return
    apt.refresh()
    new = apt.would_add(absent)
    write(INSTALLED, "\n".join(sorted({*new, *(read(INSTALLED) or "").split()})) + "\n", 0o644)
    apt.install(absent)


def reload_sshd() -> None:
    """Have sshd read its files; open connections stay. Raises SystemExit where it would not take them."""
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
    """Leave nothing of what SSSD has been told."""
    for remembered in STATE.glob("db/*.ldb"):
        remembered.unlink()


def put(files: Files) -> None:
    """Have these files in place and in force."""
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
        run("systemctl", "reset-failed", *SOCKETS)
        run("systemctl", "enable", "--now", "sssd.service")


def unknown(groups: list[str]) -> list[str]:
    """The groups that SSSD does not find, once it had its time."""
    end = time.monotonic() + PATIENCE
    while left := [name for name in groups if run("getent", "-s", "sss", "group", name).returncode != 0]:
        if time.monotonic() > end:
            return left
        time.sleep(0.5)
    return []


def admit(files: Files, groups: list[str]) -> None:
    """Bring everything to what is declared; what was there before comes back where SSSD cannot work with it."""
    before: Files = {}
    for name in files:
        path = Path(name)
        before[name] = (read(path), path.stat().st_mode & 0o777 if path.exists() else 0)
    try:
        put(files)
        if left := unknown(groups):
            said = run("journalctl", "-u", "sssd.service", "-n", "10", "--no-pager", "-o", "cat").stdout.strip()
            raise SystemExit(
                f"{said}\nSSSD does not find group {', '.join(left)}, and nobody could log in. What was there before is "
                "back in place. Look into /var/log/sssd, correct access.ldap, then run `up` again"
            )
    except SystemExit:
        put(before)
        raise
    if not sss_is_last(names := read(NSSWITCH) or ""):
        write(NSSWITCH, with_sss(names), 0o644)
    if not asked_by_pam():
        run("pam-auth-update", "--enable", "sss", HOMES)
    if not asked_by_pam():
        raise SystemExit(
            f"PAM does not ask SSSD: {PAM}/common-* were changed by hand, and stay so. On the node run "
            f"`sudo pam-auth-update --force --enable sss {HOMES}`, which undoes that, then `up` again"
        )


def dismiss(files: Files, timeout: float) -> None:
    """Leave nothing but what others use too, and people's homes."""
    if (PROFILES / HOMES).exists():
        run("pam-auth-update", "--package", "--remove", HOMES)
    run("systemctl", "disable", "sssd.service")
    put(files)
    if not (names := (read(INSTALLED) or "").split()):
        return
    package_manager(timeout).purge(names)
    if not shutil.which("sssd", path="/usr/sbin"):
        shutil.rmtree(STATE, ignore_errors=True)  # names of people, for every program to look at
    INSTALLED.unlink()


def main(args: dict[str, Any]) -> list[str]:
    """Do what ``args`` asks for, if anything, and report how things are."""
    files: Files = {path: (text, mode) for path, (text, mode) in args.get("files", {}).items()}
    if args["do"] == "install":
        install(args["timeout"])
    elif args["do"] == "dismiss":
        ours = INSTALLED.exists() or any(Path(path).exists() for path in files)
        if ours and MARK in (read(CONFIG) or MARK):
            dismiss(files, args["timeout"])
    else:
        if args["do"] == "admit" and differing(files):
            admit(files, args["groups"])
        return differing(files)
    return []
