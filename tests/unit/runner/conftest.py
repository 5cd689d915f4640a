"""These tests run commands, which change the environment of their process."""

from tests.unit.environment import clean_environment

__all__ = ["clean_environment"]
