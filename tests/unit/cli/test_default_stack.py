"""Which stack a command without --stack works on. A script that means the lab never reaches a real stack."""

import os
import subprocess
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner

from proxmox_swarm.cli import main, options, stack_choice
from proxmox_swarm.cli.output.services_table import EXIT_UNKNOWN
from proxmox_swarm.cli.stack_choice import StackNotChosen
from proxmox_swarm.common import default_stack, hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.lab.enter import enter_lab
from proxmox_swarm.runner.shell import exports
from proxmox_swarm.runner.stack import Stack

#: Released commands that change a cluster, or provide the access to change it.
CHANGING = [
    "destroy --yes", "destroy --confirm lab", "exec -- pulumi destroy --yes", "converge", "refresh",
    "connect node -- reboot", "drain node --reason x", "undrain node", "start node", "update", "rebalance", "backup",
    "recover --yes", "restore file --node node --yes", "unlock", "forget-host host --yes", "repair", "selftest --yes",
    "stacks up --yes", "stacks down --yes --volumes", "stacks restart", "stacks update", "stacks move data --to node",
    "state move --to file://other", "restore file --overwrite-state", "restore file --overwrite-settings",
    "selftest --clean", "volumes move data --to node",
]  # fmt: skip
PROMPTING = ["up", "destroy", "stacks down"]
READING = ["status", "plan", "drift", "preview", "doctor", "stacks status"]


class Project:
    def __init__(self, monkeypatch):
        self.monkeypatch = monkeypatch
        self.questions = []
        self.agrees = False

    def set_up(self, *names):
        default_stack.config_home().mkdir(parents=True, exist_ok=True)
        for name in names:
            Path(f"Pulumi.{name}.yaml").write_text("encryptionsalt: v1:x\n")
            (default_stack.config_home() / f"{name}.env").write_text("PULUMI_CONFIG_PASSPHRASE_FILE=/x\n")

    def lab(self, *, runs, stack="lab"):
        files = [f".lab/state/.pulumi/stacks/swarm/{stack}.json", *([".lab/run/control.sock"] if runs else [])]
        for file in map(Path, files):
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch()

    def answer(self, question):
        self.questions.append(question)
        return self.agrees

    def stack(self, line, *, terminal=False):
        """Parse a real command line, without running the command."""
        self.monkeypatch.setattr("sys.stdin.isatty", lambda: terminal)
        self.monkeypatch.setattr("sys.stdout.isatty", lambda: terminal)
        command, words = typer.main.get_group(main.app), line.split()
        while hasattr(command, "commands"):
            command = command.commands[words.pop(0)]
        return command.make_context("test", words).params["stack"]


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    os.environ.update(XDG_CONFIG_HOME=str(tmp_path / "config"), PROXMOX_SWARM_LAB=str(tmp_path / ".lab"))
    for name in ("lab", "lab.qemu"):
        Path(f"Pulumi.{name}.yaml").write_text("encryptionsalt: v1:x\n")
    project = Project(monkeypatch)
    monkeypatch.setattr(stack_choice, "_agrees", project.answer)
    return project


def test_without_a_real_stack_the_lab_is_the_default_silently(project, capsys):
    assert {project.stack(line) for line in [*CHANGING, *PROMPTING, *READING]} == {"lab"}
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("terminal", [False, True])
@pytest.mark.parametrize("runs", [False, True])
def test_changes_go_to_the_lab_even_after_it_was_taken_down(project, runs, terminal):
    project.set_up("prod")
    project.lab(runs=runs)
    assert {project.stack(line, terminal=terminal) for line in [*CHANGING, *PROMPTING, "down"]} == {"lab"}


@pytest.mark.parametrize(
    ("runs", "terminal", "stack"), [(True, True, "lab"), (False, False, "lab"), (False, True, "prod")]
)
def test_read_commands_prefer_the_real_stack_to_a_stopped_lab_only_at_a_terminal(project, runs, terminal, stack):
    project.set_up("prod")
    project.lab(runs=runs)
    assert {project.stack(line, terminal=terminal) for line in READING} == {stack}


def test_the_only_stack_is_the_default_and_is_named_on_standard_error(project, capsys):
    project.set_up("prod")
    project.lab(runs=True, stack="other")  # a lab without its own stack is not in use
    for line, terminal in [*((line, False) for line in READING), *((line, True) for line in PROMPTING)]:
        assert project.stack(line, terminal=terminal) == "prod"
        out, err = capsys.readouterr()
        assert (out, "prod" in err) == ("", True)
    assert project.questions == []


@pytest.mark.parametrize("terminal", [False, True])
@pytest.mark.parametrize("line", CHANGING)
def test_a_stack_that_was_not_named_is_not_changed_without_consent(project, line, terminal):
    project.set_up("prod")
    with pytest.raises(StackNotChosen) as refused:
        project.stack(line, terminal=terminal)
    assert refused.value.stacks == ["prod"]
    assert len(project.questions) == terminal


def test_up_with_yes_still_requires_confirming_the_default_stack(project):
    project.set_up("prod")
    with pytest.raises(StackNotChosen):
        project.stack("up --yes", terminal=True)


def test_consent_chooses_the_stack(project):
    project.set_up("prod")
    project.agrees = True
    assert project.stack("drain node --reason x", terminal=True) == "prod"


@pytest.mark.parametrize("line", ["up", "up --yes", "up --yes --in-lab", "up --yes --machines qemu", "down"])
def test_a_script_can_start_and_stop_its_first_lab(project, line):
    project.set_up("prod")
    assert project.stack(line) == "lab"


def test_an_ambiguous_default_is_refused_with_the_list_of_stacks(project):
    project.set_up("prod", "staging")
    with pytest.raises(StackNotChosen) as refused:
        project.stack("plan", terminal=True)
    assert refused.value.stacks == ["prod", "staging"]


def test_the_option_overrides_the_variable_which_overrides_the_lab(project, capsys):
    project.lab(runs=True)
    os.environ[default_stack.VARIABLE] = "prod"
    assert project.stack("up --yes") == "prod"
    assert "prod" in capsys.readouterr().err
    assert [project.stack(line) for line in ("up -s staging", "up --in-lab", "down")] == ["staging", "lab", "lab"]


def test_the_variable_is_not_enough_to_destroy_unattended(project):
    os.environ[default_stack.VARIABLE] = "prod"
    with pytest.raises(CommandError, match="--stack prod"):
        main.app(["destroy", "--yes"], standalone_mode=False)


def test_an_empty_name_is_not_replaced(project):
    project.set_up("prod")
    assert project.stack("status --stack=") == ""


def test_example_settings_do_not_belong_to_the_stack_of_another_project(project):
    project.set_up("prod")
    Path("Pulumi.prod.yaml").write_text("config: {}\n")
    assert project.stack("status", terminal=True) == "lab"


def test_a_hint_names_the_lab_where_another_stack_can_be_the_default(project):
    assert "--stack" not in hints.command("lab", "status")
    project.set_up("prod")
    assert hints.command("lab", "status").endswith("--stack lab")


def test_commands_share_the_default_of_the_stack_option():
    def defaults(command, path):
        yield from ((path, option.default) for option in command.params if option.name == "stack")
        for name, subcommand in getattr(command, "commands", {}).items():
            yield from defaults(subcommand, f"{path} {name}".strip())

    found = dict(defaults(typer.main.get_group(main.app), ""))
    own = {path for path, default in found.items() if default != options.DEFAULT_STACK}
    assert own <= {"down", "setup", "around", "init-ci"}


def test_an_error_about_the_lab_names_the_real_stacks_and_not_up(project, monkeypatch):
    monkeypatch.setattr("proxmox_swarm.lab.Lab.running", lambda _: False)
    with pytest.raises(CommandError, match=r"\bup`"):
        enter_lab()
    project.set_up("prod")
    Path("Pulumi.staging.yaml").write_text("encryptionsalt: v1:x\n")  # its credentials come from the shell
    with pytest.raises(CommandError, match=r"--stack prod.*--stack staging") as stopped:
        enter_lab()
    missing = Stack("lab", Path.cwd(), {}).failed("stack", "error: no stack named 'lab' found")
    assert "--stack prod" in str(missing)
    assert "up`" not in f"{stopped.value}{missing}"


def test_a_stack_missing_from_the_backend_is_reported_with_a_hint(project):
    project.set_up("prod")

    def error(name):
        stack = Stack(name, Path.cwd(), {"PULUMI_BACKEND_URL": "file:///state"})
        return str(stack.failed("stack", f"error: no stack named '{name}' found"))

    assert all(part in error("prod") for part in ("file:///state", "up --stack prod"))
    assert "lab, prod" in error("prdo")


def test_a_refused_env_unsets_the_previous_stack_and_fails(project):
    project.set_up("prod")
    os.environ.update(dict(line.removeprefix("export ").split("=") for line in exports({"TOKEN": "x"}, {}, {})))
    result = CliRunner().invoke(main.app, ["env"])
    assert isinstance(result.exception, StackNotChosen)
    shell = subprocess.run(["sh", "-c", 'eval "$0"; echo $? $TOKEN', result.stdout], capture_output=True, check=True)
    assert shell.stdout == b"1\n"


def test_env_stays_on_a_lab_that_was_taken_down(project):
    project.set_up("prod")
    project.lab(runs=False)
    assert "PULUMI_STACK=lab" in CliRunner().invoke(main.app, ["env"]).stdout


def test_status_exits_as_unknown_when_no_stack_is_chosen(project, monkeypatch):
    project.set_up("prod", "staging")
    monkeypatch.setattr("sys.argv", ["proxmox-swarm", "status"])
    with pytest.raises(SystemExit) as ended:
        main.main()
    assert ended.value.code == EXIT_UNKNOWN


def test_a_bare_shell_in_the_lab_network_gets_the_lab_backend(project, monkeypatch):
    for name, answer in {"running": True, "entered": True, "environment": {"PULUMI_BACKEND_URL": "file://lab"}}.items():
        monkeypatch.setattr(f"proxmox_swarm.lab.Lab.{name}", lambda _, answer=answer: answer)
    enter_lab()
    assert os.environ["PULUMI_BACKEND_URL"] == "file://lab"


def test_a_stack_without_a_backend_suggests_setup(project):
    stderr = "error: PULUMI_ACCESS_TOKEN must be set for login during non-interactive CLI sessions"
    error = str(Stack("prod", Path.cwd(), {}).failed("stack", stderr))
    assert all(part in error for part in ("setup --stack prod", "prod.env", "PULUMI_BACKEND_URL"))
