"""The lab's record, read while it is being written."""

from __future__ import annotations

from pathlib import Path

from proxmox_swarm.lab import Lab


def test_a_partly_written_line_is_skipped(tmp_path: Path) -> None:
    lab = Lab(tmp_path)
    assert lab.record() == []
    lab.paths.record.parent.mkdir(parents=True, exist_ok=True)
    lab.paths.record.write_text('{"event": "task-start"}\n{"event": "requ')
    assert lab.record() == [{"event": "task-start"}]
