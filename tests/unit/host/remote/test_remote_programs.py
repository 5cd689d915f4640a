"""The programs that run on nodes, run against temporary folders and fakes."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.host import files
from proxmox_swarm.host.facts import read_facts
from proxmox_swarm.host.remote import docker_install, host_state
from proxmox_swarm.host.script import ARGV, payload, run_script
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.state import RELOADABLE
from proxmox_swarm.swarm.engine import port_check
from tests import golden
from tests.unit.host.fake_host import FakeHost, Response
from tests.unit.host.ssh_server import Server

OLD = files.daemon_text({"log-driver": "json-file"})
NEW = files.daemon_text({"log-driver": "local"})
RELOAD = ["systemctl reload", "docker events"]


@pytest.fixture
def kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A fake kernel with two parameters, and a path for the managed sysctl file."""
    (tmp_path / "vm").mkdir()
    (tmp_path / "vm" / "swappiness").write_text("60\n")
    (tmp_path / "vm" / "lowmem").write_text("256\t256\t32\n")
    monkeypatch.setattr(host_state, "PARAMETERS", tmp_path)
    monkeypatch.setattr(host_state, "SYSCTL", tmp_path / "sysctl.conf")
    return tmp_path


def test_kernel_parameters_are_applied_and_persisted(kernel: Path) -> None:
    parameters = {"vm.swappiness": "10", "vm.lowmem": "256 256 32"}
    assert host_state.set_parameters(files.sysctl_text(parameters), parameters) is None
    assert (kernel / "vm" / "swappiness").read_text() == "10"
    assert files.read_sysctl((kernel / "sysctl.conf").read_text()) == parameters


def test_a_kernel_parameter_that_is_refused_changes_nothing(kernel: Path) -> None:
    parameters = {"vm.swappiness": "10", "vm.swapiness": "10"}
    golden.check(host_state.set_parameters("", parameters), "vm.swapiness = 10")
    assert (kernel / "vm" / "swappiness").read_text() == "60" and not (kernel / "sysctl.conf").exists()


class DaemonHost(FakeHost):
    """The environment of ``set_daemon``: daemon.json, the pending marker and systemctl."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(root, monkeypatch)
        self.daemon, self.pending = root / "daemon.json", root / "pending"
        self.state = "active"
        self.starts_with: list[str] = [OLD, NEW]
        self.invalid = ""
        self.reloads = True
        self.reload_event = False  # whether dockerd emits a reload event; systemctl hides a failed reload
        self.engine: dict[str, object] = {}  # the effective configuration
        self.patch(host_state, DAEMON=self.daemon, PENDING=self.pending, RELOAD_TIMEOUT=0.0)
        self.patch(host_state, dockerd=lambda: "/usr/sbin/dockerd", is_responding=lambda _: self.state == "active")
        self.programs |= {
            "systemctl is-active": lambda *_: self.state,
            "systemctl show": str(os.getpid()),  # dockerd started when this test run did
            "systemctl restart": self.restart,
            "systemctl reload": self.reload,
            "docker events": lambda *words: (
                "reload\n" if self.reload_event and "--filter=event=reload" in words else ""
            ),
            "journalctl": "noise\nfailed to start daemon: no such driver\nstopped",
            "dockerd": lambda *_: (1, "", self.invalid) if self.invalid else "",
        }

    def restart(self, _unit: str) -> Response:
        assert self.pending.exists(), "a kill between the two steps must be detectable"
        good = self.daemon.exists() and self.daemon.read_text() in self.starts_with
        self.state = "active" if good else "failed"
        return int(not good), "", ""

    def reload(self, _unit: str) -> Response:
        assert self.pending.exists(), "a kill between the two steps must be detectable"
        self.reload_event = self.reloads
        if self.reloads:  # an omitted key keeps its value (moby daemon/reload.go)
            self.engine |= json.loads(self.daemon.read_text())
        return ""

    def set(self, text: str, **options: object) -> dict:
        args = {
            "daemon": text,
            "reloadable": RELOADABLE,
            "may_restart": True,
            "first": False,
            "keep": False,
            "adopting": False,
            "timeout": 5,
            **options,
        }
        return host_state.set_daemon(args)


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> DaemonHost:
    host = DaemonHost(tmp_path, monkeypatch)
    host.daemon.write_text(OLD)
    return host


def test_an_equivalent_daemon_json_changes_nothing(host: DaemonHost) -> None:
    assert host.set('{"log-driver":"json-file"}') == {}
    assert not host.verbs and host.daemon.read_text() == OLD


def test_a_daemon_json_written_after_dockerd_started_needs_a_restart(host: DaemonHost) -> None:
    assert host.set(OLD, first=True, may_restart=False) == {"restart_needed": True}
    assert host.set(OLD, first=True) == {}
    assert "systemctl restart" in host.verbs


def test_a_daemon_json_that_dockerd_started_with_needs_no_restart(host: DaemonHost) -> None:
    os.utime(host.daemon, (0, 0))
    assert host.set(OLD, first=True) == {}
    assert "systemctl restart" not in host.verbs


def test_a_change_of_reloadable_keys_is_reloaded(host: DaemonHost) -> None:
    text = files.daemon_text({"log-driver": "json-file", "debug": True, "labels": ["a=b"]})
    assert host.set(text, may_restart=False) == {}
    assert host.verbs[-2:] == RELOAD and host.daemon.read_text() == text
    assert not host.pending.exists()


def test_a_removed_key_is_reset_to_the_engine_default(host: DaemonHost) -> None:
    declared = {
        "debug": True,
        "default-runtime": "crun",
        "insecure-registries": ["registry.lan:5000"],
        "labels": ["a=b"],
        "registry-mirrors": ["http://mirror.lan"],
        "runtimes": {"crun": {"path": "/usr/bin/crun"}},
        "shutdown-timeout": 60,
    }
    assert host.set(files.daemon_text({"log-driver": "json-file", **declared}), may_restart=False) == {}
    assert host.engine["labels"] == ["a=b"]
    assert host.set(OLD, may_restart=False) == {}
    assert host.engine == {
        "log-driver": "json-file",
        "debug": False,
        "default-runtime": "runc",
        "insecure-registries": ["::1/128", "127.0.0.0/8"],
        "labels": [],
        "registry-mirrors": [],
        "runtimes": {},
        "shutdown-timeout": 15,
    }
    assert host.daemon.read_text() == OLD and not host.pending.exists() and "systemctl restart" not in host.verbs


def test_the_features_key_needs_a_restart(host: DaemonHost) -> None:
    text = files.daemon_text({"log-driver": "json-file", "features": {"containerd-snapshotter": True}})
    assert host.set(text, may_restart=False) == {"restart_needed": True}
    assert host.daemon.read_text() == OLD and "systemctl reload" not in host.verbs


def test_a_failed_reload_falls_back_to_a_restart(host: DaemonHost) -> None:
    host.reloads = False
    text = files.daemon_text({"log-driver": "json-file", "debug": True})
    assert host.set(text, may_restart=False) == {"restart_needed": True}
    assert host.set(text)["refused"], "dockerd does not start with it either"
    assert (host.state, host.daemon.read_text()) == ("active", OLD)
    host.starts_with.append(text)
    assert host.set(text, may_restart=False) == {"restart_needed": True}
    assert host.set(text) == {}
    assert host.verbs[-1] == "systemctl restart" and not host.pending.exists()


def test_a_change_that_needs_a_restart_is_applied_only_with_may_restart(host: DaemonHost) -> None:
    assert host.set(NEW, may_restart=False) == {"restart_needed": True}
    assert host.daemon.read_text() == OLD and "systemctl restart" not in host.verbs
    assert host.set(NEW) == {}
    assert host.daemon.read_text() == NEW and not host.pending.exists()


def test_an_adopted_machine_keeps_undeclared_keys(host: DaemonHost) -> None:
    host.daemon.write_text('{"log-driver": "journald", "mtu": 1400, "debug": false}')
    merged = files.daemon_text({"log-driver": "journald", "mtu": 1400, "debug": True})
    assert host.set('{"debug": true}', keep=True, may_restart=False) == {}
    assert host.daemon.read_text() == merged and host.verbs[-2:] == RELOAD
    assert host.set('{"debug": true}', keep=True) == {}
    assert host.verbs[-2:] == RELOAD
    assert host.set('{"mtu": 1500}', keep=True, may_restart=False) == {"restart_needed": True}
    assert host.daemon.read_text() == merged


def test_an_invalid_daemon_json_on_an_adopted_machine_is_replaced(host: DaemonHost) -> None:
    host.daemon.write_text("{broken")
    assert host.set(NEW, keep=True) == {}
    assert host.daemon.read_text() == NEW


def test_adoption_changes_neither_the_running_engine_nor_daemon_json(host: DaemonHost) -> None:
    assert host.set(NEW, adopting=True) == {}
    assert host.daemon.read_text() == OLD and not host.verbs


@pytest.mark.parametrize(
    ("existing", "kept"),
    [("#!/bin/sh\nexec podman\n", True), (files.WRAPPER_TEXT.replace("exec", "exec  "), False), (None, False)],
)
def test_an_unmanaged_docker_wrapper_is_not_overwritten(
    host: DaemonHost, tmp_path: Path, existing: str | None, kept: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host_state, "set_daemon", lambda _: {})
    monkeypatch.setattr(host_state, "set_names", lambda *_: None)
    wrapper = tmp_path / "bin" / "docker"
    wrapper.parent.mkdir()
    if existing is not None:
        wrapper.write_text(existing)
    path = str(wrapper)
    args = {
        "files": {path: (files.WRAPPER_TEXT, 0o755)},
        "spare": [path],
        "timer": "",
        "sysctl": [None, {}],
        "modules": [],
        "resolved": None,
        "resolv": None,
    }
    found = host_state.main({**args, "paths": [path]})["files"][path]
    assert found == (existing if kept else files.WRAPPER_TEXT)
    assert files.is_foreign(existing) == kept


def test_a_timer_is_enabled_updated_and_disabled_with_its_file(host: DaemonHost, tmp_path: Path) -> None:
    timer = tmp_path / "some.timer"
    host.pending.touch()  # for the fake's assertion; dockerd is not restarted here
    host_state.set_timer(timer, None)
    assert host.verbs == []
    host_state.set_timer(timer, "weekly")
    assert (timer.read_text(), host.verbs) == ("weekly", ["systemctl --root=/", "systemctl restart"])
    host_state.set_timer(timer, "daily")  # systemd has loaded it, so it has to reload
    assert (timer.read_text(), host.verbs[2:]) == ("daily", ["systemctl enable", "systemctl restart"])
    host_state.set_timer(timer, None)
    assert not timer.exists() and host.verbs[4:] == ["systemctl disable"]


@pytest.mark.parametrize("state", ["inactive", "deactivating", "activating", "failed"])
def test_a_stopped_engine_is_restarted_without_may_restart_only_in_the_first_run(host: DaemonHost, state: str) -> None:
    """In later runs, a user may have stopped the engine for maintenance."""
    host.state = state
    assert host.set(NEW, may_restart=False) == {"restart_needed": True}
    assert host.daemon.read_text() == OLD
    assert host.set(NEW, may_restart=False, first=True) == {}
    assert host.verbs[-1] == "systemctl restart"


def test_a_configuration_that_fails_validation_is_not_written(host: DaemonHost) -> None:
    host.invalid = "the following directives don't match any configuration option: nonsense"
    assert host.set(NEW) == {"refused": host.invalid}
    assert host.daemon.read_text() == OLD and list(host.daemon.parent.iterdir()) == [host.daemon]


def test_validation_is_skipped_on_an_engine_without_the_validate_flag(host: DaemonHost) -> None:
    host.invalid = "unknown flag: --validate"
    assert host.set(NEW) == {}


def test_a_configuration_that_stops_dockerd_from_starting_is_rolled_back(host: DaemonHost) -> None:
    host.starts_with = [OLD]
    result = host.set(NEW)
    assert result["refused"].splitlines()[0] == "failed to start daemon: no such driver"
    assert (host.state, host.daemon.read_text(), host.pending.exists()) == ("active", OLD, False)


def test_a_restart_pending_from_a_killed_run_is_completed(host: DaemonHost) -> None:
    host.pending.touch()
    assert host.set(OLD, may_restart=False) == {"restart_needed": True}
    assert host.set(OLD) == {}
    assert "systemctl restart" in host.verbs and not host.pending.exists()


def test_write_returns_whether_the_file_changed_and_leaves_no_temporary_file(tmp_path: Path) -> None:
    path = tmp_path / "sub" / "file"
    assert host_state.write(path, "x", 0o755) and path.stat().st_mode & 0o777 == 0o755
    assert not host_state.write(path, "x", 0o755)
    assert host_state.write(path, "x", 0o644)
    path.unlink()
    path.symlink_to("elsewhere")
    assert host_state.write(path, "y") and not path.is_symlink()
    assert host_state.write(path, None) and not path.exists()
    assert not host_state.write(path, None)
    assert list(path.parent.iterdir()) == []


def test_a_plain_resolv_conf_is_backed_up_and_restored(
    host: DaemonHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    resolv, before = tmp_path / "resolv.conf", tmp_path / "before"
    monkeypatch.setattr(host_state, "RESOLV", resolv)
    monkeypatch.setattr(host_state, "RESOLV_BEFORE", before)
    monkeypatch.setattr(host_state, "NETWORK_MANAGER", nm_config := tmp_path / "nm.conf")
    host.pending.touch()  # for the fake's assertion; dockerd is not reloaded here
    host.reloads = False
    resolv.write_text("nameserver 10.0.0.1\n")
    for text in ("one\n", "two\n"):
        host_state.set_names(None, text, running=False)
        assert (resolv.read_text(), before.read_text()) == (text, "nameserver 10.0.0.1\n")
    assert "dns=none" in nm_config.read_text() and host.verbs == ["systemctl reload"]
    host_state.set_names(None, None, running=False)
    assert not nm_config.exists()
    assert resolv.read_text() == "nameserver 10.0.0.1\n" and not before.exists()
    host_state.set_names(None, None, running=False)
    assert resolv.exists()


FINGERPRINT = "183BB390430A26A0B4085CB4188E5AE11130F028"
# An Ed25519 key created with gpg 2.2. The fingerprint below is the one that gpg reports.
KEY = """-----BEGIN PGP PUBLIC KEY BLOCK-----

mDMEawFyCBYJKwYBBAHaRw8BAQdAkyMgx9k3vUe4OFX3w5Wkd67K7t1C/Pwqo71E
NDJjlEe0FFRlc3QgPHRAZXhhbXBsZS5jb20+iJAEExYIADgWIQQYO7OQQwomoLQI
XLQYjlrhETDwKAUCawFyCAIbAwULCQgHAgYVCgkICwIEFgIDAQIeAQIXgAAKCRAY
jlrhETDwKJJuAP9/ZRPOAGgvmwDYVULCa9ZGLAkSF05VaOQH6pL4QHF7mwD+L3es
1FbNucF6j+b9H5JQyv4JAdRXyWQr8i1e2KAJfA8=
=riR6
-----END PGP PUBLIC KEY BLOCK-----
"""


@pytest.mark.parametrize(
    ("text", "fingerprints"),
    [
        (KEY, ["183BB390430A26A0B4085CB4188E5AE11130F028"]),
        (
            KEY.replace("BLOCK-----\n\n", "BLOCK-----\nVersion: x\nComment: y\n\n"),
            ["183BB390430A26A0B4085CB4188E5AE11130F028"],
        ),
        ("<html>not found</html>", []),
        ("", []),
    ],
)
def test_fingerprints_match_gpg(text: str, fingerprints: list[str]) -> None:
    assert docker_install.primary_fingerprints(text) == fingerprints


def test_a_program_receives_arguments_and_returns_its_result_over_ssh(server: Server) -> None:
    (server.folder / "f").write_text("text")
    host = connect(server.target(), 10)
    args = {"paths": [str(server.folder / "f"), "/nonexistent"]}
    server.program("systemctl", "#!/bin/sh\nexit 3\n")
    result = run_script(host, "host_state", args, what="reading", timeout=20)
    assert result["files"] == {str(server.folder / "f"): "text", "/nonexistent": None} and result["resolved"] is False


@pytest.mark.parametrize(("systemctl", "state"), [("echo failed", "failed"), ("exit 1", "")])
def test_facts_include_the_systemd_state_of_dockerd(server: Server, systemctl: str, state: str) -> None:
    server.program("systemctl", f"#!/bin/sh\n{systemctl}\n")
    assert read_facts(connect(server.target(), 10), [], timeout=20).dockerd == state


def test_the_error_of_a_failed_program_starts_with_its_last_output_line(server: Server) -> None:
    host = connect(server.target(), 10)
    with pytest.raises(CommandFailed) as failed:
        run_script(host, "data_disk", {"serial": "none", "timeout": 0}, what="mounting", timeout=20)
    golden.check(str(failed.value).splitlines()[0], "mounting", "n1 (127.0.0.1)", "KeyError: 'disk'")


def test_arguments_are_not_passed_on_the_command_line() -> None:
    secret = "SWMTKN-1-secret"
    assert secret.encode() in payload("host_state", {"x": secret})
    assert secret not in " ".join(ARGV)


def test_the_port_programs_detect_open_and_closed_ports(tmp_path: Path) -> None:
    def start(name: str, args: dict) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(ARGV, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=dict(os.environ))
        process.stdin.write(payload(name, args))
        process.stdin.flush()
        return process

    free = free_ports(4)
    listening = [["127.0.0.1", free[0]]]
    both = [["127.0.0.1", free[0]], ["127.0.0.2", free[1]]]
    connect = [["127.0.0.1", free[2]]]
    raw = [["127.0.0.1", 0], ["127.0.0.2", 0]] if os.geteuid() == 0 else []
    texts = {"question": port_check.QUESTION, "answer": port_check.ANSWER}
    listen_args = {"tcp": listening, "udp": listening, "esp": raw[:1], **texts}
    listener = start("ports_listen", {**listen_args, "connect": connect, "timeout": 2.0})
    knocker = start("ports_knock", {"tcp": both, "udp": both, "esp": raw, **texts, "timeout": 2.0})
    closed = json.loads(knocker.communicate(timeout=20)[0])["closed"]
    result = json.loads(listener.communicate(timeout=20)[0])
    assert closed[: len(raw) // 2] == [["esp", 0, "no answer"]][: len(raw)]
    assert [entry[:2] for entry in closed if entry[0] != "esp"] == [["tcp", free[1]], ["udp", free[1]]]
    assert result == {"busy": [], "closed": [["127.0.0.1", free[2], "Connection refused"]]}
    assert (listener.returncode, knocker.returncode) == (0, 0)


def free_ports(count: int) -> list[int]:
    import socket

    sockets = [socket.socket() for _ in range(count)]
    for sock in sockets:
        sock.bind(("127.0.0.1", 0))
    ports = [sock.getsockname()[1] for sock in sockets]
    for sock in sockets:
        sock.close()
    return ports


@pytest.mark.parametrize(
    ("state", "last_line"), [("failed", "bad daemon.json"), ("activating", "bad daemon.json"), ("active", "")]
)
def test_facts_have_the_last_line_of_a_dockerd_that_does_not_start(server, state, last_line):
    server.program("systemctl", f"#!/bin/sh\necho {state}\n")
    server.program("journalctl", "#!/bin/sh\necho bad daemon.json\n")
    assert read_facts(connect(server.target(), 10), [], timeout=20).dockerd_said == last_line
