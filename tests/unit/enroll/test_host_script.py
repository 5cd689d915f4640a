"""The script on the host, against engines that answer as moby's daemon/cluster/swarm.go does."""

from __future__ import annotations

import ast
import contextlib
import json
import subprocess
import sys
from pathlib import Path

import pytest

from proxmox_swarm.enroll import stick as sticks
from proxmox_swarm.enroll.on_host import enroll as script
from proxmox_swarm.swarm.cluster.tokens import ca_digest36

KEY, CA = bytes(range(32)), "-----BEGIN CERTIFICATE-----\nroot\n"
TOKENS = {role: f"SWMTKN-1-{ca_digest36(CA)}-{role.lower()}secret" for role in ("Worker", "Manager")}
EXISTING_DAEMON = {"labels": ["rack=1"], "log-driver": "local"}


class Hosts:
    """One swarm, and the host that the script currently runs on."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.stick = folder, folder / "stick"
        self.roles: dict[str, str] = {}
        self.requests: list[dict] = []
        self.commands: list[tuple] = []
        self.address, self.ca, self.refusal, self.labels = "", CA, "", []
        self.links, self.routes = {}, []

    def boot(self, number: int, config: str = "") -> int:
        self.address, self.labels = f"10.0.0.{number}", EXISTING_DAEMON["labels"]
        script.DAEMON.write_text(json.dumps(EXISTING_DAEMON))
        (self.folder / "config").write_text(config)
        (self.folder / "swarm/certificates/swarm-root-ca.crt").write_text(self.ca)
        return script.main([])

    def run(self, *argv: str) -> str:
        self.commands.append(argv)
        if argv[0] == "systemctl":
            self.labels = json.loads(script.DAEMON.read_text())["labels"]
        links = {"lo": "127.0.0.1", "docker0": "172.17.0.1", "eth0": self.address, **self.links}
        interfaces = [
            {
                "ifname": name,
                "addr_info": [{"family": "inet", "local": ip, "scope": "host" if name == "lo" else "global"}],
            }
            for name, ip in links.items()
        ]
        return json.dumps(self.routes if "route" in argv else interfaces)

    def engine(self, path: str, body: dict | None = None):
        role, managers = self.roles.get(self.address), [a for a, r in self.roles.items() if r == "manager"]
        if path == "/info":
            swarm = {"LocalNodeState": "active" if role else "inactive", "ControlAvailable": role == "manager"}
            swarm |= {"NodeID": "id", "NodeAddr": self.address, "Managers": len(managers) * (role == "manager")}
            return {"Swarm": swarm, "Labels": self.labels, "DockerRootDir": str(self.folder)}
        if path in ("/swarm/init", "/swarm/join"):
            self.requests.append(body)
            if self.refusal:
                raise script.Failed(self.refusal)
            self.roles[self.address] = "worker" if body.get("JoinToken") == TOKENS["Worker"] else "manager"
        elif path.startswith("/swarm/leave"):
            del self.roles[self.address]
        elif "/update" in path:
            self.roles[self.address] = body["Role"]
        return {
            "/swarm": {"JoinTokens": TOKENS},
            "/nodes": [{"ManagerStatus": {"Addr": f"{address}:2377"}} for address in managers] + [{}],
            "/nodes/id": {"ID": "id", "Version": {"Index": 1}, "Spec": {}},
        }.get(path)

    def on_stick(self) -> dict | None:
        return script.load(self.stick, script.SWARM, KEY)


@pytest.fixture
def hosts(tmp_path, monkeypatch) -> Hosts:
    hosts = Hosts(tmp_path)
    for folder in ("stick", "swarm/certificates"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "key").write_text(KEY.hex() + "\n")
    (tmp_path / "usb-stick").touch()
    sticks.for_new_swarm(hosts.stick, KEY, 3)
    replaced = {
        "FOLDER": tmp_path,
        "DAEMON": tmp_path / "daemon.json",
        "HOST_KEY": tmp_path / "host_key.pub",
        "DEFAULTS": {**script.DEFAULTS, "STICK": f"{tmp_path}/usb-*"},
        "engine": hosts.engine,
        "run": lambda *argv: "vfat\n" if argv[0] == "blkid" else hosts.run(*argv),
        "wait": lambda condition, seconds: bool(condition()),
        "mounted": lambda *_: contextlib.nullcontext(hosts.stick),
        "first_answering": lambda managers: (managers[0], hosts.address),
    }
    for name, value in replaced.items():
        monkeypatch.setattr(script, name, value)
    return hosts


def raise_io_error(*_):
    raise OSError(5, "Input/output error")


def test_the_script_needs_only_the_standard_library_of_python_3_9():
    tree = ast.parse(Path(script.__file__).read_text(), feature_version=(3, 9))
    imported = {alias.name for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names}
    imported |= {node.module for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)}
    assert {name.partition(".")[0] for name in imported} <= sys.stdlib_module_names


@pytest.mark.parametrize("managers", [1, 3])
def test_the_manager_token_is_removed_when_enough_managers_have_joined(hosts, managers, capsys):
    sticks.for_new_swarm(hosts.stick, KEY, managers)
    for number in range(1, 6):
        assert hosts.boot(number) == 0
        assert ("manager" in hosts.on_stick()["tokens"]) == (number < managers)
    assert list(hosts.roles.values()) == ["manager"] * managers + ["worker"] * (5 - managers)
    files = [file.read_text() for file in hosts.folder.rglob("*") if file.is_file()]
    assert "SWMTKN" not in str([files, hosts.commands, capsys.readouterr()])


def test_a_failed_join_changes_nothing_and_prints_no_token(hosts, capsys):
    hosts.boot(1)
    before, hosts.refusal = hosts.on_stick(), f"invalid {TOKENS['Manager']}"
    assert hosts.boot(2) == 1
    assert hosts.on_stick() == before and json.loads(script.DAEMON.read_text()) == EXISTING_DAEMON
    assert "managersecret" not in capsys.readouterr().err


def test_a_worker_only_host_neither_starts_a_swarm_nor_becomes_a_manager(hosts):
    assert hosts.boot(1, "CAN_BECOME_MANAGER=false") == 1 and not hosts.requests
    hosts.boot(2)
    assert hosts.boot(1, 'CAN_BECOME_MANAGER="false"  # a small one') == 0
    assert hosts.roles["10.0.0.1"] == "worker" and "manager" in hosts.on_stick()["tokens"]
    assert hosts.requests[-1]["AdvertiseAddr"] == "", "a worker may change its address"


@pytest.mark.parametrize("line", ["CAN_BECOME_MANAGER=no", "CAN_BECOME_MANGER=false", "ADDRESS"])
def test_an_invalid_configuration_fails_the_enrollment(hosts, line, capsys):
    assert hosts.boot(1, line) == 1 and not hosts.requests
    assert line in capsys.readouterr().err


def test_a_swarm_member_is_not_changed(hosts):
    hosts.roles["10.0.0.1"] = "worker"
    assert hosts.boot(1) == 0
    assert (hosts.requests, hosts.commands, hosts.on_stick()) == ([], [], None)


def test_the_first_host_leaves_again_if_it_cannot_write_the_stick(hosts, monkeypatch):
    monkeypatch.setattr(script, "store", raise_io_error)
    assert hosts.boot(1) == 1
    assert hosts.requests and not hosts.roles


def test_a_manager_that_is_not_recorded_on_the_stick_is_counted(hosts, monkeypatch):
    hosts.boot(1)
    hosts.boot(2)
    with monkeypatch.context() as patch:
        patch.setattr(script, "store", raise_io_error)
        assert hosts.boot(3) == 1
    assert hosts.boot(4) == 0
    assert list(hosts.roles.values()) == ["manager", "manager", "manager", "worker"]
    assert hosts.on_stick()["managers"] == [f"10.0.0.{number}:2377" for number in (1, 2, 3)]
    assert list(hosts.on_stick()["tokens"]) == ["worker"]


def test_an_interrupted_write_keeps_the_old_file(hosts, monkeypatch):
    hosts.boot(1)
    before = hosts.on_stick()
    with monkeypatch.context() as patch, pytest.raises(OSError):
        patch.setattr(script.os, "fsync", raise_io_error)
        script.store(hosts.stick, script.SWARM, KEY, {})
    assert hosts.on_stick() == before
    assert hosts.boot(2) == 0


def test_a_stick_with_another_key_is_refused(hosts):
    sticks.for_new_swarm(hosts.stick, bytes(32), 3)
    assert hosts.boot(1) == 1 and not hosts.requests


@pytest.mark.parametrize("field", ["caDigest", "managers", "tokens", "mac"])
def test_a_changed_field_is_refused(hosts, field):
    hosts.boot(1)
    file = hosts.stick / script.SWARM
    document = json.loads(file.read_text())
    file.write_text(json.dumps({**document, field: ["10.6.6.6:2377"] if field == "managers" else "00" * 25}))
    assert hosts.boot(2) == 1 and len(hosts.requests) == 1


@pytest.mark.parametrize("text", ["", "[]", "7", "{}", '{"mac": 1, "tokens": ""}', "[" * 50000, None])
def test_a_damaged_file_is_not_treated_as_an_empty_stick(hosts, text):
    (hosts.stick / script.SWARM).write_text((hosts.stick / script.PLAN).read_text() if text is None else text)
    assert hosts.boot(1) == 1 and not hosts.requests


def test_symlinks_on_the_stick_are_not_followed(hosts):
    (outside := hosts.folder / "outside").mkdir()
    (outside / "file").write_text("kept")
    folder = (hosts.stick / script.SWARM).parent
    folder.rmdir()
    folder.symlink_to(outside)
    assert hosts.boot(1) == 1
    folder.unlink()
    folder.mkdir()
    (folder / ".swarm.json.new").symlink_to(outside / "file")
    assert hosts.boot(1) == 0
    assert {file.name: file.read_text() for file in outside.iterdir()} == {"file": "kept"}


def test_a_token_of_another_ca_is_not_used(hosts):
    hosts.boot(1)
    script.store(hosts.stick, script.SWARM, KEY, {**hosts.on_stick(), "caDigest": "1" * 50})
    assert hosts.boot(2) == 1 and len(hosts.requests) == 1


def test_a_host_that_got_another_ca_leaves(hosts):
    hosts.boot(1)
    hosts.ca = "another"
    assert hosts.boot(2) == 1
    assert len(hosts.requests) == 2 and list(hosts.roles) == ["10.0.0.1"]


def test_a_stick_for_a_running_swarm_does_not_start_a_new_swarm(hosts):
    script.store(hosts.stick, script.PLAN, KEY, {"managers": 3, "start": False})
    assert hosts.boot(1) == 1 and not hosts.requests


@pytest.mark.parametrize(
    ("config", "default_route", "chosen"),
    [("", "bat0", "10.9.0.1"), ("ADDRESS=eth0", "bat0", "10.0.0.1"), ("ADDRESS=10.9.0.1", "", "10.9.0.1")],
)
def test_the_advertise_address_comes_from_the_configuration_or_the_default_route(hosts, config, default_route, chosen):
    hosts.links, hosts.routes = {"bat0": "10.9.0.1"}, [{"dev": default_route}] if default_route else []
    assert hosts.boot(1, config) == 0
    assert hosts.requests[0]["AdvertiseAddr"] == chosen


@pytest.mark.parametrize("config", ["", "ADDRESS=10.7.7.7"])
def test_an_ambiguous_or_missing_address_requests_a_retry(hosts, config):
    hosts.links = {"bat0": "10.9.0.1"}
    assert hosts.boot(1, config) == script.TryAgain.status and not hosts.requests


def test_daemon_json_is_restored_if_docker_does_not_load_it(hosts, monkeypatch):
    run = script.run
    monkeypatch.setattr(script, "run", lambda *argv: "" if argv[0] == "systemctl" else run(*argv))
    assert hosts.boot(1) == 1 and not hosts.requests
    assert script.DAEMON.read_text() == json.dumps(EXISTING_DAEMON)


@pytest.mark.parametrize(("status", "exit_code", "kept"), [(200, 0, False), (403, 1, False), (500, 75, True)])
def test_a_code_file_is_deleted_once_the_code_is_used_or_rejected(hosts, monkeypatch, status, exit_code, kept):
    answer = {"role": "worker", "token": TOKENS["Worker"], "caDigest": ca_digest36(CA), "managers": ["10.0.0.9:2377"]}
    monkeypatch.setattr(script, "redeem", lambda *_: (status, answer))
    (hosts.folder / "code").write_text("a code")
    assert hosts.boot(1) == exit_code
    assert (hosts.folder / "code").exists() == kept
    assert (f"{script.LABEL_WAY}=https" in hosts.labels) == (status == 200)


@pytest.mark.parametrize("confirmed", [True, False])
def test_leaving_requires_the_hostname_as_confirmation(hosts, monkeypatch, confirmed):
    hosts.boot(1)
    monkeypatch.setattr("builtins.input", lambda _: script.socket.gethostname() if confirmed else "yes")
    assert script.main(["--leave"]) == (0 if confirmed else 1)
    assert (not hosts.roles, hosts.labels == ["rack=1"]) == (confirmed, confirmed)


def test_fat_is_mounted_privately_and_unmounted_after_an_error(tmp_path, monkeypatch):
    commands = []
    monkeypatch.setattr(script, "run", lambda *argv: commands.append(argv))
    monkeypatch.setattr(script.tempfile, "mkdtemp", lambda **_: str(tmp_path))
    with pytest.raises(OSError), script.mounted("/dev/stick1", "vfat", "rw"):
        raise_io_error()
    assert {"umask=077", "noexec", "nosuid", "nodev"} < set(commands[0][4].split(","))
    assert commands[1] == ("umount", str(tmp_path))


def test_the_tokens_are_encrypted_by_openssl_which_gets_no_secret_as_an_argument(hosts, monkeypatch):
    calls, run = [], subprocess.run
    monkeypatch.setattr(subprocess, "run", lambda argv, **kwargs: calls.append(argv) or run(argv, **kwargs))
    hosts.boot(1)
    assert calls and KEY.hex() not in str(calls) and "SWMTKN" not in str(calls)
    encrypted = json.loads((hosts.stick / script.SWARM).read_text())["tokens"]
    argv = ["openssl", "enc", "-d", "-aes-256-cbc", "-pbkdf2", "-a", "-A", "-pass", f"file:{hosts.folder}/key"]
    plain = run(argv, input=encrypted, capture_output=True, text=True, check=True).stdout
    assert json.loads(plain) == {role.lower(): token for role, token in TOKENS.items()}


def test_a_changed_file_does_not_reach_openssl(hosts, monkeypatch):
    hosts.boot(1)
    file = hosts.stick / script.SWARM
    file.write_text(file.read_text().replace("10.0.0.1", "10.6.6.6"))
    monkeypatch.setattr(subprocess, "run", pytest.fail)
    assert hosts.boot(2) == 1


def test_a_host_without_openssl_reports_it_and_joins_no_swarm(hosts, monkeypatch, capsys):
    monkeypatch.setenv("PATH", str(hosts.folder))
    assert hosts.boot(1) == 1 and not hosts.roles
    assert "openssl" in capsys.readouterr().err


def test_a_file_beside_daemon_json_is_kept(hosts):
    (draft := hosts.folder / "daemon.new").write_text("a draft")
    assert hosts.boot(1) == 0
    assert draft.read_text() == "a draft"


def test_a_code_with_a_mistyped_port_is_refused(hosts):
    (hosts.folder / "code").write_text(f"https://127.0.0.1:83z7 {'0' * 64} worker-1")
    assert hosts.boot(1) == 1
