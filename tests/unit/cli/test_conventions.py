"""The conventions that all commands share: JSON errors, the order of the help, and suggestions."""

import json
import re
from pathlib import Path

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli import main, suggestions
from proxmox_swarm.cli.command_table import HIDDEN
from proxmox_swarm.cli.commands import doctor, nodes, plan
from proxmox_swarm.cli.output.log_lines import print_logs
from proxmox_swarm.common import default_stack
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.plan.model import Plan
from proxmox_swarm.project import new_project
from proxmox_swarm.swarm.services.logs import Line

#: Each command with --json, and its exit status after an error.
REPORTS = {
    **dict.fromkeys(["status", "status --network", "stacks", "stacks status", "volumes"], 3),
    **dict.fromkeys(["plan", "drift", "doctor", "secret list", "logs web", "volumes backup --list"], 1),
    **dict.fromkeys(["deploy web", "selftest"], 1),
}
SETTINGS = """config:
  swarm:nodes:
    one: {role: manager, address: one.test, hostKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI%s}
  swarm:secrets:
    typed: {secure: "v1:ciphertext"}
    random: {generate: 1}
    vault: {command: [touch, ran]}
  swarm:stacks:
    web: {env: {TOKEN: {secure: "v1:ciphertext"}, PORT: "80"}}
""" % ("A" * 43)


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    new_project.write(tmp_path / "project")
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    def run(words):
        monkeypatch.setattr("sys.argv", ["proxmox-swarm", *words.split()])
        with pytest.raises(SystemExit) as ended:
            main.main()
        return ended.value.code, *capsys.readouterr()

    return run


@pytest.mark.parametrize(("words", "status"), [*REPORTS.items(), ("up", 1)])
def test_a_failed_command_prints_the_same_json_keys(run, words, status):
    Path("Pulumi.prod.yaml").write_text("config: [")
    code, output, errors = run(f"{words} --stack prod --json")
    assert json.loads(output)["exit"] == code == status
    assert f"error: {json.loads(output)['error']}\n" in errors


@pytest.mark.parametrize("words", REPORTS)
def test_an_ambiguous_stack_is_a_json_error(run, monkeypatch, words):
    monkeypatch.setattr(default_stack, "set_up", lambda: ["prod", "staging"])
    code, output, _ = run(f"{words} --json")
    assert json.loads(output)["exit"] == code == 3 and "staging" in json.loads(output)["error"]


def test_plan_json_has_the_keys_of_the_released_format(run, monkeypatch):
    monkeypatch.setattr(plan, "make_plan", lambda *_, **__: Plan("prod", (), refused=("quorum",)))
    released = json.loads(run("plan -s prod --format json")[1])
    assert json.loads(run("plan -s prod --json")[1]) == {"exit": 1, **released}


def test_doctor_json_lists_each_check(run, monkeypatch):
    found = [Finding("API"), Finding.note("slow"), Finding("disk", "full", "prune")]
    monkeypatch.setattr(doctor, "findings", lambda *_: found)
    code, output, _ = run("doctor -s prod --json")
    assert (code, [check["result"] for check in json.loads(output)["checks"]]) == (1, ["ok", "warning", "error"])


def test_logs_json_keeps_the_text(capsys):
    print_logs([Line(10**9, "web", "1", "one", 'a "b"\x1b')], timestamps=False, as_json=True)
    line = json.loads(capsys.readouterr().out)
    assert (line["time"], line["node"], line["text"]) == ("1970-01-01T00:00:01.000000+00:00", "one", 'a "b"\x1b')


def test_secret_list_shows_sources_and_stacks_but_reads_no_value(run):
    Path("Pulumi.prod.yaml").write_text(SETTINGS)
    compose = Path("stacks/web/compose.yaml")
    compose.write_text("services: {page: {image: nginx, secrets: [random]}}\nsecrets: {random: {external: true}}")
    assert [line.split() for line in run("secret list -s prod")[1].splitlines()[1:]] == [
        ["random", "secret", "generated", "web"],
        ["typed", "secret", "settings", "-"],
        ["vault", "secret", "command", "-"],
        ["TOKEN", "variable", "settings", "web"],
    ]
    compose.write_text("services: [")
    first = json.loads(run("secret list -s prod --json")[1])["secrets"][0]
    assert first == {"name": "random", "kind": "secret", "source": "generated", "stacks": None}
    assert not Path("ran").exists()


def test_a_docker_stack_given_as_the_pulumi_stack_is_explained(run):
    assert "Docker stack web" in run("stacks status -s web")[2]


def test_drain_needs_no_reason(run, monkeypatch):
    calls = []
    monkeypatch.setattr(nodes, "drain", lambda *arguments: calls.append(arguments[2:4]))
    assert (run("drain one -s prod")[0], calls) == (0, [("one", "maintenance")])


def test_help_starts_with_the_daily_commands(run):
    assert re.findall(r"(?m)^  ([a-z]+)  ", run("--help")[1])[:3] == ["status", "deploy", "logs"]


@pytest.mark.parametrize("command", suggestions.EQUIVALENTS)
def test_a_word_of_another_tool_leads_to_an_existing_command(command):
    for words in suggestions.EQUIVALENTS[command]:
        result = CliRunner().invoke(main.app, [*words.split(), "shop"])
        assert result.exit_code == 2 and f"`proxmox-swarm {command}`" in result.stderr
    assert CliRunner().invoke(main.app, [*command.split(), "--help"]).exit_code == 0


@pytest.mark.parametrize("typo", ["depoy", "destory", "deplroy", "restory", "dwon", "round", "stacks dwon"])
def test_a_typo_suggests_no_destructive_or_hidden_command(typo):
    result = CliRunner().invoke(main.app, typo.split())
    assert result.exit_code == 2 and not {"destroy", "down", *HIDDEN} & {*re.findall(r"\w+", result.stderr)}


def test_a_typo_suggests_the_similar_command():
    assert "'deploy'" in CliRunner().invoke(main.app, ["depoy"]).stderr
    assert "'rollback'" in CliRunner().invoke(main.app, ["stacks", "rolback"]).stderr
    assert "stacks restart" in CliRunner().invoke(main.app, ["restrat"]).stderr
