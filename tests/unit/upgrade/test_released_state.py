"""The state of the seven-node lab that the released code made: today's program takes it over without a change."""

from __future__ import annotations

import base64
import os
from typing import Any

import dill
import pytest
from pulumi.dynamic import ResourceProvider

from tests.upgrade.compare import changed_inputs, name_of, recorded, under_old_names, unintended
from tests.upgrade.engine import STACK_TYPE, Run, config_of, plain, run
from tests.upgrade.released import RECORD, ROOT

if not (RECORD / "state.json.gz").exists():
    pytest.skip("no state is recorded: `python -m tests.upgrade.record --state`", allow_module_level=True)
STATE: dict[str, dict[str, Any]] = {
    resource["urn"]: resource for resource in recorded("state.json.gz")["deployment"]["resources"]
}
(STACK,) = [resource for resource in STATE.values() if resource["type"] == STACK_TYPE]
#: What the program registers; the engine adds the stack itself, and a provider for each plugin that needs no settings.
OURS = {urn: r for urn, r in STATE.items() if r is not STACK and "::pulumi:providers:pulumi" not in urn}


@pytest.fixture(scope="module")
def now() -> Run:
    """The program's next run after the one that the state is from."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("PROXMOX_SWARM_")]:
            patch.delenv(name)
        patch.setenv("PROXMOX_SWARM_LAB", str(RECORD / "settings"))
        config = config_of(RECORD / "settings" / "Pulumi.lab.yaml")
        found = run(ROOT, config, "lab", STATE, plain(STACK.get("outputs", {})))
    assert found.error is None
    return found


def test_every_provider_in_the_state_is_still_found() -> None:
    """Refresh and destroy begin with it: one that is gone could not even be removed."""
    pickled = {r["inputs"]["__provider"] for r in OURS.values() if "__provider" in r.get("inputs", {})}
    assert len(pickled) > 10
    for text in pickled:
        assert isinstance(dill.loads(base64.b64decode(text)), ResourceProvider)


def test_only_the_records_of_volumes_are_new_and_nothing_is_gone(now: Run) -> None:
    registered = under_old_names(now.resources, OURS)
    stacks = {name_of(urn).replace("Stack", "Volumes") for urn, r in OURS.items() if r["type"] == "swarm:index:Stack"}
    assert {name_of(urn) for urn in registered.keys() ^ OURS.keys()} == stacks


def test_no_input_is_another_one(now: Run) -> None:
    found = []
    for urn, entry in under_old_names(now.resources, OURS).items():
        if urn in OURS:
            found += [f"{name_of(urn)} {place}" for place in changed_inputs(_compared(OURS[urn]), entry)]
    assert unintended(found) == []


def _compared(resource: dict[str, Any]) -> Any:
    """Inputs as they were registered: without what the engine adds to a provider's, or a plugin to a resource's."""
    inputs = plain(resource.get("inputs", {}))
    if resource["type"].startswith("pulumi:providers:"):
        inputs = {key: value for key, value in inputs.items() if key not in ("__internal", "version")}
    return _without_defaults(inputs)


def _without_defaults(value: Any) -> Any:
    if isinstance(value, dict):
        filled = {"__defaults", *value.get("__defaults", [])}
        return {key: _without_defaults(entry) for key, entry in value.items() if key not in filled}
    return [_without_defaults(entry) for entry in value] if isinstance(value, list) else value
