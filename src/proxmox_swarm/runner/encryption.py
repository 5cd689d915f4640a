"""Encrypt a value with a stack's key, without letting Pulumi rewrite the stack's file."""

from __future__ import annotations

import json
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import key_fields, top_level

_NAME = "temporary:value"


@dataclass(frozen=True)
class Encrypted:
    """An encrypted value in stack file format, and the top-level keys that must be added to the file to decrypt it."""

    value: dict[str, str]
    key_fields: dict[str, str]


def encrypt(stack: Stack, file: Path, text: str) -> Encrypted:
    """Encrypt a text for the stack file ``file``. Pulumi gets the text on standard input. Raises CommandError."""
    before = key_fields(file)
    with tempfile.TemporaryDirectory() as folder:
        scratch = Path(folder) / file.name
        scratch.write_text(json.dumps(before))
        result = subprocess.run(
            stack.command("config", "set", "--secret", "--raw", "--config-file", str(scratch), _NAME),
            cwd=stack.project,
            env=stack.environment,
            input=text.encode(),
            capture_output=True,
            check=False,
        )
        if result.returncode != 0:
            raise CommandError(
                f"could not encrypt the value for stack {stack.name}", result.stderr.decode(errors="replace")
            )
        new = {name: value for name, value in key_fields(scratch).items() if before.get(name) != value}
        return Encrypted(top_level(scratch)["config"][_NAME], new)
