"""``pulumi.export`` silently replaces an output of the same name, in a dictionary of the root resource (3.259)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import pulumi

from proxmox_swarm.providers.workarounds import private_names


def reserve(accepted: Mapping[str, Sequence[object]]) -> None:
    """Raise pulumi.RunError for an earlier or later export of one of these names, unless it has an accepted value."""
    get_root = private_names.find("pulumi.runtime.settings:get_root_resource")
    root: Any = get_root() if get_root else None
    if isinstance(earlier := getattr(root, "outputs", None), dict):
        outputs = _Outputs(accepted)
        # Mocks keep one root resource for all tests, with the outputs of an earlier test's cluster.
        for name, value in () if isinstance(earlier, _Outputs) else earlier.items():
            outputs[name] = value
        root.outputs = outputs


class _Outputs(dict[str, Any]):
    def __init__(self, accepted: Mapping[str, Sequence[object]]) -> None:
        super().__init__()
        self._accepted = accepted

    def __setitem__(self, name: str, value: Any) -> None:
        if name in self._accepted and not any(value is one for one in self._accepted[name]):
            raise pulumi.RunError(
                f"the program exports `{name}`, which is an output of SwarmCluster that the next run and the commands read. "
                "Give your output another name"
            )
        super().__setitem__(name, value)
