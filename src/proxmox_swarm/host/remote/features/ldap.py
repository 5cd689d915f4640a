"""Apply, check or remove logins from an LDAP directory (SSSD). ``action`` is one of:

- ``install``: install the packages within ``timeout``.
- ``apply``: write ``files`` {path: [text or null, mode]}, and wait until SSSD finds ``groups``.
- ``check``: return the files and units that have drifted.
- ``remove``: delete ``files`` and purge the packages within ``timeout``.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages, undo
from proxmox_swarm.host.remote.shared.apt import Apt
from proxmox_swarm.host.remote.shared.commands import is_active, journal, run
from proxmox_swarm.host.remote.shared.files import is_foreign, is_managed, matches, read, write
from proxmox_swarm.host.remote.shared.polling import attempts

FEATURE = "ldap"
UNIT = "sssd.service"
PACKAGES = ("sssd-ldap", "libnss-sss", "libpam-sss")
#: The record of the packages that were installed with SSSD, which are removed with it.
INSTALLED = Path("/var/lib/proxmox-swarm/ldap-packages")
CONFIG = Path("/etc/sssd/sssd.conf")
NSSWITCH = Path("/etc/nsswitch.conf")
PAM = Path("/etc/pam.d")
PROFILES = Path("/usr/share/pam-configs")
HOMES = "proxmox-swarm-home"
#: Debian starts SSSD's responders on demand with these sockets. They fail if sssd.conf lists the responders, as it does here.
SOCKETS = ("sssd-nss.socket", "sssd-pam.socket", "sssd-pam-priv.socket", "sssd-ssh.socket")
#: The databases in nsswitch.conf for users and groups.
KINDS = ("passwd", "group", "shadow")
STATE = Path("/var/lib/sss")
#: Seconds for SSSD to find the groups after it starts.
GROUP_TIMEOUT = 20.0

Files = dict[str, tuple["str | None", int]]


def with_sss(text: str) -> str:
    """Return nsswitch.conf with ``sss`` as the last source of users and groups, so that local accounts take precedence."""
    lines = text.splitlines(keepends=True)
    for number, line in enumerate(lines):
        if line.partition(":")[0] in KINDS:
            fields = [word for word in line.partition("#")[0].split()[1:] if word != "sss"]
            lines[number] = f"{line.split(':')[0]}:".ljust(16) + " ".join([*fields, "sss"]) + "\n"
    return "".join(lines)


def sss_is_last(text: str) -> bool:
    """Return whether nsswitch.conf already lists sss last."""
    found = [line.partition("#")[0].split() for line in text.splitlines()]
    return all(
        [fields[-1] == "sss" for fields in found if fields and fields[0] == f"{kind}:"] == [True] for kind in KINDS
    )


def pam_uses_sssd() -> bool:
    """Return whether PAM is configured to use SSSD and to create home directories."""
    modules = {"common-auth": "pam_sss.so", "common-account": "pam_sss.so", "common-session": "pam_mkhomedir.so"}
    return all(
        re.search(rf"^[^#]*{re.escape(module)}", read(PAM / name) or "", re.MULTILINE)
        for name, module in modules.items()
    )


def check(files: Files) -> list[str]:
    """Return the files and the unit that are not as declared."""
    found = [path for path, expected in files.items() if not matches(Path(path), *expected)]
    checks: dict[str, Callable[[], bool]] = {
        str(NSSWITCH): lambda: sss_is_last(read(NSSWITCH) or ""),
        f"{PAM}/common-*": pam_uses_sssd,
        UNIT: lambda: is_active(UNIT),
    }
    return found + [name for name, passes in checks.items() if not passes()]


def package_manager(timeout: float) -> Apt:
    """Return the apt package manager. Raises SystemExit on other systems, whose PAM setup is not supported."""
    found = packages.find(timeout)
    if not isinstance(found, Apt):
        raise SystemExit(
            f"LDAP logins are supported on Debian and Ubuntu only, not on {packages.system_name()}. Remove access.ldap from "
            "the settings. Nothing was changed"
        )
    return found


def install(files: Files, timeout: float) -> None:
    """Install the packages, and record which ones are new."""
    if is_foreign(CONFIG):
        raise SystemExit(f"{CONFIG} is not managed by proxmox-swarm. Delete it, or remove access.ldap")
    apt = package_manager(timeout)
    if not is_managed(CONFIG):
        undo.begin(FEATURE, [Path(path).parent for path in files], [UNIT, *SOCKETS])
    absent = apt.absent(PACKAGES)
    if not absent:
        return
    apt.refresh()
    new = apt.would_add(absent)
    write(INSTALLED, "\n".join(sorted({*new, *(read(INSTALLED) or "").split()})) + "\n", 0o644)
    apt.install(absent)


def reload_sshd() -> None:
    """Reload sshd, which keeps open connections. Raises SystemExit if its configuration is invalid."""
    result = run("/usr/sbin/sshd", "-t")
    if result.returncode != 0:
        raise SystemExit(
            f"the sshd configuration is invalid: {result.stderr.strip()}. Correct it on the node, then run `up` again"
        )
    run("systemctl", "try-reload-or-restart", "ssh.service")


def directory_identity(config: str | None) -> list[str]:
    """Return the lines of sssd.conf that identify the directory. SSSD's offline cache is kept while they are unchanged."""
    return re.findall(r"^(?:ldap_search_base|ldap_schema) = .*", config or "", re.MULTILINE)


def clear_cache() -> None:
    """Delete SSSD's cache."""
    for database in STATE.glob("db/*.ldb"):
        database.unlink()


def activate(files: Files) -> None:
    """Write these files, and restart or reload what reads them."""
    config = files[str(CONFIG)][0]
    directory_changed = directory_identity(config) != directory_identity(read(CONFIG))
    for path, (text, mode) in files.items():
        write(Path(path), text, mode)
    reload_sshd()
    run("systemctl", "daemon-reload")
    run("systemctl", "stop", "sssd.service")
    if directory_changed:
        clear_cache()
    if config is not None:
        for unit in SOCKETS:  # one by one, as a missing unit fails the call: Debian 12 has sssd-pam-priv, 13 does not
            run("systemctl", "disable", "--now", unit)
        run("systemctl", "reset-failed", *SOCKETS, UNIT)  # the start limit would also refuse a rollback
        run("systemctl", "enable", "--now", "sssd.service")


def missing_groups(groups: list[str]) -> list[str]:
    """Return the groups that SSSD has not found after ``GROUP_TIMEOUT`` seconds."""
    for _ in attempts(GROUP_TIMEOUT, 0.5):
        missing = [name for name in groups if run("getent", "-s", "sss", "group", name).returncode != 0]
        if not missing:
            break
    return missing


def apply(files: Files, groups: list[str]) -> None:
    """Set up logins. If SSSD cannot work with the new files, the previous ones are restored."""
    before: Files = {}
    for name in files:
        path = Path(name)
        before[name] = (read(path), path.stat().st_mode & 0o777 if path.exists() else 0)
    try:
        activate(files)
        if missing := missing_groups(groups):
            raise SystemExit(
                f"{journal(UNIT)}\nSSSD does not find group {', '.join(missing)}, so its members could not log in. The "
                "previous configuration was restored. Check /var/log/sssd, correct access.ldap, then run `up` again"
            )
    except SystemExit:
        activate(before)
        raise
    if not sss_is_last(names := read(NSSWITCH) or ""):
        undo.replace(FEATURE, NSSWITCH, with_sss(names))
    if not pam_uses_sssd():
        run("pam-auth-update", "--enable", "sss", HOMES)
    if not pam_uses_sssd():
        raise SystemExit(
            f"PAM does not use SSSD, because {PAM}/common-* were edited manually. To overwrite those edits, run "
            f"`sudo pam-auth-update --force --enable sss {HOMES}` on the node, then run `up` again"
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
