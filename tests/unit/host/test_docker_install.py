"""Docker installation: the remote program, with fakes of apt and systemd, and its caller."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.host import docker_install as caller
from proxmox_swarm.host import files, state
from proxmox_swarm.host.remote import docker_install, host_state
from proxmox_swarm.host.remote.shared import apt, packages
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.state import HostSpec
from proxmox_swarm.host.target import Target
from tests import golden
from tests.unit.host import declared_state
from tests.unit.host.fake_host import FakeHost, Response

#: Output of `apt-cache madison`, which lists the newest version first, from Docker's and the distribution's repositories.
TRIXIE = """\
 docker-ce | 5:29.8.20-1~debian.13~trixie | https://download.docker.com/linux/debian trixie/stable amd64 Packages
 docker-ce | 5:29.8.2-2~debian.13~trixie | https://download.docker.com/linux/debian trixie/stable amd64 Packages
 docker-ce | 5:29.8.2-1~debian.13~trixie | https://download.docker.com/linux/debian trixie/stable amd64 Packages
 docker-ce | 5:28.5.2-1~debian.13~trixie | https://download.docker.com/linux/debian trixie/stable amd64 Packages
"""
NOBLE = " docker-ce | 5:29.8.2-1~ubuntu.24.04~noble | https://download.docker.com/linux/ubuntu noble/stable amd64 Packages\n"
DEBIAN = {"ID": "debian", "VERSION_CODENAME": "trixie"}
UBUNTU = {"ID": "ubuntu", "ID_LIKE": "debian", "VERSION_CODENAME": "noble"}
PACKAGES = ["docker-ce", "docker-ce-cli", "containerd.io"]


class InstallHost(FakeHost):
    """A machine's packages and services."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(root, monkeypatch)
        self.mark = root / "unfinished"
        self.installed = False
        self.state = "inactive"
        self.starts = True
        self.madison = TRIXIE
        self.release = DEBIAN
        self.owner = ""
        self.on_install: Callable[[], None] = lambda: None
        self.programs |= {
            "apt-get": self.apt_get,
            "apt-cache": lambda *_: self.madison,
            "dpkg-query": lambda *words: f"{words[-1]} 5:29.8.2-1",
            "dpkg-query --search": lambda path, *_: self.owner and f"{self.owner}: {path}",
            "systemctl is-active": lambda *_: (0 if self.state == "active" else 3, self.state, ""),
            "systemctl start": self.start,
            "systemctl restart": self.start,
            "journalctl": "noise\nfailed to start daemon: unknown log driver\nExit",
            "dockerd": "Docker version 29.8.2, build 1234567",
        }

    def apt_get(self, *words: str) -> Response:
        if "install" not in words:
            return ""
        assert self.mark.exists(), "a kill during the installation must be detectable"
        self.on_install()
        self.installed = True
        return self.start()

    def start(self, *_: str) -> Response:
        self.state = "active" if self.starts else "failed"
        return ""

    def install(self, version: str | None = None) -> dict[str, Any]:
        return docker_install.main({"version": version, "timeout": 5})

    def install_args(self) -> list[str]:
        (words,) = [words for words in map(str.split, self.calls("apt-get")) if "install" in words]
        return words[words.index("install") + 1 :]


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> InstallHost:
    fake = InstallHost(tmp_path, monkeypatch)
    monkeypatch.setattr(docker_install, "UNFINISHED", fake.mark)
    monkeypatch.setattr(docker_install, "CLOUD_INIT", tmp_path / "none")
    monkeypatch.setattr(apt, "ETC", tmp_path / "apt")
    monkeypatch.setattr(packages, "release", lambda: fake.release)
    monkeypatch.setattr(docker_install, "add_repository", lambda *_: fake.commands.append("repository"))
    monkeypatch.setattr(docker_install, "dockerd", lambda: "/usr/bin/dockerd" if fake.installed else None)
    monkeypatch.setattr(docker_install, "is_responding", lambda: fake.state == "active")
    return fake


@pytest.mark.parametrize(
    ("release", "madison", "version", "package"),
    [
        (DEBIAN, TRIXIE, "29.8.2", "5:29.8.2-2~debian.13~trixie"),
        (DEBIAN, TRIXIE, "29.8.20", "5:29.8.20-1~debian.13~trixie"),
        (DEBIAN, TRIXIE, "28.5.2", "5:28.5.2-1~debian.13~trixie"),
        (DEBIAN, TRIXIE.replace("13~trixie", "12~bookworm"), "28.5.2", "5:28.5.2-1~debian.12~bookworm"),
        (UBUNTU, NOBLE, "29.8.2", "5:29.8.2-1~ubuntu.24.04~noble"),
    ],
)
def test_an_engine_version_selects_the_matching_package_version(
    host: InstallHost, release: dict[str, str], madison: str, version: str, package: str
) -> None:
    host.release, host.madison = release, madison
    host.install(version)
    requested = [word for word in host.install_args() if not word.startswith("-")]
    assert requested == [f"docker-ce={package}", f"docker-ce-cli={package}", "containerd.io"]
    assert host.calls("apt-cache") == ["apt-cache madison docker-ce"]


def test_the_latest_version_is_installed_by_default(host: InstallHost) -> None:
    assert host.install() == {"version": "29.8.2"}
    assert [word for word in host.install_args() if not word.startswith("-")] == PACKAGES
    assert not host.calls("apt-cache")


def test_the_repository_is_added_before_the_package_lookup(host: InstallHost) -> None:
    host.install("29.8.2")
    order = [words[0] if words[0] != "apt-get" else words[-1] for words in map(str.split, host.commands)]
    assert order.index("repository") < order.index("update") < order.index("apt-cache")


@pytest.mark.parametrize("version", ["29.8", "29.8.3", "9.8.2"])
def test_the_error_for_an_unavailable_version_lists_the_available_versions(host: InstallHost, version: str) -> None:
    with golden.raises(SystemExit, f"docker-ce {version}", "trixie", "29.8.20, 29.8.2, 28.5.2"):
        host.install(version)
    assert not host.installed


def test_the_docker_packages_are_held(host: InstallHost) -> None:
    host.install("29.8.2")
    assert host.calls("apt-mark") == [f"apt-mark hold {' '.join(PACKAGES)}"]


def test_an_unsupported_distribution_is_refused_before_any_change(host: InstallHost) -> None:
    host.release = {"ID": "alpine"}
    with golden.raises(SystemExit, "9", "10", "alpine"):
        host.install()
    assert not host.commands and not host.mark.exists()


def test_a_failed_engine_start_reports_the_reason(host: InstallHost) -> None:
    host.starts = False
    with pytest.raises(SystemExit) as raised:
        host.install()
    last = str(raised.value).splitlines()[-1]
    assert "docker.daemon" in last
    golden.check(last, "failed to start daemon: unknown log driver")
    assert host.mark.exists(), "the next run must detect the unfinished installation"


def test_an_interrupted_installation_is_repeated(host: InstallHost) -> None:
    def kill() -> None:
        host.installed = True
        raise KeyboardInterrupt

    host.on_install = kill
    with pytest.raises(KeyboardInterrupt):
        host.install("29.8.2")
    assert host.mark.exists() and not host.calls("apt-mark")
    host.on_install, host.commands = lambda: None, []
    host.install("29.8.2")
    assert host.calls("apt-mark") and not host.mark.exists()
    assert "systemctl restart docker.service" in host.calls("systemctl"), "it may run with an earlier daemon.json"


def test_an_engine_started_by_its_package_is_not_restarted(host: InstallHost) -> None:
    host.install()
    assert not [line for line in host.calls("systemctl") if "restart" in line]
    assert not host.mark.exists()


def test_packages_left_half_installed_are_finished_first(host: InstallHost) -> None:
    host.mark.touch()
    host.install()
    order = host.commands
    finishing = order.index("dpkg --configure -a --force-confold")
    assert finishing < next(i for i, line in enumerate(order) if "install" in line.split())
    host.commands = []
    host.install()
    assert not host.calls("dpkg"), "dpkg runs only after an interrupted installation"


def test_an_apt_error_is_reported(host: InstallHost) -> None:
    host.programs["apt-get"] = (100, "", "E: Unable to locate package")
    with pytest.raises(SystemExit, match="E: Unable to locate package"):
        host.install()


def test_the_error_for_an_unreachable_repository_names_its_url(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    args = {"key_url": (tmp_path / "none").as_uri(), "repository": "x", "fingerprints": caller.FINGERPRINTS}
    monkeypatch.setattr(packages, "release", lambda: DEBIAN)
    with golden.raises(SystemExit, "file://", "none"):
        docker_install.add_repository(packages.find(), args)


# -- upgrades ----------------------------------------------------------------------------------------------------------


@pytest.fixture
def running(host: InstallHost) -> InstallHost:
    """A host that runs engine 29.8.2 from Docker's packages."""
    host.installed, host.state = True, "active"
    host.owner = "docker-ce"
    return host


def step(host: InstallHost, name: str, version: str, **kwargs: Any) -> Any:
    return docker_install.main({"step": name, "version": version, "timeout": 5, **kwargs})


def test_the_look_step_returns_the_installed_and_available_versions(running: InstallHost) -> None:
    assert step(running, "look", "29.8.20") == {
        "version": "29.8.2",
        "package": ["docker-ce", "5:29.8.2-1"],
        "complete": True,
        "offered": ["29.8.20", "29.8.2", "28.5.2"],
    }
    assert not running.mark.exists() and not [line for line in running.calls("apt-get") if "install" in line]


@pytest.mark.parametrize(("owner", "version"), [("docker-ce", "29.8.2"), ("docker.io", "29.9.0"), ("", "29.9.0")])
def test_the_mirror_is_not_queried_if_no_upgrade_applies(running: InstallHost, owner: str, version: str) -> None:
    running.owner = owner
    found = step(running, "look", version)
    assert found["offered"] == [] and not running.calls("apt-get")
    assert found["package"] == ([owner, "5:29.8.2-1"] if owner else [])


def test_the_look_step_returns_no_version_without_an_engine(host: InstallHost) -> None:
    host.mark.touch()
    assert step(host, "look", "29.8.2") == {"version": None, "package": [], "complete": False, "offered": []}


def test_the_repository_is_added_only_if_the_image_has_none(running: InstallHost) -> None:
    running.madison = ""
    step(running, "look", "29.9.0")
    assert running.commands.count("repository") == 1
    running.madison, running.commands = TRIXIE, []
    step(running, "look", "29.9.0")
    assert "repository" not in running.commands, "the image's entry may differ, and apt refuses conflicting entries"


@pytest.mark.parametrize(("owner", "written"), [("docker-ce", 1), ("docker.io", 0)])
def test_only_dockers_own_packages_get_a_new_repository(running: InstallHost, owner: str, written: int) -> None:
    running.owner = owner
    step(running, "repository", "29.8.2")
    assert running.commands.count("repository") == written and not running.calls("apt-get", "systemctl")


def test_packages_are_fetched_while_the_engine_runs(running: InstallHost) -> None:
    running.mark.touch()  # the fake requires the marker for every `apt-get install`
    step(running, "fetch", "29.8.20")
    (line,) = [line for line in running.calls("apt-get") if " install " in line]
    assert "--download-only" in line and "docker-ce=5:29.8.20-1" in line
    assert not running.calls("systemctl")


def test_a_locked_package_list_is_retried_until_the_timeout(
    running: InstallHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    running.programs["apt-get"] = (
        100,
        "",
        "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt-get)",
    )
    pauses: list[float] = []

    def pause(seconds: float) -> None:
        pauses.append(seconds)
        if len(pauses) == 2:
            running.programs["apt-get"] = running.apt_get

    monkeypatch.setattr(docker_install.time, "sleep", pause)
    assert step(running, "look", "29.8.20")["offered"] and pauses == [1, 1]
    running.programs["apt-get"] = (100, "", "E: Could not get lock /var/lib/apt/lists/lock")
    with pytest.raises(SystemExit, match="Could not get lock"):
        docker_install.main({"step": "look", "version": "29.8.20", "timeout": -1})


def test_an_engine_from_another_package_is_not_replaced(running: InstallHost) -> None:
    running.owner = "docker.io"
    with golden.raises(SystemExit, "docker.io 5:29.8.2-1"):
        step(running, "fetch", "29.8.20")
    assert not running.calls("apt-get")


def test_fetched_packages_are_installed_without_network_access(running: InstallHost) -> None:
    step(running, "install", "29.8.20", fetched=True)
    assert "repository" not in running.commands
    (line,) = running.calls("apt-get")
    assert "docker-ce=5:29.8.20-1" in line and "--force-confold" in line, "a prompt would abort the installation"
    assert "systemctl restart docker.service" in running.calls("systemctl")
    assert running.calls("apt-mark") and not running.mark.exists()


def test_a_failed_upgrade_reports_the_node_the_cause_and_the_fix(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(conn: Connection, *_: Any, what: str, **__: Any) -> Any:
        raise CommandFailed(what, target=str(conn.target), cause="Docker does not start: no space left\nlog")

    monkeypatch.setattr(caller, "run_script", fail)
    with pytest.raises(CommandFailed) as failed:
        caller.install(Connection(TARGET), "29.9.0", timeout=5, fetched=True)
    golden.check(
        str(failed.value).splitlines()[0],
        "29.9.0",
        "n1",
        "10.0.4.1",
        "no space left",
        "journalctl -u docker",
        "docker.version",
    )


# -- daemon.json before the engine is installed ------------------------------------------------------------------------


@pytest.fixture
def daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "docker" / "daemon.json"
    monkeypatch.setattr(host_state, "DAEMON", path)
    monkeypatch.setattr(host_state, "PENDING", tmp_path / "pending")
    monkeypatch.setattr(host_state, "UNFINISHED", tmp_path / "unfinished")
    monkeypatch.setattr(host_state, "dockerd", lambda: None)
    monkeypatch.setattr(host_state, "run", lambda *argv, **_: pytest.fail(f"{argv} without an engine"))
    return path


def test_daemon_json_is_written_before_dockerd_is_installed(daemon: Path) -> None:
    text = files.daemon_text({"log-driver": "local"})
    args = {"daemon": text, "reloadable": [], "may_restart": False, "first": True, "timeout": 5}
    for _ in range(2):  # the second call is a retry after a kill: the file exists, the engine does not
        assert host_state.set_daemon(args) == {"absent": True}
        assert daemon.read_text() == text


def test_an_engine_that_is_half_installed_counts_as_absent(daemon: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_state, "dockerd", lambda: "/usr/bin/dockerd")
    host_state.UNFINISHED.touch()
    args = {"daemon": "{}\n", "reloadable": [], "may_restart": True, "first": True, "timeout": 5}
    assert host_state.set_daemon(args) == {"absent": True}


def test_an_upgrade_writes_daemon_json_without_validation_by_the_old_engine(
    daemon: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An adopted machine keeps its undeclared keys, and the old engine does not validate the new keys."""
    monkeypatch.setattr(host_state, "dockerd", lambda: "/usr/bin/dockerd")
    daemon.parent.mkdir()
    daemon.write_text('{"by-hand": 1}')
    host_state.PENDING.touch()
    args = {"daemon": '{"new": 2}', "keep": True, "renewing": True, "adopting": False, "first": False}
    assert host_state.set_daemon(args) == {"absent": True}
    assert json.loads(daemon.read_text()) == {"by-hand": 1, "new": 2}
    assert not host_state.PENDING.exists(), "the new one starts with it"


def test_both_programs_use_the_same_unfinished_marker() -> None:
    assert docker_install.UNFINISHED == host_state.UNFINISHED


# -- order of steps and number of round trips --------------------------------------------------------------------------

TARGET = Target("n1", "10.0.4.1", "ops", "ssh-ed25519 AAAA")
SPEC = HostSpec(
    daemon={"log-driver": "local"}, dns_servers=("192.168.2.4",), dns_search=(), apt_cache="http://cache:3142"
)


class Programs:
    """Records the remote programs that are run. Each is one round trip."""

    def __init__(self, **outcome: Any) -> None:
        self.names: list[str] = []
        self.args: list[dict[str, Any]] = []
        self.outcome = outcome

    def run(self, _: Connection, name: str, args: dict[str, Any], **__: Any) -> Any:
        self.names.append(name)
        self.args.append(args)
        if name == "docker_install":
            return {"version": "29.8.2"}
        texts = {path: text for path, (text, _) in args["files"].items()}
        texts |= {files.DAEMON: args["daemon"], files.RESOLVED: args["resolved"], files.RESOLV: "nameserver x\n"}
        texts[files.SYSCTL] = args["sysctl"][0]
        outcome, self.outcome = self.outcome, {}
        return {"files": texts, "parameters": {}, "modules": [], "resolved": True, "pending": False, **outcome}


def apply_state(programs: Programs, monkeypatch: pytest.MonkeyPatch, **options: Any) -> dict[str, Any]:
    monkeypatch.setattr(state, "run_script", programs.run)
    monkeypatch.setattr(caller, "run_script", programs.run)
    connection = Connection(TARGET)
    return state.apply(connection, SPEC, install=lambda: caller.install(connection, "29.8.2", timeout=300), **options)


def test_dns_apt_cache_and_daemon_json_are_applied_before_the_installation(monkeypatch: pytest.MonkeyPatch) -> None:
    programs = Programs(absent=True)
    actual = apply_state(programs, monkeypatch, around_restart=lambda _: pytest.fail("nothing runs that could restart"))
    assert programs.names == ["host_state", "docker_install"]
    first, second = programs.args
    assert first["resolved"] and first["daemon"] and first["files"][files.APT][0]
    assert (second["version"], second["timeout"]) == ("29.8.2", 300)
    assert actual == declared_state.wanted(SPEC)


def test_a_host_with_docker_needs_one_round_trip(monkeypatch: pytest.MonkeyPatch) -> None:
    programs = Programs()
    assert apply_state(programs, monkeypatch) == declared_state.wanted(SPEC)
    assert programs.names == ["host_state"]
