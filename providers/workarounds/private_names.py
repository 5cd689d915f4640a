"""Pulumi's SDK removes private names in minor releases. Look them up here, and never import them."""

from __future__ import annotations

import pkgutil
from typing import Any


def find(path: str) -> Any:
    """Return the object at a path of the form ``module:name``, or None if this version of the SDK lacks it."""
    try:
        return pkgutil.resolve_name(path)
    except (ImportError, AttributeError):
        return None
