"""`hosts add`, against SSH servers on loopback."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from ipaddress import IPv4Network
from pathlib import Path
from unittest import mock

import asyncssh
import pytest
import yaml
from typer.testing import CliRunner

from proxmox_swarm.cli import host_keys
from proxmox_swarm.cli.host_keys import KeysNotConfirmed
from proxmox_swarm.cli.main import app
from proxmox_swarm.common import default_stack
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host import claim
from proxmox_swarm.project import new_project
from proxmox_swarm.runner import project_file
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.setup import host_stack, hosts
from proxmox_swarm.setup.hosts import Address
from tests.unit.host.ssh_server import Server

FILE = Path("Pulumi.prod.yaml")
#: `ip -4 -o address` and `ip -4 route` of iproute2 6.1, on a host with a VPN.
IP = """#!/bin/sh
case "$*" in
*address) echo '2: eth0    inet 192.168.7.5/24 brd 192.168.7.255 scope global eth0' ;;
*) printf '%s\\n' 'default via 192.168.7.1 dev eth0' '0.0.0.0/1 dev wg0' '10.201.8.0/24 dev wg0 scope link' ;;
esac
"""
WITHOUT_DOCKER = claim.Inspection(True, "debian trixie", True, "none", {}, {}, [])


class SshHosts:
    """A new project, and hosts that are all reached at 127.0.0.1 under names of their own."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.servers = folder, {}

    def host(self, name: str, own_name: str = "") -> str:
        (self.folder / name).mkdir()
        server = self.servers[name] = Server(self.folder / name, Path.home() / ".ssh/id_ed25519")
        server.program("uname", f"#!/bin/sh\n[ \"$1\" = -s ] && echo Linux || echo '{own_name or name}'\n")
        server.program("ip", IP)
        server.program("systemctl", "")
        return f"pi@{name}.test:{server.port}"

    def key(self, name: str) -> str:
        return " ".join(self.servers[name].target().host_key.split()[:2])

    def fingerprint(self, name: str) -> str:
        return self.servers[name].key.get_fingerprint()

    def pin(self, name: str, key: str) -> None:
        (Path.home() / ".ssh/known_hosts").write_text(f"[{name}.test]:{self.servers[name].port} {key}\n")

    def add(self, *words: str, typed: str | None = None):
        with mock.patch.dict("os.environ"), mock.patch.object(host_keys, "_has_terminal", lambda: typed is not None):
            return CliRunner().invoke(app, ["hosts", "add", *words], input=typed)

    def added(self, *words: str):
        result = self.add(*words, "--accept-new")
        assert result.exit_code == 0, (result.exception, result.output)
        return read_settings(Path.cwd(), "prod")


@pytest.fixture
def ssh_hosts(tmp_path, monkeypatch):

    (tmp_path / "home/.ssh").mkdir(parents=True)
    asyncssh.generate_private_key("ssh-ed25519").write_private_key(tmp_path / "home/.ssh/id_ed25519")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    for name in [name for name in os.environ if name.startswith(("SSH_", "XDG_", "PROXMOX_", "PULUMI_"))]:
        monkeypatch.delenv(name)
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *more, **keys: resolve("127.0.0.1", *more, **keys))
    new_project.write(tmp_path / "project")
    monkeypatch.chdir(tmp_path / "project")

    def create(*_) -> None:  # as `pulumi stack init`; the lab's test has the real one
        if "encryptionsalt" not in FILE.read_text():
            FILE.write_text(f"{FILE.read_text()}encryptionsalt: v1:salt\n")

    monkeypatch.setattr(host_stack, "create_stack", create)
    monkeypatch.setattr(host_stack, "use_tools", lambda *_: None)
    monkeypatch.setattr(claim, "inspect", lambda _: WITHOUT_DOCKER)  # the real script would inspect this computer
    ssh_hosts = SshHosts(tmp_path)
    yield ssh_hosts
    for server in ssh_hosts.servers.values():
        server.stop()


def test_a_new_project_gets_a_default_stack_of_hosts(ssh_hosts):
    settings = ssh_hosts.added(*map(ssh_hosts.host, "abcd"))
    assert {name: node.role for name, node in settings.nodes.items()} == {
        **dict.fromkeys("abc", "manager"),
        "d": "worker",
    }
    node = settings.hosts["a"]
    assert (node.address, node.port, node.user) == ("a.test", ssh_hosts.servers["a"].port, "pi")
    assert node.host_key == ssh_hosts.key("a")
    assert settings.cluster.address_pool == [IPv4Network("10.101.0.0/16")], "the hosts have a route into the first"
    assert list(settings.stacks) == ["web"]
    assert default_stack.set_up() == ["prod"]
    environment = (default_stack.config_home() / "prod.env").read_text()
    assert "PULUMI_CONFIG_PASSPHRASE_FILE" in environment and "PROXMOX_VE" not in environment


def test_later_hosts_are_workers_and_comments_stay(ssh_hosts):
    first = ssh_hosts.host("a")
    assert [node.name for node in ssh_hosts.added(first, ssh_hosts.host("b")).managers] == ["a"]
    FILE.write_text(before := FILE.read_text().replace("config:\n", "config: # mine\n"))
    settings = ssh_hosts.added(first, ssh_hosts.host("c"), ssh_hosts.host("d"))
    assert [node.name for node in settings.workers] == ["b", "c", "d"]
    assert set(before.splitlines()) < set(FILE.read_text().splitlines())


def test_an_even_number_of_managers_is_not_written(ssh_hosts):
    ssh_hosts.added(ssh_hosts.host("a"))
    before = FILE.read_text()
    assert isinstance(ssh_hosts.add(ssh_hosts.host("b"), "--managers", "1", "--accept-new").exception, CommandError)
    assert FILE.read_text() == before


def test_names_are_unique_and_safe(ssh_hosts):
    given = [
        ssh_hosts.host("a", "Pi.lan"),
        ssh_hosts.host("b", "pi"),
        ssh_hosts.host("c", "x: {y}"),
        f"db={ssh_hosts.host('d')}",
    ]
    assert set(ssh_hosts.added(*given).nodes) == {"pi", "pi-2", "x-y", "db"}


def test_print_writes_nothing_and_prints_only_settings(ssh_hosts):
    result = ssh_hosts.add(ssh_hosts.host("a"), "--print", typed="y\n")
    assert yaml.safe_load(result.stdout)["swarm:nodes"]["a"]["hostKey"] == ssh_hosts.key("a")
    assert ssh_hosts.fingerprint("a") in result.stderr
    assert not FILE.exists() and not default_stack.config_home().exists()


@pytest.mark.parametrize(
    ("words", "typed"), [((), None), ((), "n\n"), ((), ""), (("--fingerprint", "SHA256:x"), "y\n")]
)
def test_an_unconfirmed_key_gets_no_login(ssh_hosts, words, typed):
    result = ssh_hosts.add(ssh_hosts.host("a"), *words, typed=typed)
    assert isinstance(result.exception, KeysNotConfirmed)
    assert ssh_hosts.servers["a"].logins == 0 and not FILE.exists()


def test_known_hosts_and_fingerprints_confirm_without_a_terminal(ssh_hosts):
    given = [ssh_hosts.host("a"), ssh_hosts.host("b")]
    ssh_hosts.pin("a", ssh_hosts.key("a"))
    assert ssh_hosts.add(*given).exception.addresses == [given[1].removeprefix("pi@")]
    assert ssh_hosts.add(*given, "--fingerprint", ssh_hosts.fingerprint("b")).exit_code == 0


def test_a_changed_key_needs_its_fingerprint(ssh_hosts):
    address, _ = ssh_hosts.host("a"), ssh_hosts.host("b")
    ssh_hosts.pin("a", ssh_hosts.key("b"))
    assert isinstance(ssh_hosts.add(address, "--accept-new", typed="y\n").exception, KeysNotConfirmed)
    assert ssh_hosts.add(address, "--fingerprint", ssh_hosts.fingerprint("a")).exit_code == 0


def test_a_key_that_the_caller_knows_must_match(ssh_hosts):
    address, _ = Address.parse(ssh_hosts.host("a")), ssh_hosts.host("b")
    with pytest.raises(CommandError, match=r"a\.test"):
        hosts.node_entries([Address(address.host, address.port, host_key=ssh_hosts.key("b"))], None, pytest.fail)


def test_one_host_under_two_addresses_is_refused(ssh_hosts):
    address = ssh_hosts.host("a")
    error = ssh_hosts.add(address, address.replace("a.test", "b.test"), "--accept-new").exception
    assert "a.test" in str(error) and "b.test" in str(error)


def test_all_failures_are_reported_and_no_host_is_added(ssh_hosts):
    given = [ssh_hosts.host(name) for name in "abc"]
    ssh_hosts.servers["a"].program("sudo", "#!/bin/sh\nexit 1\n")
    ssh_hosts.servers["b"].stop()
    ssh_hosts.servers["b"].authorized.write_bytes(asyncssh.generate_private_key("ssh-ed25519").export_public_key())
    ssh_hosts.servers["b"].start()
    first, second = ssh_hosts.add(*given, "--accept-new").exception.detail.splitlines()
    assert "a.test" in first and "NOPASSWD" in first
    assert "pi@b.test" in second and "ssh-copy-id" in second
    assert not FILE.exists()


def test_an_offline_host_is_reported(ssh_hosts):
    address = ssh_hosts.host("a")
    ssh_hosts.servers.pop("a").stop()
    assert "a.test" in ssh_hosts.add(address).exception.detail


def test_a_key_in_the_agent_logs_in(ssh_hosts, monkeypatch):
    address, key = ssh_hosts.host("a"), Path.home() / ".ssh/id_ed25519"
    agent = subprocess.Popen(["ssh-agent", "-D", "-a", ssh_hosts.folder / "agent"], stdout=subprocess.PIPE)
    try:
        agent.stdout.readline()
        monkeypatch.setenv("SSH_AUTH_SOCK", str(ssh_hosts.folder / "agent"))
        key.chmod(0o600)
        subprocess.run(["ssh-add", "-q", key], check=True)
        key.unlink()
        assert list(ssh_hosts.added(address).nodes) == ["a"]
    finally:
        agent.terminate()
        agent.communicate()


def test_the_state_of_another_project_is_not_taken_over(ssh_hosts, monkeypatch):
    ssh_hosts.added(ssh_hosts.host("a"))
    state = Path.home() / ".local/share/proxmox-swarm/state/.pulumi/stacks/swarm/prod.json"
    state.parent.mkdir(parents=True)
    state.write_text(
        '{"version": 3, "checkpoint": {"latest": {"resources": [{"urn": "urn:pulumi:prod::swarm::t::n"}]}}}'
    )
    new_project.write(ssh_hosts.folder / "other")
    monkeypatch.chdir(ssh_hosts.folder / "other")
    assert "--stack" in str(ssh_hosts.add(ssh_hosts.host("b"), "--accept-new").exception)
    assert not FILE.exists()


def test_a_stack_from_another_machine_gets_no_second_state(ssh_hosts):
    ssh_hosts.added(address := ssh_hosts.host("a"))
    shutil.rmtree(default_stack.config_home())
    ssh_hosts.added(address)
    assert list(ssh_hosts.added(ssh_hosts.host("b")).nodes) == ["a", "b"]
    assert not default_stack.config_home().exists()


def test_an_older_project_file_is_reported_and_fixed(ssh_hosts):
    address, project = ssh_hosts.host("a"), Path("Pulumi.yaml")
    ssh_hosts.added(address)
    current = project.read_text()
    project.write_text(current.replace("    default: {}\n", "", 2))
    with pytest.raises(CommandError, match="networks"):
        project_file.require_optional(Path.cwd(), "prod")
    project_file.require_optional(Path.cwd(), "lab")
    ssh_hosts.added(address)
    assert project.read_text() == current


def test_setup_creates_a_backend_for_a_hosts_only_stack_without_proxmox(ssh_hosts):
    FILE.write_text(text := f"config:\n{ssh_hosts.add(ssh_hosts.host('a'), '--print', '--accept-new').stdout}")
    Path("answers.yaml").write_text("{}")
    Path("answers.yaml").chmod(0o600)
    with mock.patch.dict("os.environ"):
        result = CliRunner().invoke(app, ["setup", "--answers", "answers.yaml"])
    assert result.exit_code == 0, result.exception
    assert default_stack.set_up() == ["prod"] and FILE.read_text().startswith(text)


@pytest.mark.parametrize("text", ["", "a b", "a:0", "a:70000", "::1", "-oProxy=x", "Root@a", "a@b@c", "A_=a", "1.2.3"])
def test_a_malformed_address_is_refused(text):
    with pytest.raises(CommandError):
        Address.parse(text)


def test_an_ssh_alias_supplies_the_name_and_the_login(ssh_hosts):
    ssh_hosts.host("a")
    port = ssh_hosts.servers["a"].port
    (Path.home() / ".ssh/config").write_text(f"Host pi1\n HostName a.test\n Port {port}\nHost *\n User pi\n")
    assert ssh_hosts.add("pi1", "--accept-new").exit_code == 0
    node = read_settings(Path.cwd(), "prod").hosts["pi1"]
    assert (node.address, node.port, node.user) == ("a.test", port, "pi")
    assert Address.parse("db=root@pi1:23") == Address("a.test", 23, "root", name="db")
    assert Address.parse("b.test") == Address("b.test"), "a plain address keeps the user root"


@pytest.mark.parametrize(("line", "named"), [("ProxyJump gate.test", "PROXMOX_SWARM_SSH_JUMP"), ("Typo 1", "typo")])
def test_an_alias_with_a_proxy_or_an_invalid_config_is_refused(ssh_hosts, line, named):
    (Path.home() / ".ssh/config").write_text(f"Host pi1\n HostName a.test\n {line}\n")
    with pytest.raises(CommandError, match=named):
        Address.parse("pi1")


def test_the_advised_command_replaces_a_reinstalled_hosts_key_only_with_its_fingerprint(ssh_hosts):
    address, _ = ssh_hosts.host("a"), ssh_hosts.host("b")
    ssh_hosts.add(address, "--accept-new")
    expected = FILE.read_text()
    FILE.write_text(expected.replace(ssh_hosts.key("a"), ssh_hosts.key("b")))
    advised = str(ssh_hosts.add(address, "--accept-new").exception).split("`")[1].partition("hosts add")[2].split()
    assert isinstance(ssh_hosts.add(*advised, "--accept-new").exception, KeysNotConfirmed)
    assert ssh_hosts.add(*advised, "--fingerprint", ssh_hosts.fingerprint("a")).exit_code == 0
    assert yaml.safe_load(FILE.read_text()) == yaml.safe_load(expected)


def test_only_the_second_host_with_a_host_name_is_asked_to_change_it(ssh_hosts):
    output = ssh_hosts.add(ssh_hosts.host("a", "pi"), ssh_hosts.host("b", "pi"), "--accept-new").output
    assert output.count("set-hostname") == output.count("set-hostname pi-2") == 1
