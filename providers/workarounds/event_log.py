"""The Pulumi CLI writes its events to a file only with a hidden option, which its own Automation API uses too (3.259)."""

from __future__ import annotations

from pathlib import Path

#: The variables without which the CLI rejects the option.
ENVIRONMENT = {"PULUMI_DEBUG_COMMANDS": "1"}


def options(file: Path) -> tuple[str, str]:
    """Return the options that make Pulumi write each event to ``file``, as one line of JSON."""
    return "--event-log", str(file)
