"""A fake Pulumi preview with configurable output."""

import json
import os
from pathlib import Path
from typing import IO

import pytest

from proxmox_swarm.cli.commands import plan
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.operations import plan as operation


@pytest.fixture
def preview_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Pulumi's output and exit status. Each call appends its CLI options and its run options."""
    result: list[object] = ["", 0]

    def preview(_name: str, _exclude: list[str], options: list[str], output: IO[bytes], refresh: object, **_) -> int:
        if refresh is not None:
            refresh.obstacle = os.environ.get("OBSTACLE", "")
        output.write(str(result[0]).encode())
        result.extend((options, RunOptions.of(os.environ)))
        return int(str(result[1]))

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    (tmp_path / "Pulumi.yaml").write_text("name: swarm\n")
    monkeypatch.setenv("PULUMI_BACKEND_URL", tmp_path.as_uri())
    for name in ("lab", "prod"):
        state = tmp_path / ".pulumi" / "stacks" / "swarm" / f"{name}.json"
        state.parent.mkdir(parents=True, exist_ok=True)
        root = {"type": "pulumi:pulumi:Stack", "urn": f"urn:pulumi:{name}::swarm::pulumi:pulumi:Stack::swarm-{name}"}
        state.write_text(json.dumps({"version": 3, "checkpoint": {"latest": {"resources": [root]}}}))
    monkeypatch.setattr(operation, "preview_stack", preview)
    monkeypatch.setattr(plan, "enter_stack", lambda _: None)
    return result
