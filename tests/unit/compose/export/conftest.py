"""Exports read from the fake engines of the swarm tests."""

from tests.unit.swarm.conftest import isolated_locks, world

__all__ = ["isolated_locks", "world"]
