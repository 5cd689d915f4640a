"""The first `make up` and common next steps, verified directly against the engines."""

from __future__ import annotations

import itertools
import json
import re
import time
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab import Lab
from proxmox_swarm.settings import Settings, load, read_stack_file
from tests.lab.probe import DISKS, Probe
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES, ROOT, LabShell, applied_steps, assert_healthy, stack_file, user_labels
from tests.lab.watch import QuorumWatch

#: The Proxmox VE task types that act on a VM, and the stack file's limit of concurrent tasks per host.
VM_TASKS = {"qmcreate", "resize", "qmstart", "imgcopy", "qmmove"}
PARALLEL = 2
GIB = 1 << 30


@pytest.fixture(scope="module")
def first_up_output(site: LabShell) -> str:
    """The output of the first `make up`, with slow Proxmox VE tasks and one lock timeout."""
    site.run("lab", "up")
    faults = Lab(site.folder).faults
    faults.add("lock-timeout", task="qmcreate", host="pve02", count=1)
    faults.add("slow", seconds=0.5, count=99)  # long enough for concurrent tasks to overlap
    output = site.make("up").stdout
    faults.clear()
    return output


@pytest.fixture(scope="module")
def cluster(site: LabShell, first_up_output: str) -> LabShell:
    """A running cluster of seven nodes."""
    return site


def up(cluster: LabShell, *words: str) -> dict[str, str]:
    """Run plain `pulumi up`, and return its steps."""
    return applied_steps(cluster.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", *words).stdout)


def test_up_ends_with_a_table_of_seven_nodes(site: LabShell, first_up_output: str) -> None:
    for phase in ("lab ", "machines ", "managers ", "workers "):
        assert any(line.startswith(phase) for line in first_up_output.splitlines()), first_up_output
    rows = [line.split() for line in first_up_output.splitlines() if line.split()[:1] and line.split()[0] in ALL_NODES]
    assert [row[0] for row in rows] == ALL_NODES, first_up_output
    assert all("ready" in row for row in rows)
    assert sum("leader" in row for row in rows) == 1
    assert sum("reachable" in row for row in rows) == 2
    assert_healthy(site)


def test_the_doctor_finds_nothing_wrong(cluster: LabShell) -> None:
    output = cluster.run("proxmox-swarm", "doctor").stdout
    assert "WRONG" not in output and {
        "privileges on /vms",
        "SSH to pve03",
        "image on pve01",
        "ports of docker-app-1",
    } <= {line[7:] for line in output.splitlines()}, output


def test_doctor_reports_faults_on_nodes(cluster: LabShell, tmp_path: Path) -> None:
    worker, other = "192.168.4.50", "192.168.4.40"
    rules = [
        f"INPUT -s {other} -p udp --dport 4789 -j DROP",
        f"INPUT -s {other} -p esp -j DROP",
        f"OUTPUT -d {other} -p tcp --dport 7946 -j DROP",
        "OUTPUT -d 192.168.4.6 -p udp --dport 53 -j DROP",
    ]
    swarm = Project(cluster.folder, tmp_path / "project")
    swarm.declare(
        overlays={"secret": {"encrypted": True}},
        proxmox={"image": {"url": "https://gone.example/a.raw", "sha512": "0" * 128}},
    )
    with swarm.rules({worker: rules}):
        swarm.ssh(worker, "systemctl stop qemu-guest-agent")
        done = swarm.run("proxmox-swarm", "doctor", check=False)
        swarm.ssh(worker, "systemctl start qemu-guest-agent")
    wrong = dict(line[7:].split(": ", 1) for line in done.stdout.splitlines() if line.startswith("WRONG"))
    assert done.returncode == 1 and "not running" in wrong.pop("guest agent of swarmpit-mgmt"), done.stdout
    assert all("gone.example" in wrong.pop(f"image on pve0{number}") for number in "123")
    direction = "docker-infra-1 → swarmpit-mgmt"
    assert wrong == {
        "DNS of swarmpit-mgmt": "no answer from 192.168.4.6",
        "ports of swarmpit-mgmt": f"closed: 4789/udp {direction}, IP protocol 50 {direction}",
        "ports of docker-infra-1": "closed: 7946/tcp swarmpit-mgmt → docker-infra-1",
    }


def test_tasks_per_host_stay_within_the_limit_and_a_lock_timeout_is_retried(cluster: LabShell) -> None:
    lab = Lab(cluster.folder)
    record = list(lab.record())
    assert any(entry.get("exitstatus", "").startswith("can't lock file") for entry in record)
    running: dict[str, set[str]] = defaultdict(set)
    peak: dict[str, int] = defaultdict(int)
    for entry in record:
        if entry.get("type") not in VM_TASKS:
            continue
        if entry["event"] == "task-start":
            running[entry["node"]].add(entry["upid"])
            peak[entry["node"]] = max(peak[entry["node"]], len(running[entry["node"]]))
        else:
            running[entry["node"]].discard(entry["upid"])
    assert set(peak) == {"pve01", "pve02", "pve03"}
    assert max(peak.values()) == PARALLEL, dict(peak)
    assert lab.stats()["schema_violations"] == 0


def test_the_engines_agree_with_the_outputs(cluster: LabShell) -> None:
    outputs = cluster.outputs()
    assert json.loads(cluster.pulumi("stack", "output", "--json", "--stack", "lab").stdout) == outputs
    engines = cluster.nodes()
    assert {node["name"] for node in outputs["nodes"]} == set(engines)
    for node in outputs["nodes"]:
        engine = engines[node["name"]]
        assert node["id"] == engine["ID"]
        assert node["role"] == engine["Spec"]["Role"]
        assert node["availability"] == engine["Spec"]["Availability"] == "active"
        assert node["labels"] == user_labels(engine["Spec"])
        assert node["address"] == engine["Status"]["Addr"]
        assert node["verdict"] == "ok"
    info = json.loads(cluster.ssh("192.168.4.31", "docker info --format '{{json .Swarm}}'"))
    assert info["Cluster"]["ID"] == outputs["clusterId"]
    assert info["Cluster"]["DefaultAddrPool"] == ["10.201.0.0/16"]
    assert user_labels(engines["swarmpit-mgmt"]["Spec"]) == {"portainer.data": "true"}


@pytest.fixture(scope="module")
def declared(cluster: LabShell, monkeypatch_module: pytest.MonkeyPatch) -> Settings:
    """The settings of the lab's stack."""
    monkeypatch_module.setenv("PROXMOX_SWARM_LAB", str(cluster.folder))
    return load(read_stack_file(ROOT / "Pulumi.lab.yaml", "swarm"), project="swarm", stack="lab", base=ROOT)


@pytest.fixture(scope="module")
def monkeypatch_module() -> Any:
    with pytest.MonkeyPatch.context() as patch:
        yield patch


def api_get(site: LabShell, path: str) -> Any:
    """Return the data of a GET request to the Proxmox VE API."""
    response = site.exec(
        "sh",
        "-c",
        'curl -fsS --cacert "$SSL_CERT_FILE" -H "Authorization: PVEAPIToken=$PROXMOX_VE_API_TOKEN" '
        f"https://192.168.2.11:8006/api2/json/{path}",
    )
    return json.loads(response.stdout)["data"]


def options(text: str) -> dict[str, str]:
    """Parse ``tank:vm-4100-disk-0,size=50G`` into a dict. A value without a key is stored under ""."""
    parts = [part.partition("=") for part in text.split(",")]
    return {key if equals else "": value if equals else key for key, equals, value in parts}


def test_each_vm_matches_its_node_settings(cluster: LabShell, declared: Settings) -> None:
    assert len(declared.nodes) == 7
    for node in declared.nodes.values():
        vm = api_get(cluster, f"nodes/{node.host}/qemu/{node.vm_id}/config")
        assert vm["name"] == node.name
        assert (vm["cores"], int(vm["memory"])) == (node.cpu, round(node.memory * 1024))
        boot = options(vm["scsi0"])
        assert (boot[""].partition(":")[0], boot["size"]) == (node.datastore, f"{node.boot}G")
        assert [
            (found["bridge"], int(found["tag"]), found["virtio"])
            for found in (options(vm[f"net{index}"]) for index in range(len(node.nics)))
        ] == [(nic.bridge, nic.vlan, nic.mac) for nic in node.nics]
        if node.data is None:
            assert "scsi1" not in vm
        else:
            data = options(vm["scsi1"])
            assert data[""].startswith(f"{node.data.datastore}:vm-{node.data.holder_id}-")
            assert (data["size"], data["serial"]) == (f"{node.data.size}G", node.data.serial)


def test_each_machine_has_both_networks_and_one_default_route(cluster: LabShell, declared: Settings) -> None:
    for node in declared.nodes.values():
        links = json.loads(cluster.ssh(node.address, "ip -json address"))
        found = {a["local"]: link["address"].upper() for link in links for a in link["addr_info"]}
        assert {nic.address: nic.mac for nic in node.nics}.items() <= found.items()
        routes = json.loads(cluster.ssh(node.address, "ip -json route show default"))
        assert [route["gateway"] for route in routes] == ["192.168.4.1"]
    first, *others = declared.nodes.values()
    for other in others:
        cluster.ssh(first.address, f"ping -c1 -W2 {other.nics[1].address}")


def test_data_disks_have_their_size_and_are_mounted(cluster: LabShell, declared: Settings) -> None:
    with_data = [node for node in declared.nodes.values() if node.data]
    assert [node.data.size for node in with_data if node.data] == [50, 100, 200]
    for node in with_data:
        assert node.data is not None
        device = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1"
        assert int(cluster.ssh(node.address, f"blockdev --getsize64 {device}")) == node.data.size * GIB
        source = cluster.ssh(node.address, f"findmnt -nro SOURCE {node.data.mount}").strip()
        assert source == cluster.ssh(node.address, f"readlink -f {device}").strip()


def test_the_docker_cli_connects_directly_and_through_the_printed_context(cluster: LabShell) -> None:
    args = ("node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.Availability}}")
    direct = cluster.exec("docker", *args).stdout
    assert sorted(direct.splitlines()) == [f"{name} Ready Active" for name in ALL_NODES]
    command = cluster.outputs()["dockerContext"]
    cluster.exec("sh", "-c", command)
    name = command.split()[3]
    assert cluster.exec("docker", "--context", name, *args).stdout == direct
    # Only root can use the socket. The user gets access by running the Docker client with sudo.
    assert cluster.ssh("192.168.4.30", "stat -c '%U %G %a' /run/docker.sock").split()[0] == "root"
    assert "docker" not in cluster.exec("ssh", "ansible@192.168.4.30", "id", "-nG").stdout.split()


def test_a_host_key_that_changed_is_refused(cluster: LabShell, tmp_path: Path) -> None:
    pinned = (cluster.folder / "known_hosts").read_text()
    other = next(line for line in pinned.splitlines() if "192.168.4.31 " in line).split()[1:]
    try:
        lines = [line for line in pinned.splitlines() if not line.startswith("192.168.4.30 ")]
        (cluster.folder / "known_hosts").write_text("\n".join([*lines, " ".join(["192.168.4.30", *other])]) + "\n")
        refused = cluster.exec("docker", "node", "ls", check=False)
        assert refused.returncode != 0
        assert "key verification failed" in refused.stderr
    finally:
        (cluster.folder / "known_hosts").write_text(pinned)


def test_a_second_run_changes_nothing(cluster: LabShell) -> None:
    cluster.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", "--expect-no-changes")
    history = "state/.pulumi/history/swarm/lab/*.history.json"
    runs = {*cluster.folder.glob(history)}
    shown = cluster.exec("proxmox-swarm", "up").stdout  # in a shell of the lab, which has its files mounted
    assert len({*cluster.folder.glob(history)} - runs) == 1, "the refresh found a difference where there is none"
    assert "no change" in shown
    assert "machines " not in shown
    assert_healthy(cluster)


def test_the_tracked_stack_files_are_not_modified(cluster: LabShell) -> None:
    assert cluster.run("git", "status", "--porcelain", "--", "Pulumi.lab.yaml", "Pulumi.prod.yaml").stdout == ""


def test_manual_changes_to_node_and_host_settings_are_reported_and_reverted(cluster: LabShell) -> None:
    before = cluster.ssh("192.168.4.42", "cat /etc/docker/daemon.json")
    cluster.ssh("192.168.4.42", 'echo \'{"log-driver": "local"}\' > /etc/docker/daemon.json')
    cluster.ssh("192.168.4.30", "docker node update --label-add storage=tape --availability pause docker-infra-2")
    refreshed = cluster.pulumi("refresh", "--yes", "--stack", "lab", "--diff").stdout
    assert "docker-infra-2" in refreshed
    assert "pause" in refreshed
    assert "tape" in refreshed
    assert up(cluster) == {"Member docker-infra-2": "update", "HostState docker-infra-3": "update"}
    assert cluster.ssh("192.168.4.42", "cat /etc/docker/daemon.json") == before
    assert_healthy(cluster)
    node = cluster.nodes()["docker-infra-2"]["Spec"]
    assert node["Availability"] == "active"
    assert user_labels(node) == {"storage": "ssd"}


def test_a_manually_drained_node_stays_drained_until_undrain(cluster: LabShell) -> None:
    cluster.exec("proxmox-swarm", "drain", "docker-infra-3", "--reason", "new fan")
    shown = cluster.make("up").stdout
    assert "no change" in shown and "ready drain by hand: new fan" in shown
    assert cluster.nodes()["docker-infra-3"]["Spec"]["Availability"] == "drain"
    assert re.search("docker-infra-3: .*drain.*new fan", cluster.make("preview").stdout)
    cluster.exec("proxmox-swarm", "undrain", "docker-infra-3")
    spec = cluster.nodes()["docker-infra-3"]["Spec"]
    assert (spec["Availability"], user_labels(spec)) == ("active", {"storage": "ssd"})
    cluster.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab")


def test_host_settings_are_on_every_node(cluster: LabShell) -> None:
    for node in cluster.outputs()["nodes"]:
        daemon = json.loads(cluster.ssh(node["address"], "cat /etc/docker/daemon.json"))
        assert daemon["log-driver"] == "json-file"
        assert daemon["log-opts"] == {"max-size": "100m", "max-file": "3"}
        assert daemon["default-address-pools"] == [{"base": "172.20.0.0/16", "size": 24}]
        assert "live-restore" not in daemon
        running = json.loads(cluster.ssh(node["address"], "docker info --format '{{json .}}'"))
        assert running["LoggingDriver"] == "json-file"
        assert running["LiveRestoreEnabled"] is False
        assert "apt-cacher" in cluster.ssh(node["address"], "apt-config dump Acquire::http::Proxy")
        servers = cluster.ssh(node["address"], "resolvectl dns").split("Global:")[1].split("\n")[0].split()
        assert servers == ["192.168.2.4", "192.168.4.5", "192.168.4.6"]


def test_a_file_on_a_data_disk_survives_the_rebuild_of_its_node(cluster: LabShell, tmp_path: Path) -> None:
    old = cluster.nodes()["docker-infra-1"]["ID"]
    mount = "/var/lib/data"
    mounted = cluster.ssh("192.168.4.40", f"lsblk -dno SERIAL,FSTYPE $(findmnt -no SOURCE {mount})").split()
    assert mounted == ["data-4700", "ext4"]
    cluster.ssh("192.168.4.40", f"echo kept > {mount}/file && sync; touch /root/gone")
    rebuilt = stack_file({"nodes": {"docker-infra-1": {"generation": 2}}}, tmp_path / "rebuilt.yaml", workloads=True)
    steps = up(cluster, "--config-file", str(rebuilt))
    assert "replace" in steps["VmLegacy docker-infra-1"]
    assert "replace" in steps["Member docker-infra-1"]
    assert not [key for key in steps if "-data" in key], steps
    assert_healthy(cluster)
    assert cluster.nodes()["docker-infra-1"]["ID"] != old
    assert cluster.ssh("192.168.4.40", f"cat {mount}/file").strip() == "kept"
    assert cluster.ssh("192.168.4.40", "test -e /root/gone || echo new").strip() == "new"
    reverted = cluster.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", check=False)
    assert reverted.returncode != 0 and "`generation: 2`" in reverted.stdout
    assert cluster.ssh("192.168.4.40", f"cat {mount}/file").strip() == "kept"


def test_an_engine_setting_reaches_every_node_one_by_one_and_replaces_no_machine(
    cluster: LabShell, tmp_path: Path
) -> None:
    machines = {n["Description"]["Hostname"]: n["ID"] for n in cluster.nodes().values()}
    daemon = {"default-shm-size": "128M", "log-opts": {"max-size": "7m"}}
    system = {"dns": {"servers": ["192.168.4.6"]}, "sysctl": {"net.core.somaxconn": 8192}}
    built = (r["outputs"] for r in cluster.state()["resources"] if r["type"].endswith(":FirstBoot"))
    nodes = {outputs["node"]: {"generation": int(outputs["generation"])} for outputs in built}
    changed = stack_file(
        {"docker": {"daemon": daemon}, "os": system, "nodes": nodes}, tmp_path / "changed.yaml", workloads=True
    )
    addresses = [node["address"] for node in cluster.outputs()["nodes"]]
    running = {address: _engine_stop_and_start(cluster, address)[1] for address in addresses}
    swarm = Project(cluster.folder, tmp_path / "project")
    with QuorumWatch(swarm) as watch, Probe(swarm) as probe:
        start_time = time.time()
        steps = up(cluster, "--config-file", str(changed))
        assert len(watch.fewest(start_time).reachable) >= 2, watch.summary(start_time)
        probe.await_all()
    assert probe.lost() == [] and probe.gaps() < 5, probe.summary()
    for earlier, later in itertools.pairwise(sorted(_replica_downtime(swarm, name) for name in DISKS)):
        assert earlier[1] < later[0], "two replicas were offline at once"
    assert steps == {f"HostState {name}": "update" for name in ALL_NODES}
    for address in addresses:
        effective = cluster.ssh(address, "cat /proc/sys/net/core/somaxconn; resolvectl dns | head -n 1")
        assert effective.split() == ["8192", "Global:", "192.168.4.6"]
    assert "max-size:7m" in swarm.ssh(
        ADDRESS[DISKS[0]], "docker inspect -f '{{.HostConfig.LogConfig}}' $(docker ps -q)"
    )
    assert all("128M" in cluster.ssh(address, "cat /etc/docker/daemon.json") for address in addresses)
    downtime = {address: _engine_stop_and_start(cluster, address) for address in addresses}
    assert all(running[address] < stopped < started for address, (stopped, started) in downtime.items()), downtime
    for earlier, later in itertools.pairwise(sorted(downtime.values())):
        assert earlier[1] < later[0], f"two engines were down at once: {downtime}"
    assert {n["Description"]["Hostname"]: n["ID"] for n in cluster.nodes().values()} == machines
    assert_healthy(cluster)
    assert cluster.steps("--config-file", str(changed)) == {}


def _replica_downtime(swarm: Project, node: str) -> tuple[str, str]:
    """Return when the swarm created the replacement for the probe's task on a node, and when that task started."""
    template = '{{index .Config.Labels "com.docker.swarm.task.id"}} {{.State.StartedAt}}'
    task, started = swarm.ssh(ADDRESS[node], f"docker inspect -f '{template}' $(docker ps -qf name=probe)").split()
    return json.loads(swarm.ssh(ADDRESS[ALL_NODES[0]], f"docker inspect {task}"))[0]["CreatedAt"], started


def _engine_stop_and_start(cluster: LabShell, address: str) -> tuple[int, int]:
    """Return when dockerd last stopped and started, in µs of the clock that the lab's machines share."""
    show = "systemctl show -p {} --value docker"
    moments = [f"Active{direction}TimestampMonotonic" for direction in ("Exit", "Enter")]
    stopped, started = cluster.ssh(address, "; ".join(show.format(moment) for moment in moments)).split()
    return int(stopped), int(started)
