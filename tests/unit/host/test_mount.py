"""A network mount on a node is mounted on demand, never hides or loses files, and does not stop dockerd."""

from __future__ import annotations

import json
import socket
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.host.features import mount as host_mount
from proxmox_swarm.host.features.mount import Mount, units
from proxmox_swarm.host.remote.features import mount as remote
from proxmox_swarm.host.remote.shared import packages
from tests import golden
from tests.unit.host.fake_host import FakeHost, Response

MEDIA = "nas:/export/media"
#: A placeholder connection. `Node.run_feature` ignores it.
CONN: Any = None


class MountHost(FakeHost):
    """A fake systemd, kernel and engine. ``mount_error`` is the mount unit's result, or "" on success."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(root, monkeypatch)
        self.units, self.processes, self.keys = root / "units", root / "proc", root / "keys"
        self.path = str(root / "media")
        self.mounts: dict[str, str] = {}
        self.mount_error, self.containers = "", list[dict[str, Any]]()
        self.journal = "mount.nfs: access denied by server"
        self.programs |= {
            "systemd-escape": lambda *words: "media." + words[1].rpartition("=")[2],
            "docker": lambda verb, *_: "c1 c2" if verb == "ps" and self.containers else json.dumps(self.containers),
            "journalctl": lambda *_: self.journal,
            "systemctl is-active": "active",
            "systemctl show": lambda *_: f"{self.mount_error}\n0123456789abcdef",
        }
        self.log: list[str] = []  # the systemctl commands that change something
        self.installed: list[tuple[object, ...]] = []
        self.units.mkdir()
        self.process(1, self.path)
        (self.processes / "self").symlink_to("1")
        self.write_mountinfo()

    def process(self, number: int, *files: str, namespace: str = "mnt:[1]") -> None:
        """Add a process with open files."""
        folder = self.processes / str(number)
        (folder / "fd").mkdir(parents=True)
        (folder / "ns").mkdir()
        (folder / "ns/mnt").symlink_to(namespace)
        (folder / "cwd").symlink_to("/")
        (folder / "comm").write_text("backup\n")
        for index, file in enumerate(files if number > 1 else ()):
            (folder / "fd" / str(index)).symlink_to(file)

    def write_mountinfo(self) -> None:
        """Write the kernel's mount table, which escapes spaces in octal."""
        rows = [
            f"30 1 0:{n} / {self.path} rw,relatime shared:1 - {kind} {source} rw"
            for n, (kind, source) in enumerate(self.mounts.items())
        ]
        (self.processes / "1/mountinfo").write_text("".join(f"{row}\n" for row in rows))

    def respond(self, *words: str) -> Response:
        response = super().respond(*words)
        self.write_mountinfo()
        return response

    def run_feature(self, _conn: Any, name: str, action: str, args: dict[str, Any], **_: Any) -> dict[str, Any]:
        """Pass the arguments through JSON, as on a real node."""
        assert name == "mount"
        return remote.main(json.loads(json.dumps({**args, "action": action})))

    def systemctl(self, *words: str) -> Response:
        verb, names = words[0], words[1:]
        links = [
            self.units / kind / "media.automount" for kind in ("docker.service.requires", "remote-fs.target.wants")
        ]
        if verb == "is-enabled":
            return 0 if all(link.is_symlink() for link in links) else 1, "", ""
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
            assert not self.mounts, "systemd refuses an automount on top of a mount"
            Path(self.path).mkdir(exist_ok=True)
            self.mounts["autofs"] = "systemd-1"
        elif verb == "start" and self.mount_error:
            return 1, "", ""
        elif verb == "start":
            source_line = next(
                line for line in (self.units / "media.mount").read_text().splitlines() if line.startswith("What=")
            )
            self.mounts["nfs4"] = source_line.removeprefix("What=").replace("%%", "%").replace(" ", "\\040")
        return ""

    def apply(self, source: str = MEDIA, kind: str = "nfs", **fields: Any) -> str:
        return host_mount.apply(CONN, Mount(source, self.path, kind, **fields), install_timeout=5)

    def is_applied(self, source: str = MEDIA, kind: str = "nfs", **fields: Any) -> bool:
        return not host_mount.check(CONN, Mount(source, self.path, kind, **fields))

    def remove(self) -> None:
        host_mount.remove(CONN, self.path)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MountHost:
    fake = MountHost(tmp_path, monkeypatch)
    fake.patch(remote, UNITS=fake.units, PROCESSES=fake.processes, BUSY_TIMEOUT=0.0, LOCK=tmp_path / "lock")
    monkeypatch.setattr(packages, "need", lambda *args: fake.installed.append(args[:3]))
    monkeypatch.setattr(host_mount, "run_feature", fake.run_feature)
    monkeypatch.setattr(host_mount, "KEYS", str(fake.keys))
    return fake


def test_percent_signs_are_escaped_in_a_mount_unit() -> None:
    text = units(Mount("nas:/volume1/100% family photos", "/mnt/photos", "nfs", "ro,context=a:b%c"))["mount"]
    assert "\nWhat=nas:/volume1/100%% family photos\nWhere=/mnt/photos\nType=nfs\nOptions=ro,context=a:b%%c\n" in text
    assert "Options=" not in units(Mount(MEDIA, "/mnt/media", "nfs"))["mount"]


def test_the_nfs_units_match_the_units_on_deployed_nodes() -> None:
    """Any difference would update every node, and everything that uses the mount would have to stop."""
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


def test_apply_creates_an_automount_and_is_idempotent(node: MountHost) -> None:
    assert node.apply() == "" and node.is_applied() and not node.is_applied("other:/media")
    assert node.mounts == {"autofs": "systemd-1", "nfs4": MEDIA}
    node.log.clear()
    node.apply()
    assert node.log == ["reset-failed media.mount", "start media.mount"]


def test_a_source_with_spaces_shows_no_drift(node: MountHost) -> None:
    node.apply("nas:/family photos 100%")
    assert node.is_applied("nas:/family photos 100%")


def test_an_offline_server_is_tolerated_and_a_refused_mount_is_an_error(node: MountHost) -> None:
    node.mount_error = "timeout"
    assert "access denied" in node.apply()
    assert node.is_applied(), "accessing the folder retries the mount"
    node.remove()
    node.mount_error = "exit-code"
    with golden.raises(SystemExit, "mount.nfs: access denied by server", "os.mounts"):
        node.apply()
    assert node.mounts == {} and [*node.units.glob("media.*")] == [], "it is removed completely"


def test_a_glusterfs_or_ceph_mount_failure_is_an_error_only_if_a_server_is_reachable(
    node: MountHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    probed, online = list[tuple[str, int]](), {"g3"}

    def connect(address: tuple[str, int], timeout: float) -> socket.socket:
        probed.append(address)
        if address[0] not in online:
            raise ConnectionRefusedError
        return socket.socket()

    monkeypatch.setattr(remote.socket, "create_connection", connect)
    volume: dict[str, Any] = {"source": "g1:/media", "kind": "glusterfs", "options": "ro,backup-volfile-servers=g2:g3"}
    node.mount_error = "exit-code"
    with golden.raises(SystemExit, "os.mounts"):
        node.apply(**volume)
    assert probed == [("g1", 24007), ("g2", 24007), ("g3", 24007)]
    online.clear()
    assert "access denied" in node.apply(**volume), "a node joins even if its servers are offline"
    online.add("10.0.0.2")
    probed.clear()
    with pytest.raises(SystemExit):
        node.apply("10.0.0.1,[fd00::2]:3300,10.0.0.2:/", "ceph", client="swarm", key="one")
    assert probed == [("10.0.0.1", 6789), ("fd00::2", 3300), ("10.0.0.2", 6789)]
    assert node.is_applied(**volume) and node.installed[0] == ("mount.glusterfs", {"deb": "glusterfs-client"}, 5)


def test_a_mount_error_omits_unrelated_keyring_warnings(node: MountHost) -> None:
    noise = "auth: unable to find a keyring on /etc/ceph/keyring"
    fs: dict[str, Any] = {"source": "10.0.0.1:/", "kind": "ceph", "client": "swarm", "key": "one"}
    node.mount_error, node.journal = "timeout", noise
    golden.check(node.apply(**fs))
    node.remove()
    node.mount_error, node.journal = "exit-code", f"mount error 2 = No such file or directory\n{noise}"
    with golden.raises(SystemExit, "mount error 2 = No such file or directory", "os.mounts"):
        node.apply(**fs)


def test_a_key_is_in_a_file_that_only_root_reads(node: MountHost) -> None:
    fs: dict[str, Any] = {"source": "10.0.0.1,10.0.0.2:/", "kind": "ceph", "client": "swarm"}
    node.apply(**fs, key="one==", options="noatime")
    [file] = node.keys.iterdir()
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("one==", 0o600)
    text = (node.units / "media.mount").read_text()
    assert f"\nType=ceph\nOptions=recover_session=clean,mount_timeout=20,noatime,name=swarm,secretfile={file}\n" in text
    assert "one==" not in text
    assert node.is_applied(**fs, key="one==", options="noatime") and not node.is_applied(**fs, key="two==")
    node.apply(**fs, key="two==")
    assert file.read_text() == "two==" and node.log.count("stop media.mount media.automount") == 1
    node.mount_error = "exit-code"
    with pytest.raises(SystemExit):
        node.apply(**fs, key="wrong")
    assert file.read_text() == "two==", "unchanged"
    assert "two==" not in repr(Mount(MEDIA, "/mnt/a", "ceph", key="two=="))
    node.remove()
    assert not node.keys.exists()


def test_a_failed_change_is_rolled_back(node: MountHost) -> None:
    node.apply()
    node.mount_error = "exit-code"
    with pytest.raises(SystemExit, match="access denied"):
        node.apply("nas:/nothing")
    node.mount_error = ""
    assert node.is_applied() and node.apply() == ""


def test_a_non_empty_mount_point_is_refused(node: MountHost) -> None:
    Path(node.path).mkdir()
    (Path(node.path) / "film").touch()
    with golden.raises(SystemExit, "film"):
        node.apply()
    assert node.log == []


def test_a_manual_mount_is_adopted_only_if_its_source_matches(node: MountHost) -> None:
    node.mounts["nfs4"] = "old:/media"
    node.write_mountinfo()
    with golden.raises(SystemExit, "old:/media"):
        node.apply()
    node.mounts["nfs4"] = MEDIA
    node.write_mountinfo()
    node.apply()
    assert node.is_applied() and "start media.automount" not in node.log, "the automount starts at the next boot"
    (node.units / "media.mount").write_text("[Mount]\n")
    with golden.raises(SystemExit, "media.mount"):
        node.apply("nas:/other")


def test_a_busy_mount_is_kept_and_the_error_names_its_users(node: MountHost) -> None:
    node.apply()
    labels = {"com.docker.swarm.service.name": "shop_web"}
    mounts = [{"Type": "bind", "Source": f"{node.path}/films"}]
    node.containers = [
        {"Name": "/shop_web.1.x", "Config": {"Labels": labels}, "Mounts": mounts},
        {"Name": "/other", "Config": {"Labels": None}, "Mounts": [{"Source": f"{node.path}-2"}, {"Type": "tmpfs"}]},
    ]
    node.process(7, "/dev/null", f"{node.path}/films/a")
    node.process(8, f"{node.path}/films/a", namespace="mnt:[2]")
    for change in (node.remove, lambda: node.apply("nas:/other")):
        with golden.raises(SystemExit, "7", "backup", "shop_web"):
            change()
    assert node.is_applied()


def test_remove_deletes_the_units_and_the_mount_point(node: MountHost) -> None:
    node.apply()
    node.remove()
    assert node.mounts == {} and [file for file in node.units.rglob("*") if file.is_file()] == []
    assert not Path(node.path).exists(), "a container that needs the folder does not start"
    node.remove()


def test_remove_keeps_an_unmanaged_mount(node: MountHost) -> None:
    node.mounts["nfs4"] = MEDIA
    node.write_mountinfo()
    node.remove()
    assert node.mounts and node.log == []
