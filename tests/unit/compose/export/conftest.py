"""Exports read from the fake engines of the swarm tests."""

from tests.unit.swarm.conftest import private, world

__all__ = ["private", "world"]
