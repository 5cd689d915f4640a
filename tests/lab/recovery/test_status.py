"""Commands for incidents: `status`, the next steps that it suggests, `rebalance` and `connect`."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from typing import Any

import pytest

from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.nodes.connect import ssh_command
from tests.lab import support
from tests.lab.project import ADDRESS, MANAGERS, ROOT, VM_ID, Project
from tests.lab.support import ALL_NODES, assert_healthy

FIRST_MANAGER = ADDRESS["docker-app-1"]
STORAGE = ("docker-infra-1", "docker-infra-2", "docker-infra-3")
CREATE = "docker service create --detach --quiet --no-resolve-image --stop-signal KILL --update-monitor 1s"
#: A node counts as down 13.5 to 16.5 s after its last heartbeat, and twice that after an election.
DOWN_TIMEOUT = 90


def status_text(swarm: Project) -> tuple[int, list[str]]:
    """Run `status`, and return its exit status and output lines."""
    done = swarm.run("proxmox-swarm", "status", check=False)
    assert done.stderr == ""
    return done.returncode, done.stdout.splitlines()


def status_json(swarm: Project) -> dict[str, Any]:
    done = swarm.run("proxmox-swarm", "status", "--json", check=False)
    found: dict[str, Any] = json.loads(done.stdout)
    assert found["exit"] == done.returncode
    return found


def await_status(
    swarm: Project, condition: Callable[[dict[str, Any]], object], seconds: float = DOWN_TIMEOUT
) -> dict[str, Any]:
    """Poll `status`, and return the first report that meets the condition."""
    limit = time.monotonic() + seconds
    while not condition(found := status_json(swarm)):
        assert time.monotonic() < limit, json.dumps(found, indent=1)
        time.sleep(4)  # `status` costs two CPU seconds, and node states change only with heartbeats
    return found


def is_healthy(found: dict[str, Any]) -> bool:
    return bool(found["verdict"] == "whole")


def await_healthy(swarm: Project, seconds: float = DOWN_TIMEOUT) -> dict[str, Any]:
    """Return the first healthy status report. Poll an engine until then, which is much cheaper."""
    command = "docker node ls --format '{{.Status}} {{.ManagerStatus}}' && docker service ls --format '{{.Replicas}}'"
    healthy_line = re.compile(r"Ready (Leader|Reachable)?|(\d+)/\2( \(max .*)?|.*\(1/1 completed\)")

    def settled() -> bool:
        lines = swarm.ssh(FIRST_MANAGER, command, check=False).splitlines()
        return bool(lines) and all(map(healthy_line.fullmatch, lines))

    support.until(settled, seconds, "all nodes and all tasks")
    return await_status(swarm, is_healthy, seconds)


def await_listed(swarm: Project, name: str, word: str) -> None:
    """Wait until `docker node ls` on another manager shows ``word`` for a node."""
    other = ADDRESS[next(manager for manager in MANAGERS if manager != name)]
    command = f"docker node ls --filter name={name}"
    support.until(lambda: word in swarm.ssh(other, command, check=False).split(), DOWN_TIMEOUT, f"{name}: {word}")


def problems(found: dict[str, Any]) -> set[tuple[str, str]]:
    return {(problem["kind"], problem["subject"]) for problem in found["problems"]}


def task_nodes(swarm: Project, service: str) -> dict[str, str]:
    """Return the node of each task that should run, by id. Old tasks on a down node show "running" for a day."""
    listed = swarm.ssh(
        FIRST_MANAGER,
        f"docker service ps --no-trunc --filter desired-state=running --format '{{{{.ID}}}} {{{{.Node}}}}' {service}",
    )
    return dict(line.split() for line in listed.splitlines())


def leader(swarm: Project) -> str:
    return next(row[0] for row in swarm.summary() if row[3] == "Leader")


def follower(swarm: Project) -> str:
    """Return a manager that is neither the leader, so its loss causes no election, nor the one that the tests query."""
    leader_name = leader(swarm)
    return next(name for name in reversed(MANAGERS[1:]) if name != leader_name)


def follow(swarm: Project, step: str) -> None:
    """Run the command suggested in `next`, as if pasted into a shell."""
    swarm.run("bash", "-c", step.split("    ")[0])


@pytest.fixture(scope="module")
def services(swarm: Project) -> Project:
    """A service on the storage nodes, one on the managers, a global one, and a job that has ended."""
    swarm.add_image()
    swarm.ssh(
        FIRST_MANAGER,
        f"{CREATE} --name web --replicas 6 --constraint node.labels.storage==ssd sleeper && "
        f"{CREATE} --name even --replicas 3 --replicas-max-per-node 1 --constraint node.role==manager sleeper && "
        f"{CREATE} --name agent --mode global sleeper && "
        "docker service create --detach --quiet --no-resolve-image --mode replicated-job --name once "
        "sleeper /usr/bin/sleep 0.1",
    )
    await_healthy(swarm)
    return swarm


def test_status_reports_a_healthy_swarm(services: Project) -> None:
    code, lines = status_text(services)
    assert code == 0
    assert re.match(
        r"(WHOLE|HEALTHY)  swarm \w{4}: managers 3 of 3, .*; nodes 7 of 7 .*; services 4 of 4 \w+$", lines[0]
    ), lines
    rows = {line.split()[0]: line.split() for line in lines if line.split()[:1] and line.split()[0] in ALL_NODES}
    assert list(rows) == ALL_NODES
    assert sum("leader" in row for row in rows.values()) == 1
    assert all(row[4] == "ready" and "d" in row and "GiB" in row for row in rows.values()), rows
    assert lines[-1] == "next: no action needed"
    found = status_json(services)
    assert found["clusterId"] == services.outputs()["clusterId"]
    assert found["quorum"]["leader"] == leader(services)
    engines = services.nodes()
    assert {n["name"]: n["id"] for n in found["nodes"]} == {name: engine["ID"] for name, engine in engines.items()}
    assert {(n["verdict"], n["engine"], n["state"]) for n in found["nodes"]} == {("ok", "active", "ready")}
    for node in found["nodes"]:
        # Almost all of the 90 days remain. The times in a certificate are rounded to minutes.
        assert 89 < node["certificate"]["secondsLeft"] / 86400 < 90.01, node
        mounted = {disk["path"] for disk in node["disks"] if disk["mounted"]}
        assert mounted == {"/", "/var/lib/docker", *(["/var/lib/data"] if node["name"] in STORAGE else [])}
    reported = {s["name"]: (s["mode"], s["running"], s["wanted"], s["completed"]) for s in found["services"]}
    assert reported == {
        "web": ("replicated", 6, 6, None),
        "even": ("replicated", 3, 3, None),
        "agent": ("global", 7, 7, None),
        "once": ("replicated-job", 0, 1, 1),
    }


def test_all_json_keys_are_documented(services: Project) -> None:
    page = (ROOT / "docs" / "reference.md").read_text()
    found = status_json(services)

    def keys(value: Any) -> set[str]:
        if isinstance(value, dict):
            return set(value) | {key for name, inner in value.items() if name != "labels" for key in keys(inner)}
        return {key for inner in value for key in keys(inner)} if isinstance(value, list) else set()

    assert {key for key in keys(found) if f"`{key}`" not in page} == set()


def test_status_network_reports_the_mtu_between_nodes(services: Project) -> None:
    output = services.run("proxmox-swarm", "status", "--network").stdout.splitlines()
    rows = {line.split()[0]: line for line in output if line.split()[:1] and line.split()[0] in ALL_NODES}
    assert list(rows) == ALL_NODES and all("1500 bytes" in row for row in rows.values()), output
    assert output[-1] == "the network is suitable for a swarm"

    large = "INPUT -p icmp -m length --length 1451:65535 -j DROP"  # simulates a tunnel with a smaller MTU
    services.ssh(ADDRESS["docker-infra-1"], f"iptables -I {large}")
    done = services.run("proxmox-swarm", "status", "--network", "--json", check=False)
    services.ssh(ADDRESS["docker-infra-1"], f"iptables -D {large}")
    found = json.loads(done.stdout)
    assert done.returncode == 1
    small = {(path["source"], path["target"]) for path in found["ways"] if path["size"] == 1450}
    others = [name for name in ALL_NODES if name != "docker-infra-1"]
    assert small == {pair for name in others for pair in ((name, "docker-infra-1"), ("docker-infra-1", name))}


def test_a_stopped_worker_is_reported_and_rebalance_spreads_tasks_after_it_returns(services: Project) -> None:
    services.faults.crash(VM_ID["docker-infra-2"])
    await_listed(services, "docker-infra-2", "Down")
    off = {("machine", "docker-infra-2")}
    found = await_status(
        services, lambda found: problems(found) == off and "it as down" in found["problems"][0]["text"]
    )
    assert found["verdict"] == "degraded"
    assert found["quorum"]["margin"] == 1
    assert "stopped" in found["problems"][0]["text"]
    assert found["next"].startswith("proxmox-swarm start docker-infra-2    ")
    assert set(task_nodes(services, "web").values()) == {"docker-infra-1", "docker-infra-3"}
    follow(services, found["next"])
    found = await_healthy(services)
    assert found["uneven"] == ["web"]
    assert found["next"].startswith("proxmox-swarm rebalance ")
    before = {name: task_nodes(services, name) for name in ("web", "even", "agent")}

    output = services.run("proxmox-swarm", "rebalance", "--dry-run").stdout
    assert "web: uneven (docker-infra-1 3, docker-infra-2 0, docker-infra-3 3); would restart all 6 tasks" in output
    assert {name: task_nodes(services, name) for name in before} == before

    output = services.run("proxmox-swarm", "rebalance").stdout
    assert "restarting all 6 tasks, 1 at a time, stop-first" in output
    assert "of 6 tasks moved" in output and "docker-infra-2 0 → 2" in output, output
    assert "even: skipped, even" in output and "agent: skipped, global" in output, output
    web = task_nodes(services, "web")
    assert sorted(web.values()) == sorted([*STORAGE, *STORAGE])
    assert not set(web) & set(before["web"]), "a forced update restarts every task"
    assert {name: task_nodes(services, name) for name in ("even", "agent")} == {
        name: before[name] for name in ("even", "agent")
    }
    assert services.run("proxmox-swarm", "rebalance").stdout.splitlines()[-1] == "nothing to rebalance"
    assert task_nodes(services, "web") == web


def test_a_service_that_cannot_start_is_reported_with_the_reason(services: Project) -> None:
    services.ssh(FIRST_MANAGER, f"{CREATE} --name absent --replicas 2 nowhere:1")
    services.ssh(FIRST_MANAGER, f"{CREATE} --name nowhere --constraint node.labels.storage==tape sleeper")
    try:
        found = await_status(
            services, lambda found: all(problem["text"].endswith('"') for problem in found["problems"][:2])
        )
        assert problems(found) == {("service", "absent"), ("service", "nowhere")}
        texts = {problem["subject"]: problem["text"] for problem in found["problems"]}
        assert re.match(
            r'0 of 2 running: rejected on \S+ at .* UTC: (pulling nowhere:1 failed: "Get .*|"No such image: nowhere:1)"$',
            texts["absent"],
        )
        assert "scheduling constraints not satisfied on 7 nodes" in texts["nowhere"]
        follow(services, found["next"])
    finally:
        services.ssh(FIRST_MANAGER, "docker service rm absent nowhere")
    assert is_healthy(status_json(services))


def test_a_manual_drain_is_reported_but_is_not_a_problem(services: Project) -> None:
    services.run("proxmox-swarm", "drain", "swarmpit-mgmt", "--reason", "new fan")
    code, lines = status_text(services)
    assert code == 0, lines
    assert any(re.search("swarmpit-mgmt .*drain.*new fan", line) for line in lines)
    assert any("ready drain by hand: new fan" in line for line in lines)
    assert lines[-1].startswith("next: proxmox-swarm undrain swarmpit-mgmt ")
    follow(services, lines[-1].removeprefix("next: "))
    await_healthy(services)


def test_undeclared_and_drifted_members_are_reported(services: Project) -> None:
    try:
        services.declare(nodes={"swarmpit-mgmt": None, "docker-infra-1": {"labels": {"zone": "a"}}})
        found = status_json(services)
    finally:
        services.declare()
    assert problems(found) == {("undeclared", "swarmpit-mgmt"), ("drifted", "docker-infra-1")}
    assert [node["name"] for node in found["nodes"] if not node["declared"]] == ["swarmpit-mgmt"]


def test_the_suggested_command_starts_a_stopped_engine(services: Project) -> None:
    services.ssh(ADDRESS["docker-infra-3"], "systemctl stop docker.socket docker")
    found = status_json(services)
    assert ("engine", "docker-infra-3") in problems(found)
    assert found["next"] == "proxmox-swarm connect docker-infra-3 -- sudo systemctl restart docker"
    follow(services, found["next"])
    await_healthy(services)


def test_connect_verifies_a_node_with_only_the_pinned_host_key(services: Project) -> None:
    words = ("sh", "-c", 'hostname; echo "two  spaces"; exit 7')
    known = services.folder / "known_hosts"
    content = known.read_text()
    known.write_text("")
    try:
        done = services.run("proxmox-swarm", "connect", "docker-infra-1", "--", *words, check=False)
    finally:
        known.write_text(content)
    assert (done.returncode, done.stdout) == (7, "docker-infra-1\ntwo  spaces\n"), done.stderr
    keys = services.outputs()["sshHostKeys"]
    wrong_key_target = Target("docker-infra-1", ADDRESS["docker-infra-1"], "ansible", keys["docker-infra-2"])
    refused = services.exec(*ssh_command(wrong_key_target, ["hostname"], {}, terminal=False), check=False)
    assert refused.returncode == 255 and refused.stdout == ""
    assert "Host key verification failed" in refused.stderr
    unknown = services.run("proxmox-swarm", "connect", "docker-infra-9", check=False)
    assert unknown.returncode == 1
    assert re.search(f"docker-infra-9.*{', '.join(ALL_NODES)}", unknown.stderr)


def test_status_exits_with_3_for_an_unknown_stack_or_invalid_settings(services: Project) -> None:
    done = services.run("proxmox-swarm", "status", "--stack", "nosuch", "--json", check=False)
    assert done.returncode == 3
    assert json.loads(done.stdout)["verdict"] == "unknown"
    services.declare(nodes={"docker-app-1": {"ip": 31}})
    try:
        done = services.run("proxmox-swarm", "status", check=False)
    finally:
        services.declare()
    assert done.returncode == 3
    assert "docker-app-2" in done.stderr or "docker-app-1" in done.stderr, done.stderr


def test_the_suggested_command_starts_a_crashed_leader(services: Project) -> None:
    leader_name = leader(services)
    services.faults.crash(VM_ID[leader_name])
    await_listed(services, leader_name, "Unreachable")

    def has_new_leader(found: dict[str, Any]) -> bool:
        quorum = found["quorum"] or {"leader": ""}
        return (
            quorum["leader"] not in ("", leader_name)
            and quorum["reachable"] == 2
            and ("machine", leader_name) in problems(found)
        )

    found = await_status(services, has_new_leader)
    assert found["exit"] == 1, found["summary"]
    assert found["next"].startswith(f"proxmox-swarm start {leader_name}    ")
    follow(services, found["next"])
    await_healthy(services, 180)
    assert_healthy(services)


def test_losing_one_and_then_two_managers_is_reported_and_the_suggested_command_starts_them(services: Project) -> None:
    third = follower(services)
    second = next(name for name in MANAGERS[1:] if name != third)
    services.ssh(
        FIRST_MANAGER,
        f"{CREATE} --name moves --replicas 3 --restart-delay 1s --constraint node.role==manager sleeper",
    )
    await_healthy(services)
    assert sorted(task_nodes(services, "moves").values()) == MANAGERS
    services.faults.crash(VM_ID[third])
    await_listed(services, third, "Unreachable")
    await_status(services, lambda found: ("machine", third) in problems(found) and found["quorum"]["reachable"] == 2)
    code, lines = status_text(services)
    assert code == 1
    assert lines[0].startswith("DEGRADED  swarm ") and "managers 2 of 3, " in lines[0]

    def moved(found: dict[str, Any]) -> bool:
        running = {service["name"]: service["running"] for service in found["services"] or []}
        return running.get("moves") == 3 and third not in task_nodes(services, "moves").values()

    await_listed(services, third, "Down")
    await_status(services, moved)

    services.faults.crash(VM_ID[second])
    start_time = time.monotonic()
    code, lines = status_text(services)
    elapsed = time.monotonic() - start_time
    assert code == 2, lines
    # The leader keeps its role briefly before it steps down.
    assert re.match(
        r"NO QUORUM  swarm \w{4}: (managers 1 of 3|1 of 3 declared managers responding), 2 needed; ", lines[0]
    )
    assert elapsed < 90, f"{elapsed:.0f} s, of which the check may take 45"
    found = await_status(services, lambda found: found["quorum"] is None)
    assert found["services"] is None
    assert {n["name"]: n["verdict"] for n in found["nodes"]} == {
        name: "unreachable" if name in (second, third) else "leaderless" for name in ALL_NODES
    }
    assert problems(found) == {("quorum", ""), ("machine", second), ("machine", third)}
    assert found["next"].startswith(f"proxmox-swarm start {' '.join(MANAGERS[1:])}    "), found["next"]
    assert "proxmox-swarm recover" in found["next"]

    follow(services, found["next"])
    await_healthy(services, 180)
    assert_healthy(services)
    services.ssh(FIRST_MANAGER, "docker service rm moves")


def test_the_suggested_command_recreates_a_deleted_manager_vm(services: Project) -> None:
    gone = follower(services)
    former = services.nodes()[gone]["ID"]
    services.destroy_machine(VM_ID[gone])
    await_listed(services, gone, "Unreachable")
    found = await_status(
        services, lambda found: ("machine", gone) in problems(found) and found["quorum"]["reachable"] == 2
    )
    assert found["exit"] == 1 and "absent" in found["problems"][0]["text"], found["problems"]
    assert found["next"].startswith("proxmox-swarm up    ")
    follow(services, found["next"])
    assert_healthy(services)
    assert services.nodes()[gone]["ID"] != former
    services.add_image([ADDRESS[gone]])
    await_status(services, is_healthy)
