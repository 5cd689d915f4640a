"""The enrollment key, which hosts share with the sticks that they accept."""

from __future__ import annotations

import os
import re
import secrets
from pathlib import Path

from proxmox_swarm.common.default_stack import config_home
from proxmox_swarm.common.errors import CommandError


def default_file() -> Path:
    """Where the key is kept unless ``--key`` names a file."""
    return config_home() / "enrollment.key"


def create(file: Path) -> bool:
    """Create a key unless the file exists. Returns whether it is new. Raises OSError."""
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    try:
        handle = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        return False
    with os.fdopen(handle, "w") as stream:
        stream.write(secrets.token_hex(32) + "\n")
    return True


def read(file: Path) -> bytes:
    """Read a key. Raises CommandError, OSError."""
    text = file.read_text(errors="replace").strip()
    if not re.fullmatch(r"[0-9a-f]{64}", text):
        raise CommandError(
            f"{file} is not an enrollment key, which is 64 hexadecimal digits. Name another file with --key"
        )
    if file.stat().st_mode & 0o077:
        raise CommandError(f"others can read the enrollment key {file}. Run `chmod 600 {file}`, then this again")
    return bytes.fromhex(text)
