"""A manually built cluster is adopted while it runs. Its nodes are later rebuilt from the image, one at a time."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.lab.factory import ClusterFactory
from tests.lab.nodes import manual_cluster
from tests.lab.nodes.manual_cluster import Machine
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ROOT, assert_healthy, errors, kill, user_labels

pytestmark = pytest.mark.long

FIRST = ADDRESS["docker-app-1"]
#: The daemon settings of the lab's stack file, plus keys that it does not manage.
DAEMON = {
    **yaml.safe_load((ROOT / "Pulumi.lab.yaml").read_text())["config"]["swarm:docker"]["daemon"],
    "log-driver": "json-file",
    "log-opts": {"max-size": "50m", "max-file": "3"},
}
#: VM options that differ from the defaults of the provider and of proxmox-swarm wherever possible.
UNUSUAL = {
    "sockets": 2,
    "onboot": 0,
    "tablet": 0,
    "bios": "ovmf",
    "machine": "q35",
    "numa": 1,
    "balloon": 512,
    "vga": "type=std",
    "serial0": "socket",
    "keyboard": "de",
    "hotplug": "network,disk",
    "startup": "order=2,up=30",
    "net0": "e1000,bridge=vmbr0,tag=4,mtu=1400",
    "boot": "order=scsi0;net0",
    "scsihw": "lsi",
    "scsi0": f"local-lvm:0,import-from=local:import/{manual_cluster.IMAGE},cache=writeback,discard=on,ssd=1",
    "virtio1": "local-lvm:1",
    "ide3": "none,media=cdrom",
    "agent": "enabled=1,fstrim_cloned_disks=1",
    "cpulimit": 2,
    "cpuunits": 200,
    "watchdog": "model=i6300esb,action=reset",
    "rng0": "source=/dev/urandom",
    "nameserver": "192.168.2.4 192.168.4.5",
    "searchdomain": "lab",
    "shares": 500,
    "localtime": 1,
}
MACHINES = [
    Machine("docker-app-1", "pve01", 4100, FIRST),
    Machine("docker-app-2", "pve02", 4101, ADDRESS["docker-app-2"]),
    Machine("docker-app-3", "pve03", 4102, ADDRESS["docker-app-3"]),
    Machine("docker-infra-1", "pve01", 4200, ADDRESS["docker-infra-1"], more={"scsi1": "local-lvm:1"}),
    Machine("swarmpit-mgmt", "pve01", 4300, ADDRESS["swarmpit-mgmt"], cores=1, memory=768, more=UNUSUAL),
]
NAMES = [machine.name for machine in MACHINES]
MANAGERS, WORKERS = NAMES[:3], NAMES[3:]
MANUAL_LABELS = {"rack": "a1", "storage": "hdd"}
REBUILT = ["docker-app-3", "docker-infra-1"]
#: The keys of a VM's configuration that the adoption changes.
ADOPTION_KEYS = ("description", "tags")
START_TIMES = (
    "systemctl show --property=ActiveEnterTimestampMonotonic docker containerd;"
    " docker ps --no-trunc --format '{{.ID}} {{.CreatedAt}}' | sort"
)


class ExistingCluster(Project):
    """A manually built cluster, and the project that adopts it."""

    def __init__(self, lab: Path, project: Path) -> None:
        super().__init__(lab, project, NAMES)
        self.nodes_declared: dict[str, Any] = {}

    def build(self) -> None:
        """Create VMs, a swarm, labels and a service with the usual manual commands."""
        self.run("lab", "up")
        manual_cluster.create(self, MACHINES)
        self.add_image()
        write = (
            f"mkdir -p /etc/docker && echo '{json.dumps(DAEMON)}' >/etc/docker/daemon.json && systemctl restart docker"
        )
        self.on_all_nodes(lambda address: self.ssh(address, write))
        self.ssh(FIRST, f"docker swarm init --advertise-addr {FIRST} --default-addr-pool 10.201.0.0/16")
        for machine in MACHINES[1:]:
            role = "manager" if machine.name in MANAGERS else "worker"
            token = self.ssh(FIRST, f"docker swarm join-token -q {role}").strip()
            self.ssh(machine.address, f"docker swarm join --token {token} {FIRST}:2377")
        labels = " ".join(f"--label-add {key}={value}" for key, value in MANUAL_LABELS.items())
        self.ssh(FIRST, f"docker node update {labels} docker-infra-1")
        self.ssh(
            FIRST,
            "docker service create --quiet --no-resolve-image --mode global --stop-signal KILL --name web sleeper",
        )
        limit = time.monotonic() + 60
        while len(self.tasks("web", FIRST)) < len(MACHINES):
            assert time.monotonic() < limit, self.ssh(FIRST, "docker service ps web")
            time.sleep(0.2)

    def discover_settings(self) -> None:
        """Read the settings of the existing nodes with `proxmox-swarm adoption`."""
        discovered = self.run("proxmox-swarm", "adoption", FIRST)
        written = yaml.safe_load(discovered.stdout)
        assert "#" not in discovered.stdout.partition("\n")[2], discovered.stdout  # no comment asks for a manual fix
        self.nodes_declared = written.pop("swarm:nodes")
        assert sorted(self.nodes_declared) == sorted(NAMES)
        assert self.nodes_declared["docker-infra-1"].pop("labels") == MANUAL_LABELS  # use the declared labels instead
        assert self.nodes_declared["swarmpit-mgmt"]["memory"] == 0.75
        assert written == {"swarm:cluster": {"addressPool": ["10.201.0.0/16"]}, "swarm:docker": {"daemon": DAEMON}}

    def declare(self, **change: Any) -> None:
        """Write the stack file with the discovered nodes and these per-node changes."""
        nodes = {name: dict(keys) for name, keys in getattr(self, "nodes_declared", {}).items()}
        for name, keys in change.pop("nodes", {}).items():
            nodes[name] = {key: v for key, v in {**nodes.get(name, {}), **keys}.items() if v is not None}
        super().declare(nodes=nodes, **change)

    def pending(self) -> dict[str, set[str]]:
        """Return the options of each VM that are pending until its next power cycle."""
        shown = {m.name: self.api(f"nodes/{m.host}/qemu/{m.vm_id}/pending") for m in MACHINES}
        return {name: {e["key"] for e in entries if "pending" in e or "delete" in e} for name, entries in shown.items()}

    def record(self) -> list[dict[str, Any]]:
        """The lab's record of requests and tasks."""
        return self._lab.record()

    def interrupt_up(self) -> None:
        """Run ``make up``, and kill all its processes as soon as the first VM is marked."""
        record_length = len(self.record())
        running = self.start("make", "--silent", "up", log=self.folder / "up.log")
        try:
            limit = time.monotonic() + 120
            while not any(entry.get("method") == "PUT" for entry in self.record()[record_length:]):
                assert time.monotonic() < limit and running.poll() is None, (self.folder / "up.log").read_text()
                time.sleep(0.05)
        finally:
            kill(self, running.pid, whole_group=True)
            running.wait()

    def tasks_started(self, since: int) -> list[str]:
        """Return the types of the Proxmox VE tasks that started after the first ``since`` entries of the record."""
        return [entry["type"] for entry in self.record()[since:] if entry.get("event") == "task-start"]

    def api(self, path: str) -> Any:
        """Return the data of a GET request to the Proxmox VE API."""
        answer = self.exec(
            "sh",
            "-c",
            'curl -fsS --cacert "$SSL_CERT_FILE" -H "Authorization: PVEAPIToken=$PROXMOX_VE_API_TOKEN" '
            f"https://192.168.2.11:8006/api2/json/{path}",
        )
        return json.loads(answer.stdout)["data"]

    def configurations(self) -> dict[str, dict[str, Any]]:
        """Return each VM's configuration without its digest, which changes with every write."""
        found = {m.name: self.api(f"nodes/{m.host}/qemu/{m.vm_id}/config?current=1") for m in MACHINES}
        return {name: {k: v for k, v in config.items() if k != "digest"} for name, config in found.items()}

    def start_times(self) -> dict[str, str]:
        """Return the container ids and the start times of the engine and containers, by node."""
        return {machine.name: self.ssh(machine.address, START_TIMES) for machine in MACHINES}

    def operations(self, *words: str) -> list[tuple[str, str]]:
        """Return the operation and resource of every change in a preview."""
        shown = json.loads(self.pulumi("preview", "--json", "--stack", "lab", *words).stdout)
        return sorted(
            (step["op"], f"{step['urn'].split('$')[-1].split('::')[0].split(':')[-1]} {step['urn'].split('::')[-1]}")
            for step in shown["steps"]
            if step["op"] not in ("same", "refresh")
        )


@pytest.fixture(scope="module")
def found(clusters: ClusterFactory) -> Iterator[ExistingCluster]:
    """The existing cluster and an empty stack."""
    cluster = clusters.project(cls=ExistingCluster)
    cluster.build()
    cluster.discover_settings()
    cluster.declare()
    script = "from pathlib import Path as P; from proxmox_swarm.runner.stack import Stack; import os"
    script += "; Stack('lab', P.cwd(), os.environ).create()"
    cluster.exec("python", "-c", script)
    yield cluster


@pytest.fixture(scope="module")
def adopted(found: ExistingCluster) -> ExistingCluster:
    """The cluster after its adoption. The assertions are in this fixture because the adoption happens only once."""
    before = {"alive": found.start_times(), "machines": found.configurations(), "nodes": _nodes(found)}
    steps = found.operations()
    assert {op for op, _ in steps} == {"create", "import", "update"}
    for op in ("import", "update"):
        assert [resource for step_op, resource in steps if step_op == op] == [f"VmLegacy {name}" for name in NAMES]
    assert not [resource for _, resource in steps if resource.split()[0] in ("FirstBoot", "FileLegacy", "File")]
    record_length = len(found.record())

    found.interrupt_up()
    output = found.make("up").stdout
    assert "docker-infra-1, swarmpit-mgmt adopted" in output, output

    assert found.start_times() == before["alive"]
    assert found.tasks_started(record_length) == []  # no Proxmox VE task: no power cycle, new disk or new VM
    # The agent option is rewritten in its equivalent long form; see docs/import.md.
    assert found.pending() == {name: {"agent"} for name in NAMES}
    for name, config in found.configurations().items():
        old = before["machines"][name]
        assert config["description"].splitlines()[:-1] == old["description"].splitlines()
        assert config["tags"] == "prod;swarm-lab;terraform"
        assert {k: v for k, v in config.items() if k not in ADOPTION_KEYS} == {
            k: v for k, v in old.items() if k not in ADOPTION_KEYS
        }
    assert {name: node[0] for name, node in _nodes(found).items()} == {
        name: node[0] for name, node in before["nodes"].items()
    }
    assert_healthy(found)
    return found


def test_an_adopted_cluster_keeps_running_and_the_next_up_changes_nothing(adopted: ExistingCluster) -> None:
    assert adopted.outputs()["sshHostKeys"]["docker-infra-1"] == adopted.nodes_declared["docker-infra-1"]["hostKey"]
    adopted.up("--expect-no-changes")
    adopted.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab", "--expect-no-changes")
    assert adopted.operations("--refresh") == []
    adopted.run("proxmox-swarm", "status")  # exits with 0: healthy


def test_adopted_labels_and_daemon_json_keys_are_kept_and_a_formerly_declared_label_is_removed(
    adopted: ExistingCluster,
) -> None:
    start_times = adopted.start_times()
    assert _nodes(adopted)["docker-infra-1"][1] == {"rack": "a1", "storage": "ssd"}  # the declared ssd replaces hdd
    changed = [("update", f"HostState {name}") for name in NAMES] + [("update", "Member docker-infra-1")]
    adopted.declare(
        nodes={"docker-infra-1": {"labels": {"zone": "b"}}},
        docker={"daemon": {"max-concurrent-downloads": 5}},  # needs no restart
    )
    assert adopted.operations() == changed
    adopted.up()
    for machine in MACHINES:
        written = json.loads(adopted.ssh(machine.address, "cat /etc/docker/daemon.json"))
        assert written == {**DAEMON, "max-concurrent-downloads": 5}
    adopted.ssh(FIRST, "docker node update --label-add by=hand docker-infra-1")
    adopted.refresh()
    assert adopted.operations() == []
    adopted.declare()
    assert adopted.operations() == changed
    adopted.up()
    assert _nodes(adopted)["docker-infra-1"][1] == {"rack": "a1", "storage": "ssd", "by": "hand"}
    assert adopted.start_times() == start_times


def test_changing_the_cores_power_cycles_an_adopted_vm_and_keeps_its_other_options(adopted: ExistingCluster) -> None:
    name = "swarmpit-mgmt"
    before, start_times = adopted.configurations()[name], adopted.start_times()
    adopted.declare(nodes={name: {"cpu": 2}})
    assert adopted.operations() == [("update", f"Member {name}"), ("update", f"VmLegacy {name}")]
    adopted.up()
    after = adopted.configurations()[name]
    assert (after.pop("cores"), before.pop("cores")) == (2, 1)
    assert after.pop("agent") == f"{before.pop('agent')},type=virtio"
    assert after == before
    assert {one for one, times in adopted.start_times().items() if times != start_times[one]} == {name}
    adopted.nodes_declared[name]["cpu"] = 2
    assert adopted.operations() == []


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"hostKey": None}, "generation: 2"),
        ({"id": 4299}, "cannot change"),
        ({"ip": 99}, "cannot change"),
        ({"generation": 2}, "scsi1 (local-lvm:vm-4200-disk-1)"),
    ],
)
def test_preview_refuses_changes_that_would_destroy_an_adopted_vm(
    adopted: ExistingCluster, change: dict[str, Any], words: str
) -> None:
    adopted.declare(nodes={"docker-infra-1": change})
    shown = adopted.pulumi("preview", "--stack", "lab", check=False)
    assert shown.returncode != 0
    found = errors(shown.stdout)
    assert words in found[0] and "docker-infra-1" in found[0], found


def test_a_higher_generation_rebuilds_adopted_nodes_from_the_image_one_after_the_other(
    adopted: ExistingCluster,
) -> None:
    adopted.declare()
    assert adopted.operations() == []  # the refused changes left no trace
    before, keys = _nodes(adopted), adopted.outputs()["sshHostKeys"]
    others = {name: start_times for name, start_times in adopted.start_times().items() if name not in REBUILT}
    adopted.declare(
        nodes={
            "docker-app-3": {"generation": 2},
            "docker-infra-1": {"generation": 2, "discard": ["scsi1"], "data": 1},
        }
    )
    steps = adopted.operations()
    assert sorted(resource for op, resource in steps if op == "replace") == sorted(
        f"{kind} {name}" for kind in ("HostState", "Member", "VmLegacy") for name in REBUILT
    )
    assert not [resource for _, resource in steps if resource.split()[1] in set(NAMES) - set(REBUILT)]

    adopted.up()

    assert_healthy(adopted)
    after = _nodes(adopted)
    assert {name for name in NAMES if after[name][0] != before[name][0]} == set(REBUILT)
    assert after["docker-infra-1"][1] == {"storage": "ssd"}  # only the declared labels
    assert adopted.outputs()["sshHostKeys"] == keys
    assert "data-4700" in adopted.ssh(
        ADDRESS["docker-infra-1"], "lsblk -dno SERIAL $(findmnt -no SOURCE /var/lib/data)"
    )
    assert {name: start_times for name, start_times in adopted.start_times().items() if name not in REBUILT} == others
    assert adopted.operations() == []
    # The rebuilt nodes are ordinary nodes, so the host key is no longer needed in the settings.
    adopted.declare(
        nodes={
            "docker-app-3": {"generation": 2, "hostKey": None},
            "docker-infra-1": {"generation": 2, "data": 1, "hostKey": None},
        }
    )
    assert adopted.operations() == []
    adopted.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab", "--expect-no-changes")


def test_running_vms_are_adopted_after_the_state_is_lost(adopted: ExistingCluster) -> None:
    """Covers both manually created and rebuilt VMs, one of them with a data disk."""
    start_times, nodes, keys = adopted.start_times(), _nodes(adopted), adopted.outputs()["sshHostKeys"]
    (adopted.folder / "state" / ".pulumi" / "stacks" / "swarm" / "lab.json").unlink()
    discovered = yaml.safe_load(adopted.run("proxmox-swarm", "adoption", FIRST).stdout)["swarm:nodes"]
    assert {name: node["hostKey"] for name, node in discovered.items()} == keys
    adopted.nodes_declared = discovered
    adopted.declare()
    record_length = len(adopted.record())

    adopted.make("up")

    assert adopted.start_times() == start_times
    assert adopted.tasks_started(record_length) == []
    assert _nodes(adopted) == nodes
    assert_healthy(adopted)
    assert "data-4700" in adopted.ssh(
        ADDRESS["docker-infra-1"], "lsblk -dno SERIAL $(findmnt -no SOURCE /var/lib/data)"
    )
    assert adopted.operations() == []


def _nodes(cluster: ExistingCluster) -> dict[str, tuple[str, dict[str, str]]]:
    """Return each node's id and labels, as the engine reports them."""
    return {name: (node["ID"], user_labels(node["Spec"])) for name, node in cluster.nodes().items()}
