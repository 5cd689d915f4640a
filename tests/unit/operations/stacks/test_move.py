"""`volumes move` and `stacks move`: their options, the nodes that they know, and the stack's lock."""

from __future__ import annotations

from dataclasses import replace

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli import main
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks import move as command
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.transfer.move.request import Request
from tests import golden
from tests.unit.operations.stacks.cluster import cluster  # noqa: F401


@pytest.fixture
def moves(cluster, monkeypatch, tmp_path):  # noqa: F811
    """The requests that reach the procedure, each with the names of the nodes that it can connect to."""
    found = []
    stack = Stack("prod", tmp_path, {"PULUMI_BACKEND_URL": f"file://{tmp_path}"})
    monkeypatch.setattr(command, "read_declaration", lambda *_: cluster.declared)
    monkeypatch.setattr(command, "open_stack", lambda *_: stack)
    monkeypatch.setattr(command.procedure, "move", lambda _, hosts, r, say: found.append((r, [h.node for h in hosts])))
    for module in ("cli.commands.volumes", "operations.context"):
        monkeypatch.setattr(f"proxmox_swarm.{module}.enter_stack", lambda _: None)
    return found


def run(line):
    return CliRunner().invoke(main.app, line.split(), catch_exceptions=False)


@pytest.mark.parametrize(
    ("line", "fields"),
    [
        ("volumes --stack prod move data --to d", {}),
        ("volumes move data --to d -s prod --empty --timeout 9", {"mode": "empty", "timeout": 9}),
        ("volumes move data --to d -s prod --existing --from e", {"mode": "existing", "source": "e"}),
        ("stacks move data --to d -s prod --from e --replace", {"manual": True, "source": "e", "replace": True}),
        ("stacks move data --to d -s prod --remove-source", {"manual": True, "remove_source": True}),
    ],
)
def test_both_commands_run_the_same_procedure(moves, line, fields):
    output = run(line).output
    assert moves[0][0] == Request("prod", "data", "d", **fields)
    assert ("deploy.placement.constraints: [node.hostname == d]" in output) == line.startswith("stacks")


def test_empty_and_existing_exclude_each_other(moves):
    assert (run("volumes move data --to d -s prod --empty --existing").exit_code, moves) == (2, [])


def test_nodes_come_from_the_state_and_the_labels_from_the_settings(cluster, moves, monkeypatch, tmp_path):  # noqa: F811
    *managers, d, _ = cluster.declared.deployed.nodes
    d.labels["old"] = "1"
    monkeypatch.setattr(Inventory, "expected", [*managers, replace(d, labels={"db": "1"}), replace(d, name="new")])
    for node, word in (("new", "up"), ("typo", "a, b, c, d, e")):
        with golden.raises(CommandError, node, word):
            command.move(tmp_path, Request("prod", "data", node), print)
    command.move(tmp_path, Request("prod", "data", "d"), print)
    ((request, hosts),) = moves
    assert (request.declared_labels, hosts) == ({"old": "", "db": "1"}, list("abcde"))


def test_a_move_holds_the_lock_of_the_stack(moves, monkeypatch, tmp_path):
    request = Request("prod", "data", "d")
    monkeypatch.setattr(command.procedure, "move", lambda *_: command.move(tmp_path, request, print))
    with golden.raises(CommandError, "prod", "another run", volatile=r"(?<=process )\d+"):
        command.move(tmp_path, request, print)
