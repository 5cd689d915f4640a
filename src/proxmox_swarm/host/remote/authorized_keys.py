"""Read, and where asked change, an account's ``~/.ssh/authorized_keys``. Runs as root.

``args``: ``user``; ``ours``, keys known to come from us; ``cloud_init``, whether the machine's user-data is ours, and so
the keys in it. For a change, ``keys``: the lines that must be there. Any other key of ours is removed; with
``only_here``, also from the other accounts.

Result: the keys in the file ``before`` and ``found`` now, ``ours`` (every key that we ever put there) and ``removed``
(whole lines); or, alone, ``refused`` with the reason.
"""

from __future__ import annotations

import json
import os
import pwd
import re
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import files

#: Which keys are ours. A mark in authorized_keys itself would not last: cloud-init rewrites the lines of its keys.
RECORD = Path("/var/lib/proxmox-swarm/authorized-keys.json")
INSTANCES = Path("/var/lib/cloud/instances")
FILE = "authorized_keys"
#: sshd(8), AUTHORIZED_KEYS FILE FORMAT: options (which may have quoted spaces), type, base64, comment.
LINE = re.compile(
    r'\s*(?!#)(?:(?:[^\s"]|"(?:\\.|[^"\\])*")+\s+)??(?P<key>(?:ssh|ecdsa|sk)-\S+\s+(?P<data>AAAA[A-Za-z0-9+/=]+).*)'
)


class Refused(Exception):
    """The file is not one that may be replaced."""


def by_data(lines: list[str]) -> dict[str, str]:
    """The keys of these lines, without options, by their base64 part."""
    return {match["data"]: match["key"].strip() for match in map(LINE.match, lines) if match}


@contextmanager
def as_account(account: pwd.struct_passwd) -> Iterator[None]:
    """Use the account's rights, so that nothing in its home leads to a file that only root may touch."""
    if os.geteuid() == account.pw_uid:
        yield
        return
    groups, group = os.getgroups(), os.getegid()
    os.setgroups([])
    os.setegid(account.pw_gid)
    os.seteuid(account.pw_uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)


def read(path: Path) -> list[str]:
    """The file's lines. Bytes that are not UTF-8 survive a rewrite."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    except FileNotFoundError:
        return []
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise Refused(f"{path} is not a regular file")
    with os.fdopen(descriptor, "rb") as file:
        text = file.read().decode(errors="surrogateescape")
    return text.removesuffix("\n").split("\n") if text else []


def write(path: Path, text: str) -> None:
    """Replace a file, mode 0600. Neither the file nor its folder may be a link."""
    for part in (path.parent, path):
        if part.is_symlink():
            raise Refused(f"{part} is a symbolic link")
    files.write(path, text, 0o600, follow_folder=False)


def from_user_data(found: dict[str, str]) -> dict[str, str]:
    """Those of the keys that cloud-init was given, at any boot of this machine."""
    texts = [file.read_text(errors="replace") for file in INSTANCES.glob("*/user-data.txt")]
    return {data: key for data, key in found.items() if any(data in text for text in texts)}


def reconcile(args: dict[str, Any]) -> dict[str, Any]:
    """The result of :func:`main`. Raises Refused, OSError."""
    account = pwd.getpwnam(args["user"])
    path = Path(account.pw_dir, ".ssh", FILE)
    with as_account(account):
        lines = read(path)
    found = by_data(lines)
    record = json.loads(RECORD.read_text()) if RECORD.exists() else {}
    ours = from_user_data(found) if args["cloud_init"] else {}
    ours.update(by_data([*args["ours"], *record.get(args["user"], [])]))
    added: list[str] = []
    removed: list[str] = []
    if "keys" in args:
        added = [line for line in args["keys"] if by_data([line]).keys() - found.keys()]
        revoked = ours.keys() - by_data(args["keys"]).keys()
        removed = [line for line in lines if by_data([line]).keys() & revoked]
        ours.update(by_data(added))
    if added or removed:
        # The record first: after a crash between the two, no key of ours passes for one added by hand.
        write(RECORD, json.dumps({**record, args["user"]: list(ours.values())}))
        lines = [*(line for line in lines if line not in removed), *added]
        with as_account(account):
            with suppress(FileExistsError):
                path.parent.mkdir(mode=0o700)
            write(path, "".join(f"{line}\n" for line in lines))
    for former in record.keys() - {args["user"]} if args.get("only_here") else ():
        with suppress(KeyError):  # the account was deleted
            reconcile({"user": former, "keys": [], "ours": [], "cloud_init": False})
    now = list(by_data(lines).values())
    return {"before": list(found.values()), "found": now, "ours": list(ours.values()), "removed": removed}


def main(args: dict[str, Any]) -> dict[str, Any]:
    """See the module."""
    try:
        return reconcile(args)
    except (Refused, OSError) as error:
        return {"refused": str(error)}
