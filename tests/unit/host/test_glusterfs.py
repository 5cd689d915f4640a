"""GlusterFS on a node: the same server whatever becomes of its disks, and volumes that lose nothing."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.host.features import glusterfs
from proxmox_swarm.host.remote.features import gluster_server, gluster_volume
from proxmox_swarm.host.remote.shared import commands, packages, polling
from proxmox_swarm.host.target import Target
from tests import golden

SERVERS = {"infra-1": "10.0.12.40", "infra-2": "10.0.12.41", "infra-3": "10.0.12.42"}
BRICKS = tuple(f"{address}:/data/shared/brick" for address in SERVERS.values())
VOLUME = glusterfs.Volume("shared", BRICKS, (*SERVERS.values(), "10.0.12.30"))
TARGET = Target("infra-1", "10.0.4.40", "ops", "ssh-ed25519 AAAA")


class Node:
    """A node's systemd and glusterd. ``made`` says whether the other servers have the volume."""

    def __init__(self, root: Path) -> None:
        self.root, self.log = root, list[str]()
        self.active, self.made = False, False
        self.refusals = 0
        self.bricks: set[Path] = set()
        server = glusterfs.Server("infra-1", str(root / "data"), SERVERS, {"shared": str(root / "data/shared/brick")})
        self.args = glusterfs._args(server)
        self.args["files"] = {f"{root}{path}": text for path, text in self.args["files"].items()}
        self.brick = root / "data/shared/brick"

    def run(self, *argv: str, timeout: float = 120) -> subprocess.CompletedProcess[str]:
        code, out = 0, ""
        if argv[:2] == ("glusterd", "--version"):
            out = "glusterfs 11.1"
        elif argv[0] == "systemctl":
            if argv[1] in ("start", "stop", "disable"):
                self.log.append(argv[1])
                self.active = argv[1] == "start"
            out = "active" if self.active else "inactive"
        elif "reset-brick" in argv and argv[-1] == "force":
            self.log.append("renew")
            code, self.refusals = (1, self.refusals - 1) if self.refusals else (0, 0)
            if not code:
                self.bricks.add(self.brick)
        return subprocess.CompletedProcess(argv, code, out, "Host not connected" if code else "")

    def put(self) -> list[str]:
        return list(gluster_server.main({**self.args, "action": "apply", "timeout": 1}))

    def in_force(self) -> bool:
        return not gluster_server.main({**self.args, "action": "check"})


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    there = Node(tmp_path)
    for name, value in {
        "run": there.run,
        "OTHERS": tmp_path / "var",
        "exists_on_peer": lambda *_: there.made,
        "is_brick": there.bricks.__contains__,
        "PEER_TIMEOUT": 0,
    }.items():
        monkeypatch.setattr(gluster_server, name, value)
    monkeypatch.setattr(commands, "run", there.run)
    monkeypatch.setattr(packages, "need", lambda *_: None)
    monkeypatch.setattr(polling.time, "sleep", lambda _: None)
    return there


def test_servers_know_each_other_before_they_start(node: Node) -> None:
    assert node.put() == [] and node.log == ["stop", "start"]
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


def test_what_is_in_force_is_not_restarted_and_a_hand_edit_is_seen(node: Node) -> None:
    node.put()
    node.bricks.add(node.brick)
    node.log.clear()
    node.put()
    assert node.log == ["start"] and node.in_force()
    info = node.root / "data/glusterd/glusterd.info"
    info.write_text(info.read_text().replace("UUID=", "UUID=0"))
    assert not node.in_force()


def test_a_lost_copy_is_made_anew_and_one_that_is_there_never(node: Node) -> None:
    node.made = True
    assert node.put() == ["shared"] and node.log.count("renew") == 1
    assert node.put() == [] and node.log.count("renew") == 1


def test_a_copy_is_not_taken_for_whole_before_the_others_know_what_it_lacks(node: Node) -> None:
    node.made, node.refusals = True, 2
    with golden.raises(SystemExit, "Host not connected"):
        node.put()
    node.bricks.add(node.brick)  # by the attempt that failed
    assert not node.in_force()
    (node.brick / "half").touch()
    node.refusals = 0
    assert node.put() == ["shared"] and node.in_force()


def test_somebody_s_files_and_servers_are_left_alone(node: Node) -> None:
    node.made = True
    node.brick.mkdir(parents=True)
    (node.brick / "letter").touch()
    with golden.raises(SystemExit, "shared"):
        node.put()
    (node.root / "var/vols/media").mkdir(parents=True)
    other = {**node.args, "files": {f"{node.root}/elsewhere": ""}, "action": "apply", "timeout": 1}
    with golden.raises(SystemExit, "media"):
        gluster_server.main(other)


def test_copies_stay_when_it_is_stopped(node: Node) -> None:
    node.put()
    (node.brick / "page").touch()
    gluster_server.main({**node.args, "action": "remove"})
    assert not node.active and not any(Path(path).exists() for path in node.args["files"])
    assert (node.brick / "page").exists() and (node.root / "data/glusterd/glusterd.info").exists()


class Pool:
    """The servers' word: a volume, how often it is mounted, what each copy lacks."""

    def __init__(self) -> None:
        self.log: list[str] = []
        self.refusals, self.mounts, self.runs = 0, 0, True
        #: servers that have heard of the last start, and those that are away
        self.heard, self.away = 0, 0
        self.state: str | None = None
        self.options: dict[str, str] = {}
        self.copies = dict.fromkeys(BRICKS, "0")

    def gluster(self, *words: str) -> str:
        said = " ".join(words)
        if words[0] == "pool":
            if not self.runs:
                raise SystemExit("Connection failed")
            others = "".join(f"u{n}\t10.0.12.4{n}\tConnected \n" for n in range(2, 4 - self.away))
            return f"UUID Hostname State\nu1\tlocalhost \tConnected \n{others}"
        if said == "--xml volume info":
            return f"<cliOutput><volInfo><volumes>{self.volume()}</volumes></volInfo></cliOutput>"
        if said == "--xml volume status shared":
            if self.heard < 3 - self.away:
                raise SystemExit("Staging failed on 10.0.12.41. Error: Volume shared is not started")
            nodes = "".join(f"<node><path>/b</path><status>{int(n < self.heard)}</status></node>" for n in range(3))
            return f"<cliOutput>{nodes}<node><path>localhost</path><status>1</status></node></cliOutput>"
        if said.endswith("client-list"):
            return f"Name   count\nfuse   {self.mounts}\nglustershd   3\n" if self.mounts else "Name count\n"
        if said.endswith("info summary"):
            rows = "".join(
                f"<brick><name>{name}</name><status>{'Connected' if lacks.isdigit() else lacks}</status>"
                f"<totalNumberOfEntries>{lacks}</totalNumberOfEntries></brick>"
                for name, lacks in self.copies.items()
            )
            return f"<cliOutput><healInfo><bricks>{rows}</bricks></healInfo></cliOutput>"
        self.log.append(words[1])
        if words[1] == "create" and self.refusals:
            self.refusals -= 1
            raise SystemExit("Host 10.0.12.41 is not in 'Peer in Cluster' state")
        if words[1] == "set":
            self.options |= dict(zip(words[3::2], words[4::2], strict=True))
        if words[1] == "start":
            self.heard = min(self.heard + 2, 3 - self.away)  # one has connected meanwhile, and has to be told
        elif words[1] == "stop":
            self.heard = 0
        self.state = {"create": "Created", "start": "Started", "stop": "Stopped"}.get(words[1], self.state)
        return ""

    def volume(self) -> str:
        if self.state is None:
            return ""
        bricks = "".join(f'<brick uuid="u{n}">{b}<name>{b}</name></brick>' for n, b in enumerate(BRICKS, 1))
        options = "".join(f"<option><name>{k}</name><value>{v}</value></option>" for k, v in self.options.items())
        status = f"<name>shared</name><statusStr>{self.state}</statusStr>"
        return f"<volume>{status}<bricks>{bricks}</bricks><options>{options}</options></volume>"

    def do(self, action: str, **more: Any) -> dict[str, Any]:
        args = {
            "action": action,
            "name": "shared",
            "bricks": sorted(BRICKS),
            "options": VOLUME.options,
            "folders": [],
            **more,
        }
        return gluster_volume.main(args)


@pytest.fixture
def pool(monkeypatch: pytest.MonkeyPatch) -> Pool:
    there = Pool()
    monkeypatch.setattr(gluster_volume, "gluster", there.gluster)
    monkeypatch.setattr(gluster_volume.time, "sleep", lambda _: None)
    return there


def test_a_volume_is_made_once_its_servers_know_each_other(pool: Pool) -> None:
    pool.refusals = 2
    pool.do("apply")
    assert pool.log == ["create", "create", "create", "set", "start", "start"]
    assert pool.do("check") == []
    assert pool.options["auth.allow"] == "10.0.12.30,10.0.12.40,10.0.12.41,10.0.12.42", "the nodes, and nobody else"
    assert (pool.options["cluster.quorum-type"], pool.options["cluster.server-quorum-type"]) == ("auto", "server")
    pool.log.clear()
    pool.do("apply")
    assert pool.log == []
    pool.options["auth.allow"] = "*"
    assert pool.do("check") == ["shared"]
    with golden.raises(SystemExit, "10.0.12.99:/b"):
        pool.do("apply", bricks=["10.0.12.99:/b"])


def test_a_volume_that_only_some_servers_run_is_started_on_all(pool: Pool, monkeypatch: pytest.MonkeyPatch) -> None:
    pool.do("apply")
    pool.heard = 2
    assert pool.do("check") == ["shared"]
    assert pool.do("apply") == 3
    monkeypatch.setattr(gluster_volume, "CONNECT_TIMEOUT", 0.1)
    pool.away, pool.heard = 1, 2
    assert pool.do("apply") == 2, "one that is down hears of it when it is back"


def test_a_volume_in_use_is_not_stopped_and_a_stopped_one_starts_with_its_files(
    pool: Pool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gluster_volume, "UNMOUNT_TIMEOUT", 0)
    pool.do("apply")
    pool.mounts = 2
    with golden.raises(SystemExit, "2"):
        pool.do("remove")
    assert pool.state == "Started"
    pool.mounts = 0
    pool.do("remove")
    pool.do("remove")
    assert pool.log[-1] == "stop" and pool.log.count("stop") == 1
    pool.do("apply")
    assert pool.state == "Started" and pool.log.count("create") == 1


@pytest.mark.parametrize(
    ("copies", "found"),
    [
        (("0", "0", "0"), ([], 0)),
        (("3", "2", "0"), ([], 5)),
        (("0", "0", "Transport endpoint is not connected"), ([BRICKS[2]], 0)),
        (("gone", "7", "7"), ([], 0)),  # its own: the others have all there is
    ],
)
def test_a_server_is_needed_while_others_lack_files(pool: Pool, copies: tuple[str, ...], found: Any) -> None:
    pool.do("apply")
    pool.copies = dict(zip(BRICKS, copies, strict=True))
    assert pool.do("copying") == tuple(found)
    pool.runs = False
    assert pool.do("copying") == ([], 0)


@pytest.fixture
def waiting(monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """Wait for what is told, one after the other and the last for ever; what was said meanwhile."""

    def wait(*told: tuple[list[str], int]) -> list[str]:
        now, left, said = [0.0], list(told), list[str]()
        clock = Clock(lambda: now[0], lambda seconds: now.__setitem__(0, now[0] + seconds))
        monkeypatch.setattr(glusterfs, "Deadline", type("D", (), {"after": lambda s: Deadline.after(s, clock)}))
        monkeypatch.setattr(glusterfs.time, "sleep", clock.sleep)
        monkeypatch.setattr(glusterfs, "connect", lambda *_: nullcontext())
        monkeypatch.setattr(glusterfs, "_copying", lambda _: left.pop(0) if len(left) > 1 else left[0])
        glusterfs.wait_for_healing(TARGET, 10, said.append)
        return said

    return wait


def test_a_long_copy_is_waited_for_as_long_as_it_moves(waiting: Callable[..., list[str]]) -> None:
    hours = [([], count) for count in range(50, 0, -1)]
    golden.check(waiting(*hours, ([], 0))[0], "GlusterFS", "50")
    with golden.raises(HostError, "10 s"):
        waiting(*[([], 2), ([], 3)] * 20, ([], 2))
    with golden.raises(HostError, "10.0.12.41:/b"):
        waiting((["10.0.12.41:/b"], 0))


def test_a_server_that_is_down_already_has_no_part_in_it(monkeypatch: pytest.MonkeyPatch) -> None:
    def connect(*_: object) -> None:
        raise Unreachable("connecting by SSH", target="infra-1")

    monkeypatch.setattr(glusterfs, "connect", connect)
    glusterfs.wait_for_healing(TARGET, 10, pytest.fail)
