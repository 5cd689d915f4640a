"""An engine client that fails over to another manager when the current manager fails during an operation."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, HostError, NoManager
from proxmox_swarm.swarm.engine.retry import Retry, classify

#: Error texts of an engine that is no longer a manager, or is locked (moby daemon/cluster/errors.go).
_NOT_A_MANAGER = ("not a swarm manager", "not part of a swarm", "needs to be unlocked")


class Relay:
    """A proxy for a manager's :class:`EngineApi`. If the manager fails during a call, that call raises NoManager.

    The following call goes to the engine that ``next_engine`` returns. The proxy never repeats a request: the caller
    must check whether a write was applied, usually through :func:`~proxmox_swarm.swarm.engine.retry.retry_until`.
    """

    def __init__(self, engine: EngineApi, next_engine: Callable[[], EngineApi]) -> None:
        self._engine: EngineApi | None = engine
        self._next_engine = next_engine
        self._where = engine.where

    @property
    def where(self) -> str:
        """The name and address of the most recently used manager."""
        return self._where

    def __getattr__(self, name: str) -> Callable[..., Any]:
        def call(*args: Any, **options: Any) -> Any:
            return self._call(name, *args, **options)

        return call

    def _call(self, name: str, *args: Any, **options: Any) -> Any:
        if (engine := self._engine) is None:  # A request in another thread may reset the attribute at any time.
            engine = self._engine = self._next_engine()
            self._where = engine.where
        try:
            return getattr(engine, name)(*args, **options)
        except HostError as error:
            self._engine = None
            raise NoManager(error.action, target=error.target, cause=error.cause, hint=error.hint) from error
        except EngineError as error:
            # A manager without a leader may be cut off from the other managers, so try another next time.
            if classify(error) is Retry.LEADERLESS:
                self._engine = None
            elif error.status == 503 and any(text in error.message for text in _NOT_A_MANAGER):
                self._engine = None
                raise NoManager(error.action, target=error.target, cause=error.cause) from error
            raise
