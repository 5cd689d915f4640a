"""Keep the former names of public dataclass fields working."""

from __future__ import annotations

import functools
from collections.abc import Callable
from operator import attrgetter
from typing import Any, TypeVar

T = TypeVar("T", bound=type[Any])


def former_field(name: str, *, now: str) -> Callable[[T], T]:
    """Return a dataclass decorator that makes ``name`` an alias of the field ``now``, as keyword and as attribute."""

    def decorate(cls: T) -> T:
        patched: Any = cls
        init = patched.__init__

        @functools.wraps(init)
        def init_with_alias(self: Any, *args: Any, **kwargs: Any) -> None:
            # The alias wins, because dataclasses.replace() also passes the field's current value.
            if name in kwargs:
                kwargs[now] = kwargs.pop(name)
            init(self, *args, **kwargs)

        patched.__init__ = init_with_alias
        setattr(cls, name, property(attrgetter(now)))
        return cls

    return decorate
