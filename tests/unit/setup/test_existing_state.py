"""A stack file with a salt belongs to a state, so no command creates a new passphrase for it."""

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import backend
from proxmox_swarm.setup import host_stack, wizard


@pytest.fixture(autouse=True)
def clone(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "environ", {"HOME": str(tmp_path / "home"), "PROXMOX_VE_API_TOKEN": "a"})
    monkeypatch.chdir(tmp_path)
    Path("Pulumi.yaml").write_text("name: swarm\n")
    Path("Pulumi.prod.yaml").write_text("encryptionsalt: v1:x\nconfig: {}\n")
    monkeypatch.setattr(backend.typer, "confirm", lambda _: True)
    monkeypatch.setattr(backend, "use_tools", Mock())
    monkeypatch.setattr(wizard, "log_in", Mock(side_effect=InterruptedError))


@pytest.mark.parametrize(
    "run",
    [
        lambda: wizard.set_up("prod", Path(os.devnull), print_only=False),
        lambda: host_stack.prepare_stack("prod", print),
        lambda: backend.require_backend("prod", Path.cwd(), terminal=True, set_up=True),
    ],
    ids=["setup", "hosts", "up"],
)
def test_a_clone_without_a_backend_is_refused_before_anything_is_created(run):
    with pytest.raises(CommandError, match=r"PULUMI_BACKEND_URL.*prod\.env.*restore"):
        run()
    assert not Path("home").exists()


def test_a_backend_without_the_stack_is_an_error(tmp_path):
    os.environ["PULUMI_BACKEND_URL"] = f"file://{tmp_path}"
    with pytest.raises(CommandError, match="stack init"):
        backend.create_stack("prod", print)


def test_setup_continues_to_the_login_once_the_environment_file_has_a_backend(tmp_path):
    backend.save_variables("prod", {"PULUMI_BACKEND_URL": f"file://{tmp_path}"})
    with pytest.raises(InterruptedError):
        wizard.set_up("prod", Path(os.devnull), print_only=False)
