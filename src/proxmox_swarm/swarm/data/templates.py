"""Match names and paths that contain templates, such as ``data-{{.Task.Slot}}``. The engine expands them for each task."""

from __future__ import annotations

import re
from collections.abc import Mapping

_TEMPLATE = re.compile(r"\{\{[- ]*(.*?)[- ]*\}\}")
_ID = "[0-9a-z]{25}"
#: A pattern for the values of each template expression (swarmkit template/context.go). In a global service, the slot is
#: the node's id.
VALUES = {".Task.Slot": f"(?:[0-9]+|{_ID})", ".Task.ID": _ID, ".Service.ID": _ID, ".Node.ID": _ID}
_ANYTHING = "[a-zA-Z0-9_.-]+"
#: A value that every expression may have.
_SAMPLE = "0" * 25


def is_template(name: str) -> bool:
    """Return whether a declared name contains a template expression, and so can expand to several names."""
    return _TEMPLATE.search(name) is not None


def may_expand_to(declared: str, name: str) -> bool:
    """Return whether the declared name could expand to this name."""
    return declared == name or (is_template(declared) and bool(pattern(declared, VALUES, _ANYTHING).fullmatch(name)))


def may_be_equal(one: str, other: str) -> bool:
    """Return whether two names, each of which may be a template, could expand to the same name."""
    if "{{" not in one + other:
        return one == other
    return may_expand_to(one, _TEMPLATE.sub(_SAMPLE, other)) or may_expand_to(other, _TEMPLATE.sub(_SAMPLE, one))


def pattern(declared: str, values: Mapping[str, str], other: str) -> re.Pattern[str]:
    """Compile a declared name to a regular expression. Expressions that are not in ``values`` match ``other``."""
    parts = _TEMPLATE.split(declared)  # The parts at odd indexes are template expressions.
    return re.compile("".join(values.get(p, other) if i % 2 else re.escape(p) for i, p in enumerate(parts)))
