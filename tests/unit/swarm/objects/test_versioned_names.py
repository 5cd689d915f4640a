from __future__ import annotations

import re

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from proxmox_swarm.swarm.objects.versioned_names import config_version, engine_name, secret_version

#: The names that the engine accepts (swarmkit manager/controlapi/common.go).
VALID_NAME = re.compile(r"[a-zA-Z0-9]+(?:[a-zA-Z0-9-_.]*[a-zA-Z0-9])?")
NAMES = st.from_regex(r"[a-z0-9][a-z0-9._-]{0,100}", fullmatch=True)


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])  # timing is unreliable on a busy machine
@given(NAMES, NAMES)
def test_versioned_names_are_valid_and_unique(one: str, other: str) -> None:
    name = engine_name(one, secret_version("key", "value"))
    assert len(name) <= 64
    assert VALID_NAME.fullmatch(name)
    assert (name == engine_name(other, secret_version("key", "value"))) == (one == other)


def test_long_names_that_differ_at_the_end_stay_distinct() -> None:
    assert engine_name("x" * 51, "0" * 12) == f"{'x' * 51}-{'0' * 12}"
    assert engine_name(f"{'x' * 60}a", "0" * 12) != engine_name(f"{'x' * 60}b", "0" * 12)


def test_the_version_depends_on_every_immutable_field() -> None:
    assert re.fullmatch("[0-9a-f]{12}", secret_version("key", "value"))
    assert (
        len({secret_version("key", "value"), secret_version("key", "other"), secret_version("another", "value")}) == 3
    )
    assert len({config_version(b"data"), config_version(b"other"), config_version(b"data", "golang")}) == 3
    assert config_version(b"data", "") == config_version(b"data")
