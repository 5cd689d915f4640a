"""A network mount on a node: there on demand, never hiding or losing files, and out of the way of dockerd."""

from __future__ import annotations

import json
import socket
import subprocess
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.host.features import mount as host_mount
from proxmox_swarm.host.features.mount import Mount, units
from proxmox_swarm.host.remote.features import mount as remote
from proxmox_swarm.host.remote.shared import commands, packages
from tests import golden

MEDIA = "nas:/export/media"
#: A connection that only `Node.run_feature` would look at.
CONN: Any = None


class Node:
    """A node's systemd, kernel and engine. ``server`` is what a mount comes to: "" where it works, else its result."""

    def __init__(self, root: Path) -> None:
        self.units, self.processes, self.keys = root / "units", root / "proc", root / "keys"
        self.path = str(root / "media")
        self.mounts: dict[str, str] = {}
        self.server, self.containers = "", list[dict[str, Any]]()
        self.said = "mount.nfs: access denied by server"
        self.log: list[str] = []
        self.installed: list[tuple[object, ...]] = []
        self.units.mkdir()
        self.process(1, self.path)
        (self.processes / "self").symlink_to("1")
        self.tell()

    def process(self, number: int, *files: str, namespace: str = "mnt:[1]") -> None:
        """Somebody with open files."""
        folder = self.processes / str(number)
        (folder / "fd").mkdir(parents=True)
        (folder / "ns").mkdir()
        (folder / "ns/mnt").symlink_to(namespace)
        (folder / "cwd").symlink_to("/")
        (folder / "comm").write_text("backup\n")
        for index, file in enumerate(files if number > 1 else ()):
            (folder / "fd" / str(index)).symlink_to(file)

    def tell(self) -> None:
        """The kernel's table, which has spaces as octal numbers."""
        rows = [
            f"30 1 0:{n} / {self.path} rw,relatime shared:1 - {kind} {source} rw"
            for n, (kind, source) in enumerate(self.mounts.items())
        ]
        (self.processes / "1/mountinfo").write_text("".join(f"{row}\n" for row in rows))

    def run(self, *argv: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        code, out = 0, ""
        if argv[0] == "systemd-escape":
            out = "media." + argv[2].rpartition("=")[2]
        elif argv[0] == "/usr/bin/docker":
            out = "c1 c2" if argv[1] == "ps" and self.containers else json.dumps(self.containers)
        elif argv[0] == "journalctl":
            out = self.said
        elif argv[0] == "systemctl":
            code, out = self.systemctl(argv[1], *argv[2:])
        self.tell()
        return subprocess.CompletedProcess(argv, code, out, "")

    def run_feature(self, _conn: Any, name: str, action: str, args: dict[str, Any], **_: Any) -> dict[str, Any]:
        """As it arrives there: JSON."""
        assert name == "mount"
        return remote.main(json.loads(json.dumps({**args, "action": action})))

    def systemctl(self, verb: str, *names: str) -> tuple[int, str]:
        links = [
            self.units / kind / "media.automount" for kind in ("docker.service.requires", "remote-fs.target.wants")
        ]
        if verb == "is-active":
            return 0, "active"
        if verb == "is-enabled":
            return 0 if all(link.is_symlink() for link in links) else 1, ""
        if verb == "show":
            return 0, f"{self.server}\n0123456789abcdef"
        self.log.append(" ".join((verb, *names)))
        if verb == "enable":
            for link in links:
                link.parent.mkdir(exist_ok=True)
                link.unlink(missing_ok=True)
                link.symlink_to(self.units / "media.automount")
        elif verb == "stop":
            assert not any(link.is_symlink() for link in links), "dockerd would be stopped as well"
            self.mounts.clear()
        elif verb == "start" and names == ("media.automount",):
            assert not self.mounts, "systemd refuses one on top of a mount"
            Path(self.path).mkdir(exist_ok=True)
            self.mounts["autofs"] = "systemd-1"
        elif verb == "start" and self.server:
            return 1, ""
        elif verb == "start":
            what = next(
                line for line in (self.units / "media.mount").read_text().splitlines() if line.startswith("What=")
            )
            self.mounts["nfs4"] = what.removeprefix("What=").replace("%%", "%").replace(" ", "\\040")
        return 0, ""

    def put(self, source: str = MEDIA, kind: str = "nfs", **fields: Any) -> str:
        return host_mount.apply(CONN, Mount(source, self.path, kind, **fields), install_timeout=5)

    def in_force(self, source: str = MEDIA, kind: str = "nfs", **fields: Any) -> bool:
        return not host_mount.check(CONN, Mount(source, self.path, kind, **fields))

    def remove(self) -> None:
        host_mount.remove(CONN, self.path)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    there = Node(tmp_path)
    mine = {"UNITS": there.units, "PROCESSES": there.processes, "BUSY_TIMEOUT": 0.0, "LOCK": tmp_path / "lock"}
    for name, value in {**mine, "run": there.run}.items():
        monkeypatch.setattr(remote, name, value)
    monkeypatch.setattr(commands, "run", there.run)
    monkeypatch.setattr(packages, "need", lambda *asked: there.installed.append(asked[:3]))
    monkeypatch.setattr(host_mount, "run_feature", there.run_feature)
    monkeypatch.setattr(host_mount, "KEYS", str(there.keys))
    return there


def test_what_people_write_stays_text_in_a_unit() -> None:
    text = units(Mount("nas:/volume1/100% family photos", "/mnt/photos", "nfs", "ro,context=a:b%c"))["mount"]
    assert "\nWhat=nas:/volume1/100%% family photos\nWhere=/mnt/photos\nType=nfs\nOptions=ro,context=a:b%%c\n" in text
    assert "Options=" not in units(Mount(MEDIA, "/mnt/media", "nfs"))["mount"]


def test_the_units_of_nfs_are_as_nodes_have_them() -> None:
    """A byte more would be a change on every node, for which all that uses the mount has to stop."""
    assert units(Mount(MEDIA, "/mnt/media", "nfs4", "ro")) == {
        "mount": """\
# Managed by proxmox-swarm: change the settings, not this file.
[Unit]
Before=docker.service
# After too many tries systemd would take the automount away, and leave an empty folder for containers to write into.
StartLimitIntervalSec=0

[Mount]
What=nas:/export/media
Where=/mnt/media
Type=nfs4
Options=ro
TimeoutSec=30
""",
        "automount": """\
# Managed by proxmox-swarm: change the settings, not this file.
[Unit]
Before=docker.service

[Automount]
Where=/mnt/media

[Install]
WantedBy=remote-fs.target
RequiredBy=docker.service
""",
    }


def test_it_is_there_on_demand_and_a_second_time_changes_nothing(node: Node) -> None:
    assert node.put() == "" and node.in_force() and not node.in_force("other:/media")
    assert node.mounts == {"autofs": "systemd-1", "nfs4": MEDIA}
    node.log.clear()
    node.put()
    assert node.log == ["reset-failed media.mount", "start media.mount"]


def test_a_source_with_spaces_is_known_again(node: Node) -> None:
    node.put("nas:/family photos 100%")
    assert node.in_force("nas:/family photos 100%")


def test_a_server_that_is_away_is_waited_for_and_one_that_refuses_is_an_error(node: Node) -> None:
    node.server = "timeout"
    assert "access denied" in node.put()
    assert node.in_force(), "whoever looks into the folder tries again"
    node.remove()
    node.server = "exit-code"
    with golden.raises(SystemExit, "mount.nfs: access denied by server", "os.mounts"):
        node.put()
    assert node.mounts == {} and [*node.units.glob("media.*")] == [], "nothing of it stays"


def test_a_program_that_fails_alike_has_the_servers_asked(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    asked, there = list[tuple[str, int]](), {"g3"}

    def connect(address: tuple[str, int], timeout: float) -> socket.socket:
        asked.append(address)
        if address[0] not in there:
            raise ConnectionRefusedError
        return socket.socket()

    monkeypatch.setattr(remote.socket, "create_connection", connect)
    volume: dict[str, Any] = {"source": "g1:/media", "kind": "glusterfs", "options": "ro,backup-volfile-servers=g2:g3"}
    node.server = "exit-code"
    with golden.raises(SystemExit, "os.mounts"):
        node.put(**volume)
    assert asked == [("g1", 24007), ("g2", 24007), ("g3", 24007)]
    there.clear()
    assert "access denied" in node.put(**volume), "a node without its servers joins all the same"
    there.add("10.0.0.2")
    asked.clear()
    with pytest.raises(SystemExit):
        node.put("10.0.0.1,[fd00::2]:3300,10.0.0.2:/", "ceph", client="swarm", key="one")
    assert asked == [("10.0.0.1", 6789), ("fd00::2", 3300), ("10.0.0.2", 6789)]
    assert node.in_force(**volume) and node.installed[0] == ("mount.glusterfs", {"deb": "glusterfs-client"}, 5)


def test_the_reason_is_what_mounting_failed_on_and_not_what_else_was_missed(node: Node) -> None:
    noise = "auth: unable to find a keyring on /etc/ceph/keyring"
    fs: dict[str, Any] = {"source": "10.0.0.1:/", "kind": "ceph", "client": "swarm", "key": "one"}
    node.server, node.said = "timeout", noise
    golden.check(node.put(**fs))
    node.remove()
    node.server, node.said = "exit-code", f"mount error 2 = No such file or directory\n{noise}"
    with golden.raises(SystemExit, "mount error 2 = No such file or directory", "os.mounts"):
        node.put(**fs)


def test_a_key_is_in_a_file_that_only_root_reads(node: Node) -> None:
    fs: dict[str, Any] = {"source": "10.0.0.1,10.0.0.2:/", "kind": "ceph", "client": "swarm"}
    node.put(**fs, key="one==", options="noatime")
    [file] = node.keys.iterdir()
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("one==", 0o600)
    text = (node.units / "media.mount").read_text()
    assert f"\nType=ceph\nOptions=recover_session=clean,mount_timeout=20,noatime,name=swarm,secretfile={file}\n" in text
    assert "one==" not in text
    assert node.in_force(**fs, key="one==", options="noatime") and not node.in_force(**fs, key="two==")
    node.put(**fs, key="two==")
    assert file.read_text() == "two==" and node.log.count("stop media.mount media.automount") == 1
    node.server = "exit-code"
    with pytest.raises(SystemExit):
        node.put(**fs, key="wrong")
    assert file.read_text() == "two==", "as it was"
    assert "two==" not in repr(Mount(MEDIA, "/mnt/a", "ceph", key="two=="))
    node.remove()
    assert not node.keys.exists()


def test_a_change_that_fails_is_taken_back(node: Node) -> None:
    node.put()
    node.server = "exit-code"
    with pytest.raises(SystemExit, match="access denied"):
        node.put("nas:/nothing")
    node.server = ""
    assert node.in_force() and node.put() == ""


def test_files_below_are_never_hidden(node: Node) -> None:
    Path(node.path).mkdir()
    (Path(node.path) / "film").touch()
    with golden.raises(SystemExit, "film"):
        node.put()
    assert node.log == []


def test_what_is_mounted_by_hand_is_taken_on_from_its_own_source_only(node: Node) -> None:
    node.mounts["nfs4"] = "old:/media"
    node.tell()
    with golden.raises(SystemExit, "old:/media"):
        node.put()
    node.mounts["nfs4"] = MEDIA
    node.tell()
    node.put()
    assert node.in_force() and "start media.automount" not in node.log, "it is on demand after the next boot"
    (node.units / "media.mount").write_text("[Mount]\n")
    with golden.raises(SystemExit, "media.mount"):
        node.put("nas:/other")


def test_what_uses_it_is_named_and_keeps_it(node: Node) -> None:
    node.put()
    labels = {"com.docker.swarm.service.name": "shop_web"}
    mounts = [{"Type": "bind", "Source": f"{node.path}/films"}]
    node.containers = [
        {"Name": "/shop_web.1.x", "Config": {"Labels": labels}, "Mounts": mounts},
        {"Name": "/other", "Config": {"Labels": None}, "Mounts": [{"Source": f"{node.path}-2"}, {"Type": "tmpfs"}]},
    ]
    node.process(7, "/dev/null", f"{node.path}/films/a")
    node.process(8, f"{node.path}/films/a", namespace="mnt:[2]")
    for change in (node.remove, lambda: node.put("nas:/other")):
        with golden.raises(SystemExit, "7", "backup", "shop_web"):
            change()
    assert node.in_force()


def test_nothing_is_left_without_the_setting(node: Node) -> None:
    node.put()
    node.remove()
    assert node.mounts == {} and [file for file in node.units.rglob("*") if file.is_file()] == []
    assert not Path(node.path).exists(), "a container that wants the folder does not start"
    node.remove()


def test_somebody_s_own_mount_is_left_alone(node: Node) -> None:
    node.mounts["nfs4"] = MEDIA
    node.tell()
    node.remove()
    assert node.mounts and node.log == []
