"""Shell completion, through the protocol of the completion script."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm.cli import completion, main

ROOT = Path(__file__).parents[3]


@pytest.fixture
def complete(tmp_path, monkeypatch, capsys):
    shutil.copy(ROOT / "Pulumi.prod.yaml", tmp_path)
    (tmp_path / "Pulumi.broken.yaml").write_text("config: [")
    (tmp_path / "Pulumi.$(id).yaml").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["proxmox-swarm"])
    monkeypatch.setattr(sys.modules["__main__"], "__package__", None)  # or Click names the program `python -m pytest`
    os.environ.update(XDG_CONFIG_HOME=str(tmp_path), PROXMOX_SWARM_LAB=str(tmp_path / ".lab"))

    def complete(line):
        words = ["proxmox-swarm", *line.split(" ")]
        os.environ.update({completion.VARIABLE: "complete_bash"}, COMP_WORDS="\n".join(words))
        os.environ["COMP_CWORD"] = str(len(words) - 1)
        with pytest.raises(SystemExit) as ended:
            main.main()
        out, err = capsys.readouterr()
        assert (ended.value.code, err) == (0, "")
        return out.split()

    return complete


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("dr", ["drift", "drain"]),
        ("conv", []),
        ("--v", ["--version"]),
        ("up --ex", ["--exclude"]),
        ("stacks rest", ["restart"]),
        ("status --stack ", ["broken", "prod"]),
        ("drain -s prod docker-app-", ["docker-app-1", "docker-app-2", "docker-app-3"]),
        ("up -s prod --exclude docker-app-2", ["docker-app-2"]),
        ("forget-host -s prod pve01", ["pve01"]),
        ("stacks -s prod restart st", ["storage"]),
        ("drain -s broken ", []),
        ("drain ", []),
    ],
)
def test_completion_offers_commands_options_and_names(complete, line, words):
    assert complete(line) == words


def test_names_come_from_the_default_stack(complete):
    os.environ["PROXMOX_SWARM_STACK"] = "prod"
    assert complete("connect docker-app-2") == ["docker-app-2"]


def test_the_script_completes_in_bash():
    script = """eval "$(proxmox-swarm completion bash)"
    COMP_WORDS=(proxmox-swarm und); COMP_CWORD=1
    $(complete -p proxmox-swarm | grep -o '_[a-z_]*') proxmox-swarm; echo "${COMPREPLY[@]}" """
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    assert subprocess.check_output(["bash", "-c", script], env={**os.environ, "PATH": path}, text=True) == "undrain\n"
