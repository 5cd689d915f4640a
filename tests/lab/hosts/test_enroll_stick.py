"""Five hosts enroll from one stick, started by the systemd unit at boot.

The stick is an ext4 image that a host has for one boot: the lab has neither FAT nor udev.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from proxmox_swarm.enroll.on_host import enroll as script
from tests.lab.hosts.fleet import STACK
from tests.lab.support import until

pytestmark = pytest.mark.scenario

HOSTS = {name: f"192.168.4.{121 + index}" for index, name in enumerate(("anton", "berta", "carl", "dora", "emil"))}
UNIT = "proxmox-swarm-enroll"


class Stick:
    """An image, read and changed from outside with e2fsprogs."""

    def __init__(self, image: Path) -> None:
        self.image = image

    @classmethod
    def of(cls, folder: Path) -> Stick:
        image = folder.with_suffix(".img")
        subprocess.run(["mkfs.ext4", "-q", "-d", folder, image, "8M"], check=True, capture_output=True)
        return cls(image)

    def copy(self, folder: Path) -> Path:
        folder.mkdir()
        subprocess.run(["debugfs", "-R", f"rdump / {folder}", self.image], check=True, capture_output=True)
        return folder


@pytest.fixture(scope="module")
def workstation(fleet, tmp_path_factory) -> Path:
    """The workstation's files. The hosts have the script, and are off."""
    folder = tmp_path_factory.mktemp("desk")
    fleet.project.mkdir()
    fleet.add(HOSTS)
    known = folder / "known_hosts"
    known.write_text("".join(f"{address} {fleet.hosts[name]['hostKey']}\n" for name, address in HOSTS.items()))
    fleet.environment |= {"PROXMOX_SWARM_KNOWN_HOSTS": str(known), "XDG_CONFIG_HOME": str(folder)}
    enroll(fleet, "install", *(f"pi@{address}" for address in HOSTS.values()), "--device", "/dev/disk/by-id/scsi-*")
    enroll(fleet, "install", f"pi@{HOSTS['berta']}", "--worker-only")
    with ThreadPoolExecutor() as threads:
        list(threads.map(fleet.hosts.stop, HOSTS))
    return folder


@pytest.fixture(scope="module")
def stick(fleet, workstation) -> Stick:
    (workstation / "stick").mkdir()
    enroll(fleet, "stick", str(workstation / "stick"))
    return Stick.of(workstation / "stick")


def enroll(fleet, *words: str) -> None:
    fleet.run("proxmox-swarm", "enroll", *words)


def key(workstation: Path) -> bytes:
    return bytes.fromhex((workstation / "proxmox-swarm/enrollment.key").read_text())


def boot(fleet, name: str, stick: Stick) -> int:
    """Boot with the stick, and return the exit status of the unit."""
    fleet.hosts.stop(name)
    fleet.hosts.start(name, disk=stick.image)

    def ended() -> dict[str, str] | None:
        shown = fleet.ssh(name, f"systemctl show {UNIT} -p ExecMainCode -p ExecMainStatus", check=False)
        values = dict(line.split("=") for line in shown.split())
        return values if values.get("ExecMainCode", "0") != "0" else None

    status = int(until(ended, 240, f"the unit has ended on {name}")["ExecMainStatus"])
    print(name, fleet.ssh(name, f"journalctl -b -o cat -u {UNIT}"))
    return status


def info(fleet, name: str) -> dict:
    return json.loads(fleet.ssh(name, "docker info --format json"))


def roles(fleet, manager: str) -> dict[str, str]:
    return {name: node["Spec"]["Role"] for name, node in fleet.nodes(manager).items()}


def secrets(fleet, manager: str = "anton") -> list[str]:
    tokens = fleet.ssh(manager, "docker swarm join-token -q worker; docker swarm join-token -q manager").split()
    return [token.rpartition("-")[2] for token in tokens]


def traces(fleet, name: str, wanted: list[str]) -> list[str]:
    """Search a host for the secrets. They are never sent to the host, whose sudo would log them."""
    patterns = [word for secret in wanted for word in ("-e", secret)]
    (disk,) = fleet.site.folder.glob(f"*/{name}/volume")
    files = subprocess.run(
        ["grep", "-rlF", "-D", "skip", *patterns, disk], capture_output=True, text=True
    ).stdout.split()
    sources = {
        "journal": "journalctl -o export",
        "processes": "cat /proc/[0-9]*/cmdline /proc/[0-9]*/environ",
        "memory file systems": "find /run /tmp /dev/shm -xdev -type f -exec cat {} +",
    }
    texts = {source: fleet.ssh(name, f"{command} | tr -cd '[:print:]'") for source, command in sources.items()}
    assert all(texts.values())
    return files + [source for source, text in texts.items() if any(secret in text for secret in wanted)]


def test_five_hosts_become_three_managers_and_two_workers(fleet, stick, workstation):
    assert [boot(fleet, name, stick) for name in HOSTS] == [0] * 5
    wanted = {"anton": "manager", "berta": "worker", "carl": "manager", "dora": "manager", "emil": "worker"}
    assert roles(fleet, "dora") == wanted
    for name, node in fleet.nodes("anton").items():
        labels = node["Description"]["Engine"]["Labels"]
        assert (node["Status"]["State"], node["Status"]["Addr"]) == ("ready", HOSTS[name])
        assert (labels[script.LABEL_WAY], labels[script.LABEL_HOST_KEY]) == ("stick", fleet.hosts[name]["hostKey"])
    assert list(script.load(stick.copy(workstation / "full"), script.SWARM, key(workstation))["tokens"]) == ["worker"]
    assert b"clean\n" in subprocess.run(["dumpe2fs", "-h", stick.image], capture_output=True).stdout
    assert info(fleet, "emil")["RegistryConfig"]["Mirrors"], "daemon.json keeps the host's own keys"


def test_no_join_token_is_left_on_the_hosts_or_readable_on_the_stick(fleet, stick):
    wanted = secrets(fleet)
    assert {name: traces(fleet, name, wanted) for name in HOSTS} == {name: [] for name in HOSTS}
    assert not any(secret.encode() in stick.image.read_bytes() for secret in wanted)
    fleet.ssh("emil", "echo planted-$((6*7)) | tee /var/lib/docker/planted /run/planted | logger; sync")
    assert len(traces(fleet, "emil", ["planted-42"])) >= 3, "the search detects a known secret"


def test_a_reboot_with_the_stick_changes_nothing(fleet, stick):
    node, before = info(fleet, "emil")["Swarm"]["NodeID"], stick.image.read_bytes()
    assert boot(fleet, "emil", stick) == 0
    assert until(lambda: info(fleet, "emil")["Swarm"]["NodeID"], 60, "emil is back") == node
    assert stick.image.read_bytes() == before


def test_docker_starts_on_a_worker_that_has_no_network(fleet):
    offline = "ip address flush dev eth0; systemctl restart docker; systemctl is-active docker >/root/state"
    back = "networkctl reconfigure eth0; touch /root/done"
    fleet.ssh("emil", f"systemd-run --on-active=1 --timer-property=AccuracySec=100ms sh -c '{offline}; {back}'")
    until(lambda: fleet.ssh("emil", "ls /root/done", check=False), 180, "emil has its network again")
    assert fleet.ssh("emil", "cat /root/state").strip() == "active"
    assert "dev lo" not in fleet.ssh("emil", "ip route")


@pytest.mark.parametrize("tampered", ["without-the-key", "digest", "digest-and-token"])
def test_a_tampered_digest_is_refused(fleet, stick, workstation, tampered):
    fleet.ssh("emil", f"echo emil | {UNIT} --leave")
    folder = stick.copy(workstation / tampered)
    swarm, other = script.load(folder, script.SWARM, key(workstation)), "1" * 50
    if tampered == "without-the-key":
        file = folder / script.SWARM
        file.write_text(file.read_text().replace(swarm["caDigest"], other))
    else:
        token = swarm["tokens"]["worker"]
        token = token.replace(swarm["caDigest"], other) if tampered == "digest-and-token" else token
        script.store(folder, script.SWARM, key(workstation), {**swarm, "caDigest": other, "tokens": {"worker": token}})
    assert boot(fleet, "emil", Stick.of(folder)) == 1
    found = info(fleet, "emil")
    assert (found["Swarm"]["LocalNodeState"], found["Labels"]) == ("inactive", [])


def test_a_revoked_stick_admits_no_host(fleet, stick):
    old = secrets(fleet)
    enroll(fleet, "revoke", "--manager", f"pi@{HOSTS['carl']}")
    assert not set(old) & set(secrets(fleet))
    assert boot(fleet, "emil", stick) == 1
    assert info(fleet, "emil")["Swarm"]["LocalNodeState"] == "inactive"
    assert traces(fleet, "emil", old) == [], "a failed join leaves no token either"


def test_a_stick_for_the_running_swarm_replaces_a_manager_that_left(fleet, workstation):
    fleet.ssh("dora", f"echo dora | {UNIT} --leave")
    assert roles(fleet, "anton")["dora"] == "worker", "no unreachable manager remains"
    (workstation / "second").mkdir()
    enroll(fleet, "stick", str(workstation / "second"), "--manager", f"pi@{HOSTS['anton']}", "--managers", "3")
    copy = Stick.of(Path(shutil.copytree(workstation / "second", workstation / "copy")))
    assert boot(fleet, "emil", Stick.of(workstation / "second")) == 0
    assert info(fleet, "emil")["Swarm"]["Managers"] == 3
    # The copy still offers the place that emil has taken.
    assert boot(fleet, "dora", copy) == 0
    dora = info(fleet, "dora")["Swarm"]
    assert (dora["LocalNodeState"], dora["ControlAvailable"]) == ("active", False)
    until(lambda: info(fleet, "anton")["Swarm"]["Managers"] == 3, 30, "three managers")


def test_deleting_the_swarm_file_from_the_stick_starts_a_new_swarm(fleet, stick):
    subprocess.run(["debugfs", "-w", "-R", f"rm {script.SWARM}", stick.image], check=True, capture_output=True)
    for name in ("berta", "dora"):
        fleet.ssh(name, f"echo {name} | {UNIT} --leave")
    assert boot(fleet, "berta", stick) == 1, "a host that cannot be a manager starts no swarm"
    assert [boot(fleet, name, stick) for name in ("dora", "berta")] == [0, 0]
    assert roles(fleet, "dora") == {"dora": "manager", "berta": "worker"}
    assert info(fleet, "dora")["Swarm"]["Cluster"]["ID"] != info(fleet, "anton")["Swarm"]["Cluster"]["ID"]


def test_a_stick_for_a_stack_admits_workers_and_revoking_it_causes_no_diff(fleet, workstation):
    nodes = {"dora": fleet.entry("dora", role="manager"), "berta": fleet.entry("berta")}
    swarm = info(fleet, "dora")["Swarm"]["Cluster"]["ID"]
    fleet.declare(nodes=nodes, cluster={"adopt": swarm, "rotate": {"worker": 1, "manager": 1}})
    fleet.command("up", "--yes")
    (workstation / "stack").mkdir()
    enroll(fleet, "stick", str(workstation / "stack"), "--stack", STACK)
    assert list(script.load(workstation / "stack", script.SWARM, key(workstation))["tokens"]) == ["worker"]
    fleet.ssh("emil", f"echo emil | {UNIT} --leave")
    assert boot(fleet, "emil", Stick.of(workstation / "stack")) == 0
    assert roles(fleet, "dora") == {"dora": "manager", "berta": "worker", "emil": "worker"}
    old = secrets(fleet, "dora")
    enroll(fleet, "revoke", "--stack", STACK)
    assert not set(old) & set(secrets(fleet, "dora"))
    fleet.pulumi("preview", "--refresh", "--expect-no-changes")
