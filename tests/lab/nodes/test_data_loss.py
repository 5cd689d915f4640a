"""The plan names the data that is lost with a node, and `up` deletes a service's data only with permission."""

from __future__ import annotations

import json
import re
import shlex

import pytest

from tests.lab.project import ADDRESS, VM_ID
from tests.lab.support import until

pytestmark = pytest.mark.scenario

#: Only the worker has a data disk.
MANAGER, WORKER = NODES = ["docker-app-1", "docker-infra-2"]
IMAGE, RESTORE = "busybox:1.37.0", "backups#restore-data"
MOUNTS = ["data:/named", "/srv/db:/bind", "/anonymous", "/var/run/docker.sock:/docker.sock"]
CLUSTER = {"hooks": {"beforeJoin": "mkdir -p /srv/db"}}
FOLDERS = {"named", "bind", "anonymous"}


def stacks(folder, *constraints):
    deploy = {"endpoint_mode": "dnsrr", "placement": {"constraints": list(constraints)}}
    db = {"image": IMAGE, "command": "sleep infinity", "stop_signal": "KILL", "volumes": MOUNTS, "deploy": deploy}
    (folder / "app.json").write_text(json.dumps({"services": {"db": db}, "volumes": {"data": {}}}))
    return {"app": {"file": "app.json"}}


def declare(swarm, worker, manager=None, **sections):
    nodes = {MANAGER: manager or {}, WORKER: None if worker is None else {"data": 1, **worker}}
    swarm.declare(nodes=nodes, cluster=CLUSTER, stacks=stacks(swarm.project), **sections)


def in_db(swarm, script, node=WORKER):
    container = until(lambda: swarm.ssh(ADDRESS[node], "docker ps -qf name=app_db").strip(), 60, f"a task on {node}")
    return swarm.ssh(ADDRESS[node], f"docker exec {container} sh -c {shlex.quote(script)}")


def write(swarm):
    in_db(swarm, "touch /named/mark /bind/mark /anonymous/mark")


def marked(swarm, node=WORKER):
    return {path.split("/")[1] for path in in_db(swarm, "ls /*/mark; true", node).split()}


def data_entries(done):
    changes = [c for c in json.loads(done.stdout)["changes"] if c["impact"] == "data" and c["kind"] != "node"]
    entries = [(name, change["words"]) for change in changes for name in change["names"]]
    return {name: " | ".join(words for other, words in entries if other == name) for name, _ in entries}


def plan(swarm, *options, refused=False):
    done = swarm.run("proxmox-swarm", "plan", "--stack", "lab", "--format", "json", *options, check=False)
    print(done.stdout)
    assert done.returncode == refused, done.stdout + done.stderr
    return data_entries(done)


def identities(swarm):
    engines = [swarm.ssh(ADDRESS[name], "docker info --format '{{.ID}}'") for name in NODES]
    return engines, {r["urn"]: r.get("id") for r in swarm.state()["resources"] if not r["type"].startswith("pulumi:")}


@pytest.fixture(scope="module")
def swarm(clusters):
    project = clusters.project(NODES)
    declare(project, {})
    project.make("up")
    write(project)
    manual = f"--constraint node.role==worker --mount type=bind,src=/opt,dst=/files --stop-signal KILL {IMAGE}"
    project.ssh(ADDRESS[MANAGER], f"docker service create -q --no-resolve-image --name manual {manual} sleep infinity")
    return project


def test_a_rebuild_is_refused_before_any_node_changes(swarm):
    declare(swarm, {"generation": 2}, {"generation": 2})
    entries = plan(swarm, refused=True)
    assert entries.keys() == {"/srv/db", "/opt", "app_db:/anonymous"}
    assert all(word in entries["/srv/db"] for word in ("app_db", "/bind", WORKER))
    assert f"--allow-data-loss {WORKER}" in swarm.run("proxmox-swarm", "up", "-s", "lab", "-y", check=False).stdout
    before = identities(swarm)
    assert f"--allow-data-loss {WORKER}" in swarm.refused()
    declare(swarm, {}, proxmox={"image": {"sha512": "ab" * 64}})
    assert f"--allow-data-loss {WORKER}" in swarm.refused()
    assert identities(swarm) == before
    assert marked(swarm) == FOLDERS


def test_pulumi_up_replace_is_refused_if_it_would_lose_data(swarm):
    declare(swarm, {})
    assert f"--allow-data-loss {WORKER}" in swarm.refused("--replace", f"**VmLegacy::{WORKER}")
    assert marked(swarm) == FOLDERS


def test_the_volume_loss_guard_protects_the_volumes_on_a_deleted_data_disk(swarm):
    declare(swarm, {"data": 0}, guards={"volumeLoss": False})
    assert "app_data" in swarm.refused()


def test_a_power_cycle_names_the_anonymous_volume(swarm):
    declare(swarm, {"memory": 0.75})
    assert plan(swarm).keys() == {"app_db:/anonymous"}


def test_an_allowed_rebuild_deletes_the_data_listed_in_the_plan(swarm):
    declare(swarm, {"generation": 2})
    assert plan(swarm, "--allow-data-loss", WORKER).keys() == {"/srv/db", "/opt", "app_db:/anonymous"}
    assert "/srv/db" in swarm.run("proxmox-swarm", "up", "-s", "lab", "--allow-data-loss", WORKER).stdout
    assert marked(swarm) == {"named"}


def test_a_dead_vm_is_rebuilt_with_the_variable_from_the_error(swarm):
    swarm.power_off(VM_ID[WORKER])
    until(lambda: swarm.nodes()[WORKER]["Status"]["State"] == "down", 120, "the worker is down")
    declare(swarm, {"generation": 3}, guards={"volumeLoss": False})
    error = swarm.refused()
    assert "/srv/db" in error and "/opt" in error and "app_data" not in error
    variable = re.search(r"`(PROXMOX_SWARM_\w+=.*?)`", error)[1]
    swarm.exec("sh", "-c", f"{variable} pulumi up --yes --skip-preview --stack lab", timeout=900)
    assert marked(swarm) == {"named"}


def test_a_deleted_vm_needs_no_permission(swarm):
    swarm.destroy_machine(VM_ID[WORKER])
    entries = plan(swarm)
    assert RESTORE in entries["/srv/db"] and RESTORE in entries["/opt"] and "app_data" not in entries
    assert RESTORE in swarm.make("up").stdout
    assert marked(swarm) == {"named"}


def test_a_node_of_a_forgotten_host_starts_empty(swarm):
    swarm.faults.add("host-down", host="pve02")
    until(lambda: swarm.nodes()[WORKER]["Status"]["State"] == "down", 120, "the worker is down")
    swarm.run("proxmox-swarm", "forget-host", "pve02", "--stack", "lab", "--yes")
    swarm.faults.add("host-lost", host="pve02")
    declare(swarm, {"generation": 3, "host": "pve03"})
    entries = plan(swarm)
    assert all(RESTORE in entries[name] for name in ("app_data", "/srv/db", "/opt"))
    swarm.make("up")
    assert marked(swarm) == set()


def test_a_home_is_removed_after_the_moves_from_the_error(swarm):
    write(swarm)
    declare(swarm, None)
    assert "/opt" in swarm.refused()
    swarm.ssh(ADDRESS[MANAGER], "docker service rm manual")
    moves = re.findall(r"`(proxmox-swarm volumes move .*?)`", swarm.refused())
    declare(swarm, {"generation": 3, "host": "pve03"})
    for move in moves:
        swarm.run(*shlex.split(move.replace("NODE", MANAGER)))
    declare(swarm, None)
    swarm.up()
    assert swarm.nodes().keys() == {MANAGER} and marked(swarm, MANAGER) == {"named", "bind"}


def test_a_reinstalled_host_starts_empty(fleet):
    def declare_hosts():
        nodes = {"anton": fleet.entry("anton", role="manager"), "ida": fleet.entry("ida")}
        fleet.declare(nodes=nodes, cluster=CLUSTER, stacks=stacks(fleet.project, "node.role == worker"))

    fleet.add({"anton": "192.168.4.101", "ida": "192.168.4.102"})
    fleet.declare()
    declare_hosts()
    fleet.command("up", "--yes")
    fleet.hosts.remove("ida")
    fleet.add({"ida": "192.168.4.102"})
    declare_hosts()
    entries = data_entries(fleet.command("plan", "--format", "json"))
    assert all(word in entries[name] for name in ("app_data", "/srv/db") for word in ("ida", "app_db", RESTORE))
    assert RESTORE in fleet.command("up", "--yes").stdout
