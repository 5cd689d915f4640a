"""The cost table of the lab tests counts the created clusters in a lab's record."""

from __future__ import annotations

from typing import Any

from tests.lab.costs import clusters


def task_end(kind: str, vm_id: str, status: str = "OK") -> dict[str, Any]:
    return {"event": "task-end", "type": kind, "id": vm_id, "exitstatus": status}


def test_creating_a_vm_in_an_empty_lab_counts_as_a_new_cluster() -> None:
    first = [task_end("qmcreate", "1", "can't lock file"), task_end("qmcreate", "1"), task_end("qmcreate", "2")]
    assert clusters([]) == 0
    assert clusters(first) == 1
    assert clusters([*first, task_end("qmdestroy", "1"), task_end("qmcreate", "1")]) == 1, "a rebuild"
    assert clusters([*first, task_end("qmdestroy", "1"), task_end("qmdestroy", "2"), task_end("qmcreate", "1")]) == 2
