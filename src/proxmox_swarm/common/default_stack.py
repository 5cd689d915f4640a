"""Find the Pulumi stacks of the current project that are set up on this computer."""

from __future__ import annotations

import hashlib
import json
import os
import re
from contextlib import suppress
from pathlib import Path

from proxmox_swarm.common.lab_directory import LAB, lab_directory

VARIABLE = "PROXMOX_SWARM_STACK"
#: Pulumi writes one of these keys into the settings when it creates the stack, except in Pulumi Cloud.
_CREATED = re.compile(rb"^(encryptionsalt|encryptedkey|secretsprovider):", re.MULTILINE)


def config_home() -> Path:
    """Return the user's configuration folder for proxmox-swarm."""
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config") / "proxmox-swarm"


def declared() -> list[str]:
    """Return the Pulumi stacks that have a stack file, except variants such as ``Pulumi.lab.qemu.yaml``."""
    names = (file.name.removeprefix("Pulumi.").removesuffix(".yaml") for file in Path.cwd().glob("Pulumi.*.yaml"))
    return sorted(name for name in names if not name.startswith(f"{LAB}."))


def set_up() -> list[str]:
    """Return the Pulumi stacks, other than the lab's, that have a stack file and an environment file on this computer."""
    found = []
    for name in declared():
        environment = _read(config_home() / f"{name}.env")
        # All projects share the environment files. If the environment has a passphrase but Pulumi never wrote its
        # encryption key into this stack file, the environment belongs to another project's stack of the same name.
        if name != LAB and environment and (_is_created(name) or b"PULUMI_CONFIG_PASSPHRASE" not in environment):
            found.append(name)
    return found


def selected() -> str:
    """Return the Pulumi stack that plain ``pulumi`` would use in this project, or "" if there is none."""
    if not Path("Pulumi.yaml").exists():
        return ""
    with suppress(OSError, ValueError):
        return (os.environ.get("PULUMI_STACK") or _in_workspace()).rpartition("/")[2]
    return ""


def _in_workspace() -> str:
    """Return the result of ``pulumi stack select``, which the CLI would take a second to print.

    The file's name has a digest of the path of Pulumi.yaml. CLI 3.259 stores a stack for each backend, and older ones one.
    """
    home = Path(os.environ.get("PULUMI_HOME") or Path.home() / ".pulumi")
    # Go's working directory keeps the symbolic links of $PWD.
    here = [path for path in (os.environ.get("PWD"), Path.cwd()) if path and os.path.realpath(path) == str(Path.cwd())]
    digests = (hashlib.sha1(os.fsencode(Path(path, "Pulumi.yaml")), usedforsecurity=False).hexdigest() for path in here)
    files = [file for digest in digests for file in home.glob(f"workspaces/*-{digest}-workspace.json")]
    # A renamed project leaves its former file behind.
    found = json.loads(max(files, key=lambda file: file.stat().st_mtime).read_bytes()) if files else {}
    stacks: dict[str, str] = {url.partition("?")[0]: name for url, name in (found.get("stacks") or {}).items()}
    if len(stacks) < 2:
        return str(next(iter(stacks.values()), found.get("stack") or ""))
    backend = os.environ.get("PULUMI_BACKEND_URL") or json.loads((home / "credentials.json").read_bytes()).get(
        "current"
    )
    return stacks.get(str(backend).partition("?")[0], "")


def real() -> list[str]:
    """Return the Pulumi stacks that exist outside the lab, including those without an environment file here."""
    created = (name for name in declared() if name != LAB and _is_created(name) and not is_in_lab(name))
    return sorted({*set_up(), *created})


def is_in_lab(stack: str) -> bool:
    """Return whether the lab has a state for this Pulumi stack. Only ``lab down --purge`` deletes that state."""
    try:
        return any((lab_directory() / "state" / ".pulumi" / "stacks").glob(f"*/{stack}.json")) or _is_private_lab(stack)
    except PermissionError:
        return stack == LAB


def is_lab_running() -> bool:
    """Return whether the lab's control socket exists. A lab whose folder is unreadable counts as running."""
    try:
        return (lab_directory() / "run" / "control.sock").exists()
    except PermissionError:
        return True


def _is_private_lab(stack: str) -> bool:
    """Return whether ``stack`` is the lab's and the lab's state is readable only by root, so that the stack may exist."""
    state = lab_directory() / "state"
    return stack == LAB and any(path.exists() and not os.access(path, os.R_OK) for path in (state, state / ".pulumi"))


def _is_created(stack: str) -> bool:
    return bool(_CREATED.search(_read(Path(f"Pulumi.{stack}.yaml"))))


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError:
        return b""
