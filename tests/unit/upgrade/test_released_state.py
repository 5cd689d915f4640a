"""The current program takes over the released code's state of the seven-node lab without changes."""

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
#: The program's resources. The engine adds the stack itself, and a default provider for each plugin without settings.
PROGRAM_RESOURCES = {urn: r for urn, r in STATE.items() if r is not STACK and "::pulumi:providers:pulumi" not in urn}


@pytest.fixture(scope="module")
def next_run() -> Run:
    """A run of the current program on the recorded state."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("PROXMOX_SWARM_")]:
            patch.delenv(name)
        patch.setenv("PROXMOX_SWARM_LAB", str(RECORD / "settings"))
        config = config_of(RECORD / "settings" / "Pulumi.lab.yaml")
        found = run(ROOT, config, "lab", STATE, plain(STACK.get("outputs", {})))
    assert found.error is None
    return found


def test_every_provider_in_the_state_can_still_be_unpickled() -> None:
    """Refresh and destroy load the pickled provider. Without it, a resource could not even be deleted."""
    pickled = {r["inputs"]["__provider"] for r in PROGRAM_RESOURCES.values() if "__provider" in r.get("inputs", {})}
    assert len(pickled) > 10
    for text in pickled:
        assert isinstance(dill.loads(base64.b64decode(text)), ResourceProvider)


def test_only_volumes_resources_are_added_and_no_resource_is_removed(next_run: Run) -> None:
    registered = under_old_names(next_run.resources, PROGRAM_RESOURCES)
    stacks = {
        name_of(urn).replace("Stack", "Volumes")
        for urn, r in PROGRAM_RESOURCES.items()
        if r["type"] == "swarm:index:Stack"
    }
    assert {name_of(urn) for urn in registered.keys() ^ PROGRAM_RESOURCES.keys()} == stacks


def test_no_input_changes_unintentionally(next_run: Run) -> None:
    found = []
    for urn, entry in under_old_names(next_run.resources, PROGRAM_RESOURCES).items():
        if urn in PROGRAM_RESOURCES:
            found += [
                f"{name_of(urn)} {difference}"
                for difference in changed_inputs(_registered_inputs(PROGRAM_RESOURCES[urn]), entry)
            ]
    assert unintended(found) == []


def _registered_inputs(resource: dict[str, Any]) -> Any:
    """Return the inputs as registered, without the values that the engine or a plugin adds."""
    inputs = plain(resource.get("inputs", {}))
    if resource["type"].startswith("pulumi:providers:"):
        inputs = {key: value for key, value in inputs.items() if key not in ("__internal", "version")}
    return _without_defaults(inputs)


def _without_defaults(value: Any) -> Any:
    if isinstance(value, dict):
        filled = {"__defaults", *value.get("__defaults", [])}
        return {key: _without_defaults(entry) for key, entry in value.items() if key not in filled}
    return [_without_defaults(entry) for entry in value] if isinstance(value, list) else value
