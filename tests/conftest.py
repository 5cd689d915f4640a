"""Settings and plugins for all tests."""

from __future__ import annotations

import signal

import hypothesis

pytest_plugins = ["pytester", "tests.isolation", "tests.scenarios", "tests.tiers.results"]

# On a busy machine any time is too long.
hypothesis.settings.register_profile("busy", deadline=None)
hypothesis.settings.load_profile("busy")

# A script's `&` ignores SIGINT, and children inherit that. Pulumi then waits seconds for each plugin to exit.
signal.signal(signal.SIGINT, signal.default_int_handler)
