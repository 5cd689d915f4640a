"""``down`` distinguishes a stack's tag from the other tags of a VM."""

from unittest.mock import Mock

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.lab import down


def lab_with(tags):
    return Mock(status=lambda: {"machines": [{"vmid": 777, "name": "old", "tags": tags}]})


def test_the_other_tags_of_an_imported_vm_are_ignored(tmp_path, monkeypatch):
    monkeypatch.setattr(down, "run_inside", lambda *_: 0)
    down.down(lab := lab_with("prod;swarm-lab;terraform"), "lab", tmp_path, print)
    lab.down.assert_called_once()


def test_a_vm_with_only_other_tags_belongs_to_no_stack(tmp_path):
    with pytest.raises(CommandError, match=r"777.*--purge"):
        down.down(lab_with("prod;terraform"), "lab", tmp_path, print)
