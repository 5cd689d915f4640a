"""Find variables of a service that look like passwords or keys. Never returns their values."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

_NAME = re.compile(
    r"(^|_)(PASS|PASSWD|PASSWORD|PASSPHRASE|PWD|SECRET|TOKEN|CREDENTIALS?|AUTH)(_|$)|PASSWORD|(API|ACCESS|PRIVATE|SECRET|ENCRYPTION)_?KEY",
    re.IGNORECASE,
)
#: Names of what a password is about, or where it stands.
_ABOUT = re.compile(r"_(FILE|PATH|ID|URL|TYPE|METHOD|ENABLED|TTL|LENGTH|HEADER)$", re.IGNORECASE)
_VALUE = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY|://[^/\s:@]*:[^/\s@]+@")
_SWITCHES = frozenset({"true", "false", "yes", "no", "on", "off", "0", "1", "none"})


def in_environment(env: Mapping[str, Any] | None) -> list[str]:
    """The names of such variables, from a service's field ``env``."""
    return sorted(name for name, value in (env or {}).items() if _is_one(name, str(value or "")))


def _is_one(name: str, value: str) -> bool:
    if value.lower() in _SWITCHES or not value:
        return False
    return bool(_VALUE.search(value) or (_NAME.search(name) and not _ABOUT.search(name)))
