"""Packages and repositories for each distribution. tests/lab/lab uses the real apt and dnf."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.host.docker_install import FINGERPRINTS, source
from proxmox_swarm.host.features.mount import PROGRAMS
from proxmox_swarm.host.remote import docker_install, guest_agent, system_update
from proxmox_swarm.host.remote.features import gluster_server, ldap
from proxmox_swarm.host.remote.shared import apt, dnf, manager, packages
from tests import golden
from tests.unit.host.fake_host import FakeHost, Response, operands
from tests.unit.host.remote.test_remote_programs import FINGERPRINT, KEY

BOOKWORM = 'ID=debian\nVERSION_ID="12"\nVERSION_CODENAME=bookworm\n'
NOBLE = 'ID=ubuntu\nID_LIKE=debian\nVERSION_ID="24.04"\nVERSION_CODENAME=noble\n'
ROCKY = 'ID="rocky"\nID_LIKE="rhel centos fedora"\nVERSION_ID="9.6"\n'
ALMA = 'ID="almalinux"\nID_LIKE="rhel centos fedora"\nVERSION_ID="10.0"\n'
DOCKER = "https://download.docker.com/linux"


class PackageHost(FakeHost):
    """Commands succeed, once ``errors`` are used up."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(root, monkeypatch)
        self.errors: list[str] = []

    def set_release(self, release: str) -> None:
        (self.root / "os-release").write_text(release)

    @property
    def without_options(self) -> list[str]:
        return [" ".join(operands(line.split())) for line in self.commands]

    def respond(self, *words: str) -> Response:
        error = self.errors.pop(0) if self.errors else ""
        return int(bool(error) and not error.startswith("W:")), "", error

    def add_repository(self, key: str, fingerprints: dict[str, str]) -> None:
        (self.root / "gpg").write_text(key)
        args = {**source(None), "key_url": (self.root / "gpg").as_uri(), "fingerprints": fingerprints}
        docker_install.add_repository(packages.find(), args)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> PackageHost:
    fake = PackageHost(tmp_path, monkeypatch)
    monkeypatch.setattr(packages, "RELEASE", tmp_path / "os-release")
    monkeypatch.setattr(packages, "PATH", str(tmp_path))
    for module, name in (
        (apt, "ETC"),
        (dnf, "REPOSITORIES"),
        (dnf, "KEYS"),
        (ldap, "CONFIG"),
        (gluster_server, "OTHERS"),
    ):
        monkeypatch.setattr(module, name, tmp_path / "etc")
    monkeypatch.setattr(manager.time, "sleep", lambda _: None)
    return fake


@pytest.mark.parametrize(
    ("release", "kind", "file", "text"),
    [
        (BOOKWORM, "deb", "sources.list.d/docker.list", f"/docker.asc] {DOCKER}/debian bookworm stable\n"),
        (NOBLE, "deb", "sources.list.d/docker.list", f"/docker.asc] {DOCKER}/ubuntu noble stable\n"),
        (ROCKY, "rpm", "docker-ce.repo", f"baseurl={DOCKER}/rhel/9/$basearch/stable\n"),
        (ALMA, "rpm", "docker-ce.repo", f"baseurl={DOCKER}/rhel/10/$basearch/stable\n"),
    ],
)
def test_each_distribution_gets_its_repository_only_with_the_pinned_key(
    node: PackageHost, release: str, kind: str, file: str, text: str
) -> None:
    node.set_release(release)
    with golden.raises(SystemExit, FINGERPRINT, FINGERPRINTS[kind]):
        node.add_repository(KEY, FINGERPRINTS)
    with golden.raises(SystemExit, FINGERPRINT):
        node.add_repository(KEY + KEY.replace("kyMg", "kyMh"), {kind: FINGERPRINT})
    assert not (node.root / "etc").exists()
    node.add_repository(KEY, {kind: FINGERPRINT})
    assert text in (node.root / "etc" / file).read_text()


@pytest.mark.parametrize(
    ("release", "file", "text", "keyring"),
    [
        (
            BOOKWORM,
            "sources.list.d/docker.list",
            "] http://mirror/linux/debian bookworm stable\n",
            "keyrings/docker.asc",
        ),
        (ROCKY, "docker-ce.repo", "baseurl=http://mirror/linux/rhel/9/$basearch/stable\n", "RPM-GPG-KEY-docker-ce"),
    ],
)
def test_a_mirror_is_trusted_with_its_declared_key(
    node: PackageHost, release: str, file: str, text: str, keyring: str
) -> None:
    node.set_release(release)
    docker_install.add_repository(packages.find(), source({"url": "http://mirror/linux", "key": KEY}))
    assert text in (node.root / "etc" / file).read_text()
    assert (node.root / "etc" / keyring).read_text() == KEY


def test_a_mirror_without_a_declared_key_must_serve_the_docker_key(node: PackageHost) -> None:
    node.set_release(BOOKWORM)
    (node.root / "debian").mkdir()
    (node.root / "debian/gpg").write_text(KEY)
    with pytest.raises(SystemExit, match=rf"{FINGERPRINT}.*docker\.repository\.key"):
        docker_install.add_repository(packages.find(), source({"url": node.root.as_uri()}))
    assert not (node.root / "etc").exists()


def test_an_offline_mirror_is_not_replaced_by_dockers_repository(node: PackageHost) -> None:
    node.set_release(BOOKWORM)
    docker_install.add_repository(packages.find(), source({"url": "http://mirror/linux", "key": KEY}))
    docker_install.update_lists(packages.find(), source({"url": "http://other/linux", "key": KEY}))
    assert "http://mirror/" in (node.root / "etc/sources.list.d/docker.list").read_text()


@pytest.mark.parametrize(
    ("error", "setting"),
    [(socket.gaierror(-3, "Temporary failure"), "os.dns"), (ConnectionRefusedError(), "docker.repository")],
)
def test_a_failed_key_download_names_the_relevant_setting(
    node: PackageHost, monkeypatch: pytest.MonkeyPatch, error: OSError, setting: str
) -> None:
    def connect(*_: Any, **__: Any) -> None:
        raise error

    monkeypatch.setattr(socket, "create_connection", connect)
    node.set_release(BOOKWORM)
    with pytest.raises(SystemExit) as raised:
        docker_install.add_repository(packages.find(), source(None))
    assert [name for name in ("os.dns", "docker.repository") if name in str(raised.value)] == [setting]


@pytest.mark.parametrize(
    ("release", "errors"),
    [
        (
            BOOKWORM,
            ["W: Failed to fetch http://deb.example/InRelease  Temporary failure resolving 'deb.example'", "E: no"],
        ),
        (
            ALMA,
            ["Curl error (6): Couldn't resolve host name for http://deb.example [Could not resolve host: deb.example]"],
        ),
    ],
)
def test_a_package_mirror_that_does_not_resolve_names_the_dns_setting(
    node: PackageHost, release: str, errors: list[str]
) -> None:
    node.set_release(release)
    node.errors = errors
    with golden.raises(SystemExit, "deb.example", "os.dns"):
        packages.need(*PROGRAMS["nfs"], 5)


@pytest.mark.parametrize("lock", ["lib/apt/lists/lock", "lib/dpkg/lock-frontend", "cache/apt/archives/lock"])
def test_an_install_waits_for_each_apt_lock(node: PackageHost, lock: str) -> None:
    node.set_release(NOBLE)
    node.errors = [f"E: Could not get lock /var/{lock}. It is held by process 7 (apt-get)"]
    packages.need(*PROGRAMS["nfs"], 5)
    assert node.without_options == ["apt-get update", "apt-get update", "apt-get install nfs-common"]


def test_the_guest_agent_is_installed_and_started_only_where_it_is_missing(node: PackageHost) -> None:
    node.set_release(BOOKWORM)
    assert guest_agent.main({"timeout": 5}) == {"installed": True}
    (node.root / "qemu-ga").touch(mode=0o755)
    assert guest_agent.main({"timeout": 5}) == {"installed": False}
    assert node.without_options == [
        "apt-get update", "apt-get install qemu-guest-agent", "systemctl start qemu-guest-agent.service",
    ]  # fmt: skip


def test_a_failure_has_command_and_reason_in_its_last_line(node: PackageHost) -> None:
    node.set_release(ALMA)
    node.errors = ["", "noise\nError: \n Problem: conflicting requests\n  - nothing provides rpcbind\n"]
    with golden.raises(SystemExit, "dnf install nfs-utils", "rpcbind"):
        packages.need(*PROGRAMS["nfs4"], 5)


def test_features_unavailable_on_rhel_derivatives_are_refused_before_any_command(node: PackageHost) -> None:
    node.set_release(ROCKY)
    for install in (
        lambda: packages.need(*PROGRAMS["ceph"], 5),
        lambda: packages.need(*PROGRAMS["glusterfs"], 5),
        lambda: gluster_server.main({"action": "apply", "files": {}, "timeout": 5}),
        lambda: ldap.main({"action": "install", "files": {}, "timeout": 5}),
    ):
        with golden.raises(SystemExit, "rocky 9.6"):
            install()
    (node.root / "mount.ceph").touch(mode=0o755)
    packages.need(*PROGRAMS["ceph"], 5)  # an image may include it
    assert node.without_options == []


def test_an_unsupported_release_is_not_updated(node: PackageHost) -> None:
    node.set_release(ROCKY.replace("9.6", "8.10"))
    with golden.raises(SystemExit, "rocky 8.10"):
        system_update.main({"timeout": 5})


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "[main]\nexcludepkgs=a b\n"),
        ("[main]\n# exclude=a\nbest=1", "[main]\n# exclude=a\nbest=1\nexcludepkgs=a b"),
        ("[main]\nexclude = k*,a\nbest=1\n", "[main]\nexclude = k*,a b\nbest=1\n"),
        ("[main]\nexcludepkgs=k*\n  b\n", "[main]\nexcludepkgs=k*\n  b a\n"),
        ("[main]\n\n[own]\nexclude=a\n", "[main]\nexcludepkgs=a b\n\n[own]\nexclude=a\n"),
    ],
)
def test_a_hold_keeps_the_rest_of_dnf_conf(before: str, after: str) -> None:
    assert dnf.excluding(before, ["a", "b"]) == after == dnf.excluding(after, ["a", "b"])
