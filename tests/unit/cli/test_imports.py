"""A command on a production stack does not import the lab."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm.cli.main import COMMANDS

LAB_COMMANDS = {"down", "prepare"}
ARGUMENTS = {
    "connect": ["node"],
    "logs": ["shop"],
    "deploy": ["shop", "--yes"],
    "run": ["shop", "--", "true"],
    "shell": ["shop"],
    "start": ["node"],
    "drain": ["node", "--reason", "test"],
    "undrain": ["node"],
    "restore": ["file", "--node", "node"],
    "forget-host": ["host"],
    "import": ["127.0.0.1"],
    "adoption": ["127.0.0.1"],
    "init-ci": ["github"],
    "up": ["--yes"],
    "destroy": ["--yes"],
    "around": ["--", "refresh"],
    "exec": ["--", "/no/such/program"],
    "setup": ["--answers", "missing.yaml"],
}
#: Runs each command through `main`, and prints its exit status and the lab's modules that are loaded afterwards.
SCRIPT = """
import json, sys
from proxmox_swarm.cli.main import main

results = []
for words in json.loads(sys.argv[1]):
    sys.argv = ["proxmox-swarm", *words]
    try:
        main()
    except SystemExit as ended:
        results.append([words, int(ended.code or 0), sorted(m for m in sys.modules if m.startswith("proxmox_swarm.lab"))])
print(json.dumps(results))
"""


def run(folder: Path, commands):
    """The project has no settings and an empty virtual environment, so no command gets as far as the network."""
    (folder / "Pulumi.yaml").write_text("name: swarm\nruntime: {name: python, options: {virtualenv: empty}}\n")
    (folder / "empty").mkdir()
    done = subprocess.run(
        [sys.executable, "-c", SCRIPT, json.dumps(commands)],
        cwd=folder,
        env={"HOME": str(folder), "PROXMOX_SWARM_LAB": str(folder / "lab"), "PATH": "/usr/bin:/bin"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])


@pytest.mark.parametrize("stack", ["prod", "staging"])
def test_production_commands_do_not_import_the_lab(stack, tmp_path):
    others = {*LAB_COMMANDS, "new", "completion", "secret", "docs", "state", "hosts", "enroll"}
    names = [name for name in COMMANDS if name not in others]
    commands = [[name, "--stack", stack, *ARGUMENTS.get(name, [])] for name in names]
    commands += [["state", "move", "--stack", stack, "--to", "file://other"], ["new", "project"]]
    commands += [
        ["secret", "set", "token", "--stack", stack],
        ["hosts", "add", "127.0.0.1:0", "--stack", stack],
        ["stacks", "rollback", "shop", "--yes", "--stack", stack],
    ]
    results = run(tmp_path, commands)
    assert [words for words, _, _ in results] == commands
    assert [words for words, status, _ in results if status == 2] == []  # a usage error: the command did not run
    assert [(words, lab) for words, _, lab in results if lab] == []


def test_a_command_on_the_lab_stack_imports_the_lab(tmp_path):
    [(_, _, lab)] = run(tmp_path, [["status", "--stack", "lab"]])
    assert "proxmox_swarm.lab" in lab
