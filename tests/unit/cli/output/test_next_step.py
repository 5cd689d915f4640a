"""The next step that `status` suggests: a command that can be pasted and that addresses the problem."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import status as status_command
from proxmox_swarm.cli.main import app
from proxmox_swarm.cli.output.next_step import next_step
from proxmox_swarm.cli.output.nodes_table import verdict_line
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.facts import Disk
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.nodes import start as start_command
from proxmox_swarm.operations.nodes.connect import ssh_command
from proxmox_swarm.proxmox.api.client import Guest, ProxmoxError
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.state import Kind
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.quorum.majority import Quorum
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.status.report import GIB, ExpectedNode, NodeStatus, Status
from tests import golden
from tests.unit.state.records import record, state_of
from tests.unit.swarm.fake.views import listed_node

ROOT = Path(__file__).parents[4]


def node(name: str, role: str = "worker", **change: Any) -> NodeStatus:
    declared = ExpectedNode(name, "10.0.0.1", "pve01", 100, role, "active", {}, None)  # type: ignore[arg-type]
    leader = name == "m1"
    entry = listed_node(f"id-{name}", name, "10.0.0.1", role, "active", "ready", "reachable", leader, "29.8.2", {})
    status = NodeStatus(name, "10.0.0.1", role, declared, entry, "ok", "", engine="active", answers=True)
    return replace(status, **change)


def healthy() -> Status:
    managers = [node(f"m{i}", "manager") for i in (1, 2, 3)]
    return Status("c" * 25, (*managers, node("w1"), node("w2")), Quorum(3, 3), (), False)


def with_node(name: str, **change: Any) -> Status:
    status = healthy()
    return replace(status, nodes=tuple(replace(n, **change) if n.name == name else n for n in status.nodes))


OFF = {"verdict": "unreachable", "detail": "no answer", "engine": "", "answers": False}


def without_quorum(*off: str, **change: Any) -> Status:
    status = healthy()
    nodes = tuple(
        replace(n, entry=None, **(OFF | change)) if n.name in off else replace(n, entry=None, verdict="leaderless")
        for n in status.nodes
    )
    return replace(status, nodes=nodes, quorum=None, services=None, ca_rotation=None, why="no leader")


def only_manager(**change: Any) -> Status:
    status = without_quorum("m1", **change)
    return replace(status, nodes=status.nodes[:1])


NO_SWARM = {"verdict": "left", "engine": "inactive", "answers": True}
BROKEN = ServiceStatus("s", "web", "replicated", 1, 3, 0, False, "rejected")


#: Each status and its suggested command.
NEXT_STEPS = [
    (healthy(), None),
    (with_node("w1", drain_reason="new fan"), "proxmox-swarm undrain w1 --stack prod"),
    (replace(healthy(), ca_rotation=True), "proxmox-swarm status --stack prod"),
    (replace(healthy(), uneven=("web",)), "proxmox-swarm rebalance --stack prod"),
    (with_node("w1", **OFF, power="stopped"), "proxmox-swarm start w1 --stack prod"),
    (with_node("w1", **OFF, power="running"), "proxmox-swarm status --stack prod"),
    (with_node("w1", **OFF), "proxmox-swarm up --stack prod"),
    (
        with_node("w1", **OFF | {"answers": True}),
        "proxmox-swarm connect w1 --stack prod -- sudo systemctl restart docker",
    ),
    (
        with_node("w1", **OFF | {"answers": True, "unit": "failed"}),
        "proxmox-swarm connect w1 --stack prod -- sudo journalctl --no-pager -n 40 -u docker",
    ),
    (with_node("m2", verdict="locked"), "proxmox-swarm unlock --stack prod"),
    (with_node("w1", verdict="left"), "proxmox-swarm up --stack prod"),
    (with_node("w1", verdict="foreign"), "proxmox-swarm connect w1 --stack prod -- docker info"),
    (with_node("w1", verdict="twin"), "proxmox-swarm connect w1 --stack prod -- docker info"),
    (with_node("w1", verdict="drifted"), "proxmox-swarm up --stack prod"),
    (
        with_node("w1", disks=(Disk("/", 50 * GIB, GIB),)),
        "proxmox-swarm connect w1 --stack prod -- docker system df",
    ),
    (
        with_node("w1", disks=(Disk("/var/lib/data", 0, 0, mounted=False),)),
        "proxmox-swarm connect w1 --stack prod -- systemctl --failed --type mount",
    ),
    (
        replace(healthy(), services=(BROKEN,)),
        "proxmox-swarm connect m1 --stack prod -- docker service ps --no-trunc web",
    ),
    (
        with_node("w2", declared=None, verdict="undeclared"),
        "proxmox-swarm connect m1 --stack prod -- docker node demote id-w2",
    ),
    (without_quorum("m2", "m3", power="stopped"), "proxmox-swarm start m2 m3 --stack prod"),
    (
        without_quorum("m2", "m3", answers=True),
        "proxmox-swarm connect m2 --stack prod -- sudo systemctl restart docker",
    ),
    (
        without_quorum("m2", "m3", answers=True, unit="failed"),
        "proxmox-swarm connect m2 --stack prod -- sudo journalctl --no-pager -n 40 -u docker",
    ),
    (without_quorum("m1", "m2", "m3", "w1", "w2"), "proxmox-swarm connect m1 --stack prod"),
    (without_quorum("m2", "m3", **NO_SWARM), "proxmox-swarm recover --stack prod"),
    (only_manager(**NO_SWARM), "proxmox-swarm up --stack prod"),
    (only_manager(power="stopped"), "proxmox-swarm start m1 --stack prod"),
]


@pytest.mark.parametrize("status", [only_manager(**NO_SWARM), only_manager(power="absent")])
def test_losing_the_only_manager_suggests_restore(status: Status) -> None:
    step = next_step(status, "prod")
    assert "restore BACKUP --node m1" in step
    assert "recover" not in step and "systemctl" not in step


@pytest.mark.parametrize(("status", "step"), NEXT_STEPS)
def test_the_next_step_matches_the_problem(status: Status, step: str | None) -> None:
    suggestion = next_step(status, "prod")
    if step:
        assert suggestion.split("    ")[0] == step
    else:
        golden.check(suggestion, without=["proxmox-swarm"])


def test_the_next_step_for_an_undeclared_member_follows_the_undeclared_setting() -> None:
    undeclared = with_node("w2", declared=None, verdict="undeclared")
    golden.check(next_step(undeclared, "lab", undeclared="remove"), "make up", "w2")
    assert next_step(undeclared, "lab").startswith("proxmox-swarm connect m1 -- docker node ")
    no_address = with_node("w2", declared=None, verdict="undeclared", address="")
    assert next_step(no_address, "lab", undeclared="remove").startswith("proxmox-swarm connect m1 -- docker node ")


def test_an_undeclared_leader_is_demoted_through_another_manager() -> None:
    undeclared = with_node("m1", declared=None, verdict="undeclared")
    assert next_step(undeclared, "lab").startswith("proxmox-swarm connect m2 -- docker node demote id-m1")


def test_up_is_not_suggested_without_a_quorum() -> None:
    failed = {"answers": True, "unit": "failed"}
    assert "make up" in next_step(with_node("w1", **OFF | failed), "lab")
    assert "make up" not in next_step(without_quorum("m2", "m3", **failed), "lab")


def test_commands_of_the_lab_need_no_stack() -> None:
    assert next_step(with_node("w1", **OFF), "lab").startswith("make up    ")
    assert next_step(with_node("w1", drain_reason="x"), "lab").startswith("proxmox-swarm undrain w1    ")


def test_an_unknown_node_state_after_an_election_suggests_checking_again() -> None:
    entry = healthy().nodes[3].entry
    assert entry is not None
    status = with_node("w1", verdict="not_ready", entry=Node({**entry.raw, "Status": {"State": "unknown"}}))
    golden.check(next_step(status, "lab"))


def test_the_most_urgent_problem_comes_first() -> None:
    status = replace(with_node("w1", verdict="drifted"), services=(BROKEN,))
    status = replace(status, nodes=tuple(replace(n, **OFF) if n.name == "w2" else n for n in status.nodes))
    assert [problem.kind for problem in status.problems] == ["machine", "service", "drifted"]
    assert "w2" in next_step(status, "lab")


def test_the_first_line_has_the_verdict_and_the_margin() -> None:
    golden.check(verdict_line(healthy()), "HEALTHY", "cccc", "3 of 3", "1", "5 of 5")
    lost = replace(with_node("m2", **OFF), quorum=Quorum(3, 2))
    golden.check(verdict_line(lost), "DEGRADED", "cccc", "2 of 3", "4 of 5")
    golden.check(verdict_line(without_quorum("m2", "m3")), "NO QUORUM", "cccc", "1 of 3", "2")
    quorum_just_lost = replace(healthy(), quorum=Quorum(3, 1))
    golden.check(verdict_line(quorum_just_lost), "NO QUORUM", "cccc", "1 of 3", "2")


def test_every_kind_of_status_serializes_to_json() -> None:
    for status in (healthy(), without_quorum("m2", "m3"), with_node("w2", declared=None, verdict="undeclared")):
        data = json.loads(json.dumps(status_command.as_data(status, "lab", next_step(status, "lab"))))
        assert data["exit"] == status_command.EXIT[status.verdict]
        assert {n["name"] for n in data["nodes"]} == {"m1", "m2", "m3", "w1", "w2"}


def test_the_node_id_comes_from_the_stack_outputs() -> None:
    recorded = {"name": "docker-app-1", "id": "id-1", "address": "192.168.4.30", "role": "manager", "vmId": 4100}

    def expected(nodes: list[dict] | None) -> list[ExpectedNode]:
        state = state_of(record(Kind.ROOT, "root", {"clusterId": "c", "sshUser": "ansible", "nodes": nodes}))
        return Inventory.of("prod", Deployed.of(state), read_settings(ROOT, "prod")).expected

    found = expected([recorded])
    assert {node.name: node.node_id for node in found if node.node_id} == {"docker-app-1": "id-1"}
    assert not any(node.node_id for node in expected(None))


def test_status_exits_with_3_without_usable_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    done = CliRunner().invoke(app, ["status", "--stack", "prod", "--json"])
    assert done.exit_code == 3
    golden.check(done.output, "Pulumi.prod.yaml")
    assert '"verdict": "unknown"' in done.output


def test_connect_trusts_only_the_pinned_key_and_quotes_arguments() -> None:
    target = Target("w1", "10.0.0.4", "ansible", "ssh-ed25519 AAAA", 2222)
    environment = {"PROXMOX_SWARM_SSH_KEY": "/k", "PROXMOX_SWARM_SSH_JUMP": "me@gate:22"}
    words = ssh_command(target, ["echo", "two  words"], environment, terminal=True)
    assert words[0] == "ssh"
    assert "KnownHostsCommand=/bin/echo w1 ssh-ed25519 AAAA" in words
    assert {"StrictHostKeyChecking=yes", "UserKnownHostsFile=/dev/null", "GlobalKnownHostsFile=/dev/null"} <= set(words)
    assert words[words.index("-i") + 1] == "/k"
    assert words[words.index("-J") + 1] == "me@gate:22"
    assert "-t" in words
    assert words[-5:] == ["-p", "2222", "ansible@10.0.0.4", "--", "echo 'two  words'"]
    assert "-t" not in ssh_command(target, [], {}, terminal=True)


class Proxmox:
    """Three VMs of the stack and an unrelated one. The listed status of the first and the third is stale."""

    def __init__(self) -> None:
        self.started: list[int] = []
        self.running = {4100}
        tags = ("swarm-prod",)
        self.listed = [
            Guest(4100, "docker-app-1", "pve01", "qemu", "stopped", tags),
            Guest(4101, "docker-app-2", "pve02", "qemu", "stopped", tags),
            Guest(4102, "", "pve03", "qemu", "unknown", tags),
            Guest(4200, "docker-infra-1", "pve01", "qemu", "stopped", ("other",)),
        ]

    def guests(self) -> tuple[Guest, ...]:
        return tuple(self.listed)

    def status(self, guest: Guest) -> dict[str, str]:
        if guest.vm_id == 4102:  # off, and being backed up
            return {"status": "running", "qmpstatus": "prelaunch"}
        return {"status": "running" if guest.vm_id in self.running else "stopped"}

    def power(self, guest: Guest, action: str, *, timeout: float) -> None:
        assert action == "start" and timeout > 0
        if guest.vm_id == 4101:
            raise ProxmoxError("start of docker-app-2 failed: no quorum on pve02")
        self.started.append(guest.vm_id)


def test_start_starts_only_stopped_vms_of_the_stack(monkeypatch: pytest.MonkeyPatch) -> None:
    proxmox = Proxmox()
    monkeypatch.setattr(machines, "open_client", lambda _: proxmox)
    messages: list[str] = []
    start_command.start("prod", ROOT, ["docker-app-1", "docker-app-3"], messages.append)
    assert proxmox.started == [4102]
    golden.check([line.split(" (")[0] for line in messages], "docker-app-1", "docker-app-3")
    with pytest.raises(CommandError) as refused:
        start_command.start(
            "prod", ROOT, ["docker-app-2", "docker-infra-1", "docker-infra-2", "docker-app-3"], messages.append
        )
    golden.check(refused.value, "no quorum on pve02", "docker-infra-1", "4201")
    assert proxmox.started == [4102, 4102]
    with golden.raises(CommandError, "nobody"):
        start_command.start("prod", ROOT, ["nobody"], messages.append)
