"""Losing managers: Raft backups, and a quorum that returns automatically, is forced or is restored from a backup."""

from __future__ import annotations

import hashlib
import io
import json
import re
import stat
import tarfile
import time
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab import Lab
from proxmox_swarm.swarm.recovery.backup_file import read_backup
from tests.lab.authority import Authority
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import ELECTION, assert_healthy, until, user_labels
from tests.lab.terminal import Terminal
from tests.lab.watch import QuorumWatch

pytestmark = pytest.mark.long

WORKERS = ["docker-infra-1", "docker-infra-2"]
NODES = [*MANAGERS, *WORKERS]
KINDS = {
    "services": "docker service ls -q",
    "networks": "docker network ls -q --no-trunc --filter scope=swarm",
    "secrets": "docker secret ls -q",
    "configs": "docker config ls -q",
}


@pytest.fixture(scope="module")
def populated(swarm: Project) -> Project:
    """The swarm with a config, a network, a secret and a service on every worker."""
    swarm.add_image()
    swarm.ssh(
        ADDRESS["docker-app-1"],
        "docker network create --driver overlay inner && echo secret | docker secret create word - &&"
        " echo config | docker config create text - && docker service create --quiet --detach --no-resolve-image"
        " --mode global --constraint node.role==worker --stop-signal KILL --endpoint-mode dnsrr --network inner"
        " --secret word --name web sleeper",
    )
    until(lambda: len(swarm.tasks("web", ADDRESS["docker-app-1"])) == len(WORKERS), 60, "a task on every worker")
    return swarm


def contents(swarm: Project, address: str) -> dict[str, list[str]]:
    """Return the ids of the swarm's objects, by kind."""
    return {kind: sorted(swarm.ssh(address, command).split()) for kind, command in KINDS.items()}


def assert_as_before(swarm: Project, before: dict[str, Any], address: str, *, elections: bool = True) -> None:
    """Assert that the swarm has the same id and objects and a task on every worker; without elections, the same tasks.

    A worker that still tries dead managers may register late with the new leader. It then briefly counts as down, and
    its tasks are replaced.
    """
    assert swarm.engine(address)["Cluster"]["ID"] == before["cluster"]
    assert contents(swarm, address) == before["contents"]
    nodes = swarm.nodes(address)
    assert [user_labels(nodes[name]["Spec"]) for name in WORKERS] == [{"storage": "ssd"}] * len(WORKERS)
    if elections:
        until(lambda: sorted(swarm.tasks("web", address).values()) == sorted(WORKERS), 90, "a task on every worker")
    else:
        assert swarm.tasks("web", address) == before["tasks"]


def snapshot(swarm: Project, address: str = ADDRESS["docker-app-1"]) -> dict[str, Any]:
    """Return the cluster id, objects and tasks, for `assert_as_before`."""
    return {
        "cluster": swarm.outputs()["clusterId"],
        "contents": contents(swarm, address),
        "tasks": swarm.tasks("web", address),
    }


def cli(swarm: Project, *words: str, check: bool = True) -> tuple[str, int]:
    """Run proxmox-swarm in the project folder, and return its combined output and exit status."""
    done = swarm.exec("proxmox-swarm", *words, check=check)
    return done.stdout + done.stderr, done.returncode


def refused(swarm: Project, *words: str) -> str:
    """Run a proxmox-swarm command that must fail, and return its error line."""
    output, code = cli(swarm, *words, check=False)
    assert code != 0, output
    return next(line for line in output.splitlines() if line.startswith("error:"))


def kill_at(swarm: Project, line: str, *words: str) -> None:
    """Run a proxmox-swarm command, and kill it when it prints a line that starts with ``line``."""
    process = swarm.open("proxmox-swarm", *words)
    assert process.stdout is not None
    for output in process.stdout:
        if output.startswith(line):
            break
    else:
        raise AssertionError(f"the output never contained {line}")
    process.kill()
    process.wait()


def leader(swarm: Project, address: str) -> str:
    return next(n for n, node in swarm.nodes(address).items() if (node.get("ManagerStatus") or {}).get("Leader"))


def all_reachable(swarm: Project, address: str) -> bool:
    managers = [m for _, _, _, m in swarm.summary(address) if m]
    return sorted(managers) == ["Leader", "Reachable", "Reachable"]


def assert_settled(swarm: Project, address: str) -> None:
    """Wait until the swarm is healthy. After a leader change, nodes are unknown until their next heartbeat."""
    until(lambda: {status for _, status, _, _ in swarm.summary(address)} == {"Ready"}, 60, "all nodes ready")
    assert_healthy(swarm, address=address)


@pytest.fixture(scope="module")
def file(populated: Project, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The path of the backup that the first test creates."""
    return tmp_path_factory.mktemp("backups") / "first.backup"


def test_a_backup_keeps_the_quorum_and_leaves_the_swarm_unchanged(populated: Project, file: Path) -> None:
    swarm = populated
    before = snapshot(swarm)
    leader_name = leader(swarm, ADDRESS["docker-app-1"])
    with QuorumWatch(swarm) as watch:
        start_time = time.time()
        output, _ = cli(swarm, "backup", "--to", str(file))
        until(lambda: all_reachable(swarm, ADDRESS[leader_name]), ELECTION, "all managers back")
        assert len(watch.fewest(start_time).reachable) >= 2, watch.summary(start_time)
        assert watch.leaderless(start_time) < 3, watch.summary(start_time)
    assert str(file) in output

    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    with tarfile.open(file) as archive:
        manifest = json.loads(archive.extractfile("manifest.json").read())  # type: ignore[union-attr]
    packed = read_backup(file, Lab(swarm.folder).paths.passphrase.read_text().strip()).swarm
    assert manifest["node"] == MANAGERS[0]
    nodes = swarm.nodes()
    assert manifest["cluster_id"] == before["cluster"]
    assert manifest["node_id"] == nodes[manifest["node"]]["ID"]
    assert manifest["sha256"] == hashlib.sha256(packed).hexdigest()
    assert manifest["contents"] == {**{kind: len(ids) for kind, ids in before["contents"].items()}, "nodes": len(NODES)}
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        assert {"./certificates/swarm-node.key", "./docker-state.json"} <= set(archive.getnames())

    assert_as_before(swarm, before, ADDRESS[leader_name], elections=False)
    assert {node["Spec"]["Availability"] for node in nodes.values()} == {"active"}
    assert "swarm." not in swarm.ssh(ADDRESS[manifest["node"]], "ls /var/lib/docker")
    timers = swarm.ssh(
        ADDRESS[manifest["node"]], "systemctl list-units --all --plain --no-legend 'proxmox-swarm-*.timer'"
    )
    assert [line.split()[0] for line in timers.splitlines()] == ["proxmox-swarm-prune.timer"]
    assert swarm.steps("--refresh") == {}


def test_a_leader_whose_engine_restarts_is_a_manager_again(populated: Project) -> None:
    swarm = populated
    before = snapshot(swarm)
    leader_name = leader(swarm, ADDRESS["docker-app-1"])
    other = next(name for name in MANAGERS if name != leader_name)
    with QuorumWatch(swarm) as watch:
        start_time = time.time()
        swarm.restart_engines(leader_name)
        until(lambda: all_reachable(swarm, ADDRESS[other]), 2 * ELECTION, "all managers back")
        assert len(watch.fewest(start_time).reachable) >= 2, watch.summary(start_time)
        assert watch.leaderless(start_time) < ELECTION, watch.summary(start_time)
    assert_as_before(swarm, before, ADDRESS[other])
    assert_settled(swarm, ADDRESS[other])


def test_the_majority_keeps_working_during_a_partition_and_the_minority_catches_up(populated: Project) -> None:
    """One manager and one worker are partitioned from the other nodes. The operator can reach both sides."""
    swarm = populated
    before = snapshot(swarm)
    minority, minority_manager = ("docker-app-1", "docker-infra-1"), ADDRESS["docker-app-1"]
    majority, majority_manager = [name for name in NODES if name not in minority], ADDRESS["docker-app-2"]
    drop_rules = [
        f"{chain} {flag} {ADDRESS[name]} -j DROP"
        for name in majority
        for chain, flag in (("INPUT", "-s"), ("OUTPUT", "-d"))
    ]
    with swarm.rules({ADDRESS[name]: drop_rules for name in minority}):
        until(lambda: swarm.engine(minority_manager)["Error"], 90, "the smaller side has no leader")
        until(lambda: leader(swarm, majority_manager) in majority, ELECTION, "the larger side has a leader")
        swarm.ssh(majority_manager, "echo decided | docker config create meanwhile -")
        assert "has a leader" in refused(swarm, "recover", "--yes")
        assert "meanwhile" not in swarm.ssh(minority_manager, "docker config ls 2>&1 || true")
    until(lambda: all_reachable(swarm, majority_manager), 2 * ELECTION, "one swarm again")
    until(
        lambda: "meanwhile" in swarm.ssh(minority_manager, "docker config ls 2>&1 || true"),
        ELECTION,
        "the committed change is visible",
    )
    swarm.ssh(majority_manager, "docker config rm meanwhile")
    assert_settled(swarm, minority_manager)
    assert swarm.engine(minority_manager)["Cluster"]["ID"] == before["cluster"]
    until(lambda: len(swarm.tasks("web", minority_manager)) == len(WORKERS), 60, "a task on every worker")


def test_recover_is_refused_for_disconnected_managers_and_the_quorum_returns_automatically(populated: Project) -> None:
    """Two of three managers are unreachable but still running. Forcing a new quorum would split the swarm."""
    swarm = populated
    before = snapshot(swarm)
    assert "has a leader" in refused(swarm, "recover", "--yes")
    lost = ("docker-app-2", "docker-app-3")
    for name in lost:
        swarm.faults.cut(VM_ID[name])
    try:
        output = refused(swarm, "recover", "--yes")
        assert all(name in output for name in lost), output
        assert "running" in output and re.search("--(others-are-gone|confirm-others-offline)", output), output
        assert (
            swarm.engine(ADDRESS["docker-app-1"])["Cluster"] is None or swarm.engine(ADDRESS["docker-app-1"])["Error"]
        )
    finally:
        for name in lost:
            swarm.faults.mend(VM_ID[name])
    until(lambda: all_reachable(swarm, ADDRESS["docker-app-1"]), 2 * ELECTION, "the quorum is restored")
    assert_as_before(swarm, before, ADDRESS["docker-app-1"])
    assert_settled(swarm, ADDRESS["docker-app-1"])


def test_recover_restores_the_quorum_after_two_of_three_managers_are_lost(populated: Project, tmp_path: Path) -> None:
    """One VM is destroyed. Another is off and later starts with its old state.

    The first confirmation is wrong. The second `recover` is confirmed and then killed.
    """
    swarm = populated
    before = snapshot(swarm)
    gone, off, survivor = "docker-app-1", "docker-app-2", "docker-app-3"
    swarm.destroy_machine(VM_ID[gone])
    assert "has a leader" in refused(swarm, "recover", "--yes"), "two of three are a majority"
    swarm.faults.crash(VM_ID[off])
    until(lambda: swarm.engine(ADDRESS[survivor])["Error"], 60, "the loss is noticed")

    backup = tmp_path / "survivor.backup"
    prefix = before["cluster"][:4]
    with Terminal(swarm, "proxmox-swarm", "recover", "--to", str(backup)) as terminal:
        terminal.expect(rf"survivor  {survivor} ")
        terminal.expect(rf"Type {prefix}, ")
        terminal.type("yes")
        assert terminal.wait_for_exit() == 1, terminal.output
        assert "not confirmed: nothing was changed" in terminal.output, terminal.output
    assert not backup.exists()
    with Terminal(swarm, "proxmox-swarm", "recover", "--to", str(backup)) as terminal:
        terminal.expect(rf"Type {prefix}, ")
        terminal.type(prefix)
        terminal.expect(r"\nforced ", 300)  # leaving the block kills the command
    output, code = cli(swarm, "recover", "--yes", "--to", str(backup), check=False)
    # The restart continues on the node, so the second run finds it either in progress or finished.
    assert "next: proxmox-swarm up" in output if code == 0 else "nothing to recover" in output, output

    assert_as_before(swarm, before, ADDRESS[survivor])
    info = swarm.engine(ADDRESS[survivor])
    assert (info["Nodes"], info["Managers"]) == (len(NODES), 1)
    assert {status for name, status, _, _ in swarm.summary(ADDRESS[survivor]) if name in WORKERS} == {"Ready"}
    until(
        lambda: not swarm.ssh(ADDRESS[survivor], "ls /var/lib/docker/swarm | grep -e recovery -e detached || true"),
        30,
        "done",
    )
    assert stat.S_IMODE(backup.stat().st_mode) == 0o600

    swarm.make("up")
    assert_healthy(swarm, address=ADDRESS[survivor])
    assert swarm.engine(ADDRESS[survivor])["Nodes"] == len(NODES)
    assert_as_before(swarm, before, ADDRESS[survivor])
    assert swarm.verdicts() == {}
    assert swarm.steps() == {}


def test_a_backup_is_restored_after_all_managers_are_lost(populated: Project, file: Path) -> None:
    swarm = populated
    node = json.loads(tarfile.open(file).extractfile("manifest.json").read())["node"]  # type: ignore[union-attr] # noqa: SIM115
    other = next(name for name in MANAGERS if name != node)
    address = ADDRESS[node]
    before = snapshot(swarm)
    assert "has a leader" in refused(swarm, "restore", str(file), "--node", node, "--yes")
    assert f"taken on {node}" in refused(swarm, "restore", str(file), "--node", other, "--yes")
    for name in MANAGERS:
        swarm.destroy_machine(VM_ID[name])
    output = refused(swarm, "restore", str(file), "--node", node, "--yes")
    command = f"PROXMOX_SWARM_FIRST={node} pulumi up --refresh -s lab"
    assert command in output, output
    up = swarm.exec("env", *command.split(), "--yes", "--skip-preview", "--non-interactive", check=False)
    assert up.returncode != 0 and "looking for a manager" in up.stdout + up.stderr, up.stdout + up.stderr

    kill_at(swarm, "backup", "restore", str(file), "--node", node, "--yes")
    output, _ = cli(swarm, "restore", str(file), "--node", node, "--yes")
    assert "next: proxmox-swarm up" in output, output
    assert_as_before(swarm, before, address)

    swarm.make("up")
    assert_healthy(swarm, address=address)
    assert swarm.engine(address)["Nodes"] == len(NODES)
    assert_as_before(swarm, before, address)
    assert swarm.verdicts() == {}


def test_an_autolocked_swarm_is_recovered_with_the_unlock_key_from_the_stack(populated: Project) -> None:
    """An engine cannot unlock and force in one step. A plain force disables autolock and rotates the root CA again."""
    swarm = populated
    address = ADDRESS["docker-app-1"]
    swarm.ssh(address, "docker swarm ca --rotate --quiet")
    swarm.declare(cluster={"autolock": True})
    swarm.make("up")
    before = snapshot(swarm)
    key, ca = swarm.ssh(address, "docker swarm unlock-key -q"), root_ca(swarm, address)
    assert key.startswith("SWMKEY-1-") and ca["ForceRotate"]
    lost = ("docker-app-2", "docker-app-3")
    for name in lost:
        swarm.faults.crash(VM_ID[name])
    until(lambda: swarm.engine(address)["Error"], 60, "the loss is noticed")

    output, _ = cli(swarm, "recover", "--yes")
    assert key.strip() not in output
    assert_as_before(swarm, before, address)
    assert swarm.ssh(address, "docker swarm unlock-key -q") == key
    assert "ENCRYPTED" in swarm.ssh(address, "head -1 /var/lib/docker/swarm/certificates/swarm-node.key")
    assert root_ca(swarm, address) == ca

    swarm.make("up")
    assert_healthy(swarm, address=address)
    assert swarm.engine(address)["Nodes"] == len(NODES)
    assert root_ca(swarm, address) == ca
    assert swarm.verdicts() == {}


def root_ca(swarm: Project, address: str) -> dict[str, Any]:
    """The root CA, how often its rotation was forced, and whether it is being rotated."""
    cluster = swarm.engine(address)["Cluster"]
    return {
        "TrustRoot": cluster["TLSInfo"]["TrustRoot"],
        "ForceRotate": cluster["Spec"]["CAConfig"].get("ForceRotate", 0),
        "rotating": cluster["RootRotationInProgress"],
    }


def test_a_manual_live_restore_setting_keeps_dockerd_down_until_up_removes_it(populated: Project) -> None:
    swarm, address = populated, ADDRESS["docker-infra-1"]
    swarm.ssh(
        address,
        "sed -i '1s/{/{\"live-restore\": true,/' /etc/docker/daemon.json"
        " && systemctl reset-failed docker && systemctl restart docker || true",
    )
    output = swarm.ssh(address, "journalctl -u docker -n 40 --no-pager")
    assert "incompatible with swarm mode" in output, output
    swarm.refresh()
    assert swarm.verdicts() == {"docker-infra-1": "unreachable"}
    found = json.loads(swarm.run("proxmox-swarm", "status", "--json", check=False).stdout)
    assert found["problems"][0]["text"].partition("its dockerd ")[2], found["problems"]
    step, _, hint = found["next"].partition("    ")
    assert "incompatible with swarm mode" in swarm.run("bash", "-c", step).stdout
    assert "proxmox-swarm up" in hint
    swarm.make("up")
    assert_healthy(swarm)
    assert swarm.verdicts() == {}


def test_a_node_whose_certificate_expired_while_it_was_offline_joins_again(populated: Project) -> None:
    """Certificates are valid for 90 days, so the test issues an expired one from its own root CA."""
    swarm, name = populated, "docker-infra-2"
    manager, address = ADDRESS["docker-app-1"], ADDRESS[name]
    node_id = swarm.nodes()[name]["ID"]
    root = Authority()
    key = root.key_pem().encode().hex()  # a concurrent test searches all command lines for keys
    write = f"import pathlib; pathlib.Path('ca.key').write_bytes(bytes.fromhex('{key}'))"
    swarm.ssh(manager, f"umask 077; cd /run; printf %s '{root.pem()}' > ca.pem; python3 -c \"{write}\"")
    swarm.ssh(manager, "cd /run; docker swarm ca --rotate --quiet --ca-cert ca.pem --ca-key ca.key; rm ca.pem ca.key")
    folder = "/var/lib/docker/swarm/certificates"
    swarm.ssh(address, "systemctl stop docker.socket docker")
    cluster_id = swarm.outputs()["clusterId"]
    expired = root.expired(cluster_id, node_id, swarm.ssh(address, f"cat {folder}/swarm-node.key"))
    swarm.ssh(address, f"printf %s '{expired}' > {folder}/swarm-node.crt; systemctl start docker")
    assert "not valid after" in swarm.engine(address)["Error"], swarm.engine(address)

    swarm.refresh()
    found = swarm.members()[name]
    assert found["verdict"] == "error" and "not valid after" in found["detail"], found
    swarm.make("up")
    assert_healthy(swarm)
    assert swarm.nodes()[name]["ID"] != node_id
    assert swarm.engine(manager)["Nodes"] == len(NODES)
    assert swarm.verdicts() == {}
