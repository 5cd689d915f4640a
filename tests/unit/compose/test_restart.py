"""``restart`` of a service. The policies are those of convertRestartPolicy in docker/cli cli/compose/convert/service.go."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import StackUnreadable
from tests import golden
from tests.unit.compose.conftest import Project

ON_FAILURE = {"Condition": "on-failure"}


@pytest.mark.parametrize(
    ("base", "keys", "policy"),
    [
        ("", "restart: on-failure", ON_FAILURE),
        ("", "restart: 'on-failure:3'", {**ON_FAILURE, "MaxAttempts": 3}),
        ("", "restart: '${POLICY}'", {**ON_FAILURE, "MaxAttempts": 2}),
        ("restart: on-failure", "", ON_FAILURE),
        ("restart: 'no'", "restart: on-failure", ON_FAILURE),
        # No policy is the same as "any", and deployed services have none.
        ("", "restart: always", None),
        ("", "restart: '${OTHER:-unless-stopped}'", None),
        ("restart: 'no'", "restart: always", None),
        ("", "restart: 'on-failure:3', deploy: {restart_policy: {condition: any}}", {"Condition": "any"}),
        ("deploy: {restart_policy: {condition: any}}", "restart: 'on-failure:3'", {"Condition": "any"}),
        ("", "restart: 'no', deploy: {restart_policy: {condition: none}}", {"Condition": "none"}),
    ],
)
def test_restart_becomes_the_policy(project: Project, base: str, keys: str, policy: object) -> None:
    spec = project.read(
        f"services: {{base: {{image: a, {base}}}, web: {{extends: base, {keys}}}}}", POLICY="on-failure:2"
    )
    assert spec.services["shop_web"]["TaskTemplate"].get("RestartPolicy") == policy
    assert not [warning for warning in spec.warnings if "'no'" not in base]


def test_restart_no_becomes_condition_none_with_a_warning(project: Project) -> None:
    spec = project.read("services:\n  web:\n    image: a\n    restart: 'no'")
    assert spec.services["shop_web"]["TaskTemplate"]["RestartPolicy"] == {"Condition": "none"}
    (warning,) = spec.warnings
    assert golden.mentions(warning, "line 4", "restart_policy")


@pytest.mark.parametrize("word", ["sometimes", "on-failure:x", "on-failure:-1"])
def test_an_unknown_policy_is_refused(project: Project, word: str) -> None:
    with pytest.raises(StackUnreadable) as caught:
        project.read(f"services:\n  web:\n    image: a\n    restart: {word}")
    assert golden.mentions(caught.value, "line 4", word)
