"""GlusterFS on a node: a server keeps its identity when it loses a disk, and volumes keep their data."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.host.features import glusterfs
from proxmox_swarm.host.remote.features import gluster_server, gluster_volume
from proxmox_swarm.host.remote.shared import packages, polling
from proxmox_swarm.host.target import Target
from tests import golden
from tests.unit.host.fake_host import FakeHost, Response

SERVERS = {"infra-1": "10.0.12.40", "infra-2": "10.0.12.41", "infra-3": "10.0.12.42"}
BRICKS = tuple(f"{address}:/data/shared/brick" for address in SERVERS.values())
VOLUME = glusterfs.Volume("shared", BRICKS, (*SERVERS.values(), "10.0.12.30"))
TARGET = Target("infra-1", "10.0.4.40", "ops", "ssh-ed25519 AAAA")


class GlusterHost(FakeHost):
    """A host with glusterd. ``volume_exists`` is whether the other servers have the volume."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(root, monkeypatch)
        self.programs |= {"glusterd --version": "glusterfs 11.1", "gluster": self.gluster}
        self.volume_exists, self.refusals, self.resets = False, 0, 0
        self.bricks: set[Path] = set()
        server = glusterfs.Server("infra-1", str(root / "data"), SERVERS, {"shared": str(root / "data/shared/brick")})
        self.args = glusterfs._args(server)
        self.args["files"] = {f"{root}{path}": text for path, text in self.args["files"].items()}
        self.brick = root / "data/shared/brick"

    def gluster(self, *words: str) -> Response:
        if "reset-brick" in words and words[-1] == "force":
            self.resets += 1
            if self.refusals:
                self.refusals -= 1
                return 1, "", "Host not connected"
            self.bricks.add(self.brick)
        return ""

    def apply(self) -> list[str]:
        return list(gluster_server.main({**self.args, "action": "apply", "timeout": 1}))

    def is_applied(self) -> bool:
        return not gluster_server.main({**self.args, "action": "check"})


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> GlusterHost:
    fake = GlusterHost(tmp_path, monkeypatch)
    for name, value in {
        "OTHERS": tmp_path / "var",
        "exists_on_peer": lambda *_: fake.volume_exists,
        "is_brick": fake.bricks.__contains__,
        "PEER_TIMEOUT": 0,
    }.items():
        monkeypatch.setattr(gluster_server, name, value)
    monkeypatch.setattr(packages, "need", lambda *_: None)
    monkeypatch.setattr(polling.time, "sleep", lambda _: None)
    return fake


def test_peers_are_configured_before_glusterd_starts(node: GlusterHost) -> None:
    assert node.apply() == [] and node.unit_actions == ["stop", "start"] and not node.resets
    state = node.root / "data/glusterd"
    assert (state / "glusterd.info").read_text() == f"UUID={glusterfs.identity('infra-1')}\noperating-version=110000\n"
    peers = {file.name: file.read_text() for file in (state / "peers").iterdir()}
    assert peers == {
        uuid: f"uuid={uuid}\nstate=3\nhostname1={SERVERS[name]}\n"
        for name in ("infra-2", "infra-3")
        for uuid in [glusterfs.identity(name)]
    }
    assert {file.stat().st_mode & 0o777 for file in state.rglob("*") if file.is_file()} == {0o600}
    assert f"working-directory {state}\n" in (node.root / glusterfs.SETUP[1:]).read_text()


def test_an_unchanged_server_is_not_restarted_and_a_manual_edit_is_detected(node: GlusterHost) -> None:
    node.apply()
    node.bricks.add(node.brick)
    node.commands.clear()
    node.apply()
    assert node.unit_actions == ["start"] and not node.resets and node.is_applied()
    info = node.root / "data/glusterd/glusterd.info"
    info.write_text(info.read_text().replace("UUID=", "UUID=0"))
    assert not node.is_applied()


def test_only_a_lost_brick_is_reset(node: GlusterHost) -> None:
    node.volume_exists = True
    assert node.apply() == ["shared"] and node.resets == 1
    assert node.apply() == [] and node.resets == 1


def test_a_brick_is_not_healthy_until_its_reset_succeeds(node: GlusterHost) -> None:
    node.volume_exists, node.refusals = True, 2
    with golden.raises(SystemExit, "Host not connected"):
        node.apply()
    node.bricks.add(node.brick)  # created by the failed attempt
    assert not node.is_applied()
    (node.brick / "half").touch()
    node.refusals = 0
    assert node.apply() == ["shared"] and node.is_applied()


def test_unmanaged_files_and_volumes_are_refused(node: GlusterHost) -> None:
    node.volume_exists = True
    node.brick.mkdir(parents=True)
    (node.brick / "letter").touch()
    with golden.raises(SystemExit, "shared"):
        node.apply()
    (node.root / "var/vols/media").mkdir(parents=True)
    other = {**node.args, "files": {f"{node.root}/elsewhere": ""}, "action": "apply", "timeout": 1}
    with golden.raises(SystemExit, "media"):
        gluster_server.main(other)


def test_remove_stops_the_server_and_keeps_the_bricks(node: GlusterHost) -> None:
    node.apply()
    (node.brick / "page").touch()
    gluster_server.main({**node.args, "action": "remove"})
    assert not node.active and not any(Path(path).exists() for path in node.args["files"])
    assert (node.brick / "page").exists() and (node.root / "data/glusterd/glusterd.info").exists()


class Pool:
    """A fake server pool: one volume, its number of mounts and the unhealed entries of each brick."""

    def __init__(self) -> None:
        self.log: list[str] = []
        self.refusals, self.mounts, self.running = 0, 0, True
        #: The numbers of servers that have started the volume and that are offline.
        self.started, self.offline = 0, 0
        self.state: str | None = None
        self.options: dict[str, str] = {}
        self.copies = dict.fromkeys(BRICKS, "0")

    def gluster(self, *words: str) -> str:
        command = " ".join(words)
        if words[0] == "pool":
            if not self.running:
                raise SystemExit("Connection failed")
            others = "".join(f"u{n}\t10.0.12.4{n}\tConnected \n" for n in range(2, 4 - self.offline))
            return f"UUID Hostname State\nu1\tlocalhost \tConnected \n{others}"
        if command == "--xml volume info":
            return f"<cliOutput><volInfo><volumes>{self.volume()}</volumes></volInfo></cliOutput>"
        if command == "--xml volume status shared":
            if self.started < 3 - self.offline:
                raise SystemExit("Staging failed on 10.0.12.41. Error: Volume shared is not started")
            nodes = "".join(f"<node><path>/b</path><status>{int(n < self.started)}</status></node>" for n in range(3))
            return f"<cliOutput>{nodes}<node><path>localhost</path><status>1</status></node></cliOutput>"
        if command.endswith("client-list"):
            return f"Name   count\nfuse   {self.mounts}\nglustershd   3\n" if self.mounts else "Name count\n"
        if command.endswith("info summary"):
            rows = "".join(
                f"<brick><name>{name}</name><status>{'Connected' if unhealed.isdigit() else unhealed}</status>"
                f"<totalNumberOfEntries>{unhealed}</totalNumberOfEntries></brick>"
                for name, unhealed in self.copies.items()
            )
            return f"<cliOutput><healInfo><bricks>{rows}</bricks></healInfo></cliOutput>"
        self.log.append(words[1])
        if words[1] == "create" and self.refusals:
            self.refusals -= 1
            raise SystemExit("Host 10.0.12.41 is not in 'Peer in Cluster' state")
        if words[1] == "set":
            self.options |= dict(zip(words[3::2], words[4::2], strict=True))
        if words[1] == "start":
            self.started = min(self.started + 2, 3 - self.offline)  # a server that connects late needs another start
        elif words[1] == "stop":
            self.started = 0
        self.state = {"create": "Created", "start": "Started", "stop": "Stopped"}.get(words[1], self.state)
        return ""

    def volume(self) -> str:
        if self.state is None:
            return ""
        bricks = "".join(f'<brick uuid="u{n}">{b}<name>{b}</name></brick>' for n, b in enumerate(BRICKS, 1))
        options = "".join(f"<option><name>{k}</name><value>{v}</value></option>" for k, v in self.options.items())
        status = f"<name>shared</name><statusStr>{self.state}</statusStr>"
        return f"<volume>{status}<bricks>{bricks}</bricks><options>{options}</options></volume>"

    def run_action(self, action: str, **kwargs: Any) -> dict[str, Any]:
        args = {
            "action": action,
            "name": "shared",
            "bricks": sorted(BRICKS),
            "options": VOLUME.options,
            "folders": [],
            **kwargs,
        }
        return gluster_volume.main(args)


@pytest.fixture
def pool(monkeypatch: pytest.MonkeyPatch) -> Pool:
    fake = Pool()
    monkeypatch.setattr(gluster_volume, "gluster", fake.gluster)
    monkeypatch.setattr(gluster_volume.time, "sleep", lambda _: None)
    return fake


def test_a_volume_is_created_once_the_peers_are_connected(pool: Pool) -> None:
    pool.refusals = 2
    pool.run_action("apply")
    assert pool.log == ["create", "create", "create", "set", "start", "start"]
    assert pool.run_action("check") == []
    assert pool.options["auth.allow"] == "10.0.12.30,10.0.12.40,10.0.12.41,10.0.12.42", "only the nodes"
    assert (pool.options["cluster.quorum-type"], pool.options["cluster.server-quorum-type"]) == ("auto", "server")
    pool.log.clear()
    pool.run_action("apply")
    assert pool.log == []
    pool.options["auth.allow"] = "*"
    assert pool.run_action("check") == ["shared"]
    with golden.raises(SystemExit, "10.0.12.99:/b"):
        pool.run_action("apply", bricks=["10.0.12.99:/b"])


def test_a_volume_that_only_some_servers_run_is_started_on_all(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    pool.run_action("apply")
    pool.started = 2
    assert pool.run_action("check") == ["shared"]
    assert pool.run_action("apply") == 3
    monkeypatch.setattr(gluster_volume, "CONNECT_TIMEOUT", 0.1)
    pool.offline, pool.started = 1, 2
    assert pool.run_action("apply") == 2, "an offline node gets the change when it returns"


def test_a_mounted_volume_is_not_stopped_and_a_stopped_volume_is_not_recreated(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gluster_volume, "UNMOUNT_TIMEOUT", 0)
    pool.run_action("apply")
    pool.mounts = 2
    with golden.raises(SystemExit, "2"):
        pool.run_action("remove")
    assert pool.state == "Started"
    pool.mounts = 0
    pool.run_action("remove")
    pool.run_action("remove")
    assert pool.log[-1] == "stop" and pool.log.count("stop") == 1
    pool.run_action("apply")
    assert pool.state == "Started" and pool.log.count("create") == 1


@pytest.mark.parametrize(
    ("copies", "found"),
    [
        (("0", "0", "0"), ([], 0)),
        (("3", "2", "0"), ([], 5)),
        (("0", "0", "Transport endpoint is not connected"), ([BRICKS[2]], 0)),
        (("gone", "7", "7"), ([], 0)),  # its own brick is down, so the others have all the data
    ],
)
def test_the_healing_status_reports_offline_bricks_and_unhealed_entries(
    pool: Pool, copies: tuple[str, ...], found: Any
) -> None:
    pool.run_action("apply")
    pool.copies = dict(zip(BRICKS, copies, strict=True))
    assert pool.run_action("copying") == tuple(found)
    pool.running = False
    assert pool.run_action("copying") == ([], 0)


@pytest.fixture
def wait_for_healing(monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """Run ``wait_for_healing`` on a series of statuses, repeating the last one, and return its messages."""

    def wait(*statuses: tuple[list[str], int]) -> list[str]:
        now, remaining, messages = [0.0], list(statuses), list[str]()
        clock = Clock(lambda: now[0], lambda seconds: now.__setitem__(0, now[0] + seconds))
        monkeypatch.setattr(glusterfs, "Deadline", type("D", (), {"after": lambda s: Deadline.after(s, clock)}))
        monkeypatch.setattr(glusterfs.time, "sleep", clock.sleep)
        monkeypatch.setattr(glusterfs, "connect", lambda *_: nullcontext())
        monkeypatch.setattr(glusterfs, "_copying", lambda _: remaining.pop(0) if len(remaining) > 1 else remaining[0])
        glusterfs.wait_for_healing(TARGET, 10, messages.append)
        return messages

    return wait


def test_the_wait_for_healing_times_out_only_without_progress(wait_for_healing: Callable[..., list[str]]) -> None:
    slow_progress = [([], count) for count in range(50, 0, -1)]
    golden.check(wait_for_healing(*slow_progress, ([], 0))[0], "GlusterFS", "50")
    with golden.raises(HostError, "10 s"):
        wait_for_healing(*[([], 2), ([], 3)] * 20, ([], 2))
    with golden.raises(HostError, "10.0.12.41:/b"):
        wait_for_healing((["10.0.12.41:/b"], 0))


def test_the_wait_for_healing_skips_an_offline_server(monkeypatch: pytest.MonkeyPatch) -> None:
    def connect(*_: object) -> None:
        raise Unreachable("connecting by SSH", target="infra-1")

    monkeypatch.setattr(glusterfs, "connect", connect)
    glusterfs.wait_for_healing(TARGET, 10, pytest.fail)
