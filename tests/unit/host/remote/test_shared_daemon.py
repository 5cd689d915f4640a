"""daemon.json on an existing host, whose owner also edits it."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.host import state
from proxmox_swarm.host.remote import host_claim, host_state
from proxmox_swarm.host.remote.shared import dnf, engine, undo

ORIGINAL = '{ "debug": true,\n\t"log-driver": "journald" }'


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setattr(undo, "RECORD", Path("/var/lib/proxmox-swarm/features.json"))
    for module in (undo, host_state, host_claim):
        for name, value in vars(module).items():
            if isinstance(value, Path):
                monkeypatch.setattr(module, name, tmp_path / value.relative_to("/"))
    for folder in ("var/lib", "run", "etc/docker"):
        (tmp_path / folder).mkdir(parents=True)
    machine = SimpleNamespace(containers=["own"], restarts=0, file=host_state.DAEMON, invalid=None)
    machine.file.write_text(ORIGINAL)
    machine.file.chmod(0o640)

    def restart(_):
        machine.restarts += 1

    fakes = {
        "dockerd": lambda: "dockerd",
        "is_responding": lambda: True,
        "own_containers": lambda: machine.containers,
        "validation_error": lambda _: machine.invalid,
        "reload": lambda text: bool(machine.file.write_text(text)),
        "restart": restart,
        "run": lambda *_: SimpleNamespace(stdout="active"),
    }
    for name, fake in fakes.items():
        monkeypatch.setattr(host_state, name, fake)
    monkeypatch.setattr(engine, "request", lambda *_: {})
    monkeypatch.setattr(engine, "dockerd", lambda: None)
    monkeypatch.setattr(engine, "is_responding", lambda: False)
    monkeypatch.setattr(host_claim, "is_active", lambda _: False)
    host_claim.record([], "swarm-robots")
    return machine


def declare(daemon):
    args = {"daemon": json.dumps(daemon), "reloadable": state.RELOADABLE, "adopting": False, "timeout": 1}
    return host_state.set_shared_daemon({**args, "may_restart": True})


def test_without_declared_keys_the_file_is_not_written(host):
    assert (declare({}), host.file.read_text()) == ({}, ORIGINAL)


def test_a_key_that_needs_a_restart_waits_while_the_host_has_containers(host):
    assert declare({"log-driver": "local", "labels": ["a=b"]}) == {"deferred": ["log-driver"]}
    assert json.loads(host.file.read_text()) == {"debug": True, "log-driver": "local", "labels": ["a=b"]}
    assert (declare({"log-driver": "local", "labels": ["a=b"]}), host.restarts) == ({}, 0)


def test_dockerd_restarts_on_a_host_without_containers(host):
    host.containers = []
    assert (declare({"log-driver": "local"}), host.restarts) == ({}, 1)


def test_an_invalid_key_leaves_the_file_unchanged(host):
    host.invalid = "unknown key"
    assert (declare({"nonsense": 1}), host.file.read_text()) == ({"refused": "unknown key"}, ORIGINAL)


def test_the_release_restores_bytes_and_mode(host):
    declare({"log-driver": "local", "labels": ["a=b"]})
    declare({})
    (host_claim.CACHE / "builds/shop").mkdir(parents=True)
    assert host_claim.release(1) == []
    assert not host_claim.CACHE.exists()
    assert (host.file.read_text(), host.file.stat().st_mode & 0o777) == (ORIGINAL, 0o640)
    assert not host_claim.STATE.exists()


def test_the_release_keeps_a_key_that_the_owner_added(host):
    declare({"log-driver": "local"})
    host.file.write_text(json.dumps({**json.loads(host.file.read_text()), "mtu": 1400}))
    declare({})
    host_claim.release(1)
    assert json.loads(host.file.read_text()) == {**json.loads(ORIGINAL), "mtu": 1400}


@pytest.mark.parametrize(("volumes", "purged"), [([], ["docker-ce"]), ([{"Name": "data"}], [])])
def test_the_release_uninstalls_a_managed_engine_unless_it_has_volumes(host, tmp_path, monkeypatch, volumes, purged):
    removed, source = [], tmp_path / "docker.list"
    manager = SimpleNamespace(unhold=lambda _: None, purge=removed.extend)
    undo.begin(undo.ENGINE, [])
    with undo.changing(undo.ENGINE, [source]):
        source.write_text("deb")
    with undo.notes(undo.HOST) as notes:
        notes["engine"] = ["docker-ce"]
    responses = {"/info": {}, "/containers/json?all=1": [], "/volumes": {"Volumes": volumes}}
    monkeypatch.setattr(engine, "request", responses.get)
    monkeypatch.setattr(engine, "dockerd", lambda: "dockerd")
    monkeypatch.setattr(host_claim, "run", lambda *_: None)
    monkeypatch.setattr(host_claim.packages, "find", lambda _: manager)
    assert len(host_claim.release(1)) == len(volumes)
    assert (removed, source.exists(), host_claim.STATE.exists()) == (purged, bool(volumes), False)


@pytest.mark.parametrize("config", ["[main]\ngpgcheck=1\n", "[main]\nexclude=kernel*\nbest=1\n"])
def test_a_dnf_hold_is_undone(config):
    assert dnf.including(dnf.excluding(config, host_claim.PACKAGES), host_claim.PACKAGES) == config


def test_the_host_names_its_stack_until_it_is_released(host):
    assert host_claim.inspect()["stack"] == "swarm-robots"
    host_claim.release(1)
    assert host_claim.inspect()["stack"] == ""


@pytest.mark.parametrize(("active", "expected"), [(True, "containerd"), (False, "none")])
def test_a_containerd_without_docker_is_found(host, monkeypatch, active, expected):
    monkeypatch.setattr(host_claim, "is_active", lambda _: active)
    assert host_claim.engine_state() == expected


@pytest.mark.parametrize("volumes", [[], [{"Name": "data"}]])
def test_the_release_keeps_the_storage_driver_only_if_it_keeps_the_engine(host, monkeypatch, volumes):
    purged = []
    with undo.notes(undo.HOST) as notes:
        notes["engine"] = ["docker-ce"]
    declare({"storage-driver": "zfs"})
    declare({})
    monkeypatch.setattr(
        engine, "request", {"/info": {}, "/containers/json?all=1": [], "/volumes": {"Volumes": volumes}}.get
    )
    monkeypatch.setattr(engine, "dockerd", lambda: None if purged else "dockerd")
    monkeypatch.setattr(host_claim, "run", lambda *_: None)
    monkeypatch.setattr(host_claim.packages, "find", lambda _: SimpleNamespace(unhold=len, purge=purged.extend))
    host_claim.release(1)
    assert json.loads(host.file.read_text()) == {
        **json.loads(ORIGINAL),
        **({"storage-driver": "zfs"} if volumes else {}),
    }


def test_the_release_reports_that_a_stopped_engine_has_not_left_the_swarm(host, monkeypatch):
    monkeypatch.setattr(engine, "dockerd", lambda: "dockerd")
    monkeypatch.setattr(engine, "request", lambda *_: None)
    assert ["docker swarm leave" in message for message in host_claim.release(1)] == [True]
