"""Effects of changed ``access.keys`` before any node is updated: preview, refusal and first-boot file."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

import asyncssh
import pulumi
import pytest
import yaml

from proxmox_swarm.components.planning import ssh_keys
from proxmox_swarm.host import first_boot
from proxmox_swarm.host.public_keys import KeyChange, fingerprint
from proxmox_swarm.providers.nodes import node_keys
from proxmox_swarm.providers.nodes.host_state import HostStateProvider
from proxmox_swarm.state import State
from tests.unit.components.graph import DYNAMIC, prod
from tests.unit.providers.props import host

NODE = "docker-app-1"
PRIVATE = {name: asyncssh.generate_private_key("ssh-ed25519", comment=name) for name in ("anna", "ben", "carl")}
ANNA, BEN, CARL = (key.export_public_key().decode().strip() for key in PRIVATE.values())


def authorized(found, managed):
    return {"authorized": {"found": [fingerprint(key) for key in found], "ours": managed}}


def check(declared, *, first=(ANNA,), excluded=(), overwritten=False):
    prefix = "urn:pulumi:prod::swarm::swarm:index:SwarmCluster$"
    outputs = {
        f"{prefix}{DYNAMIC}FirstBoot::{NODE}": {"keys": list(first)},
        f"{prefix}swarm:index:VirtualMachine${DYNAMIC}HostState::{NODE}": {"node": NODE},
    }
    if overwritten:
        outputs[f"{prefix}swarm:index:VirtualMachine$proxmoxve:index/fileLegacy:FileLegacy::{NODE}:keys"] = {}
    recorded = State.from_invoke({"outputs": {urn: {"type": "", "outputs": values} for urn, values in outputs.items()}})
    return ssh_keys.check(prod(access=lambda access: {**access, "keys": declared}), recorded, excluded)


@pytest.fixture(params=["named file", "default file", "agent"])
def use_key(request, tmp_path, monkeypatch):
    """Gives this process one private key, in each of the ways that a login finds it."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.delenv("PROXMOX_SWARM_SSH_KEY", raising=False)
    (tmp_path / ".ssh").mkdir()
    file = tmp_path / ".ssh" / ("id_ed25519" if request.param == "default file" else "other")

    def install(name):
        file.touch(0o600)
        file.write_bytes(PRIVATE[name].export_private_key())
        if request.param == "named file":
            monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", str(file))
        elif request.param == "agent":
            subprocess.run(["ssh-add", "-q", file], check=True, env=os.environ)

    if request.param != "agent":
        yield install
        return
    with tempfile.TemporaryDirectory() as folder:  # short: it holds a socket
        socket = str(Path(folder, "agent"))
        with subprocess.Popen(["ssh-agent", "-D", "-a", socket], stdout=subprocess.PIPE) as agent:
            agent.stdout.readline()
            monkeypatch.setenv("SSH_AUTH_SOCK", socket)
            yield install
            agent.terminate()


def test_revoking_the_key_in_use_is_refused_until_the_run_has_a_remaining_key(use_key):
    assert check([BEN]) == {NODE}, "a plan for a pull request has no key at all"
    use_key("anna")
    with pytest.raises(pulumi.RunError) as refused:
        check([BEN])
    assert f"anna ({fingerprint(ANNA)})" in str(refused.value)
    assert check([ANNA], first=[ANNA, BEN]) == {NODE}
    use_key("ben")
    assert check([BEN]) == {NODE}


def test_the_first_boot_file_is_overwritten_from_the_first_change_on():
    assert check([f"{BEN} renamed", ANNA], first=[ANNA, BEN]) == set()
    assert check([ANNA, BEN]) == {NODE}
    assert check([ANNA], overwritten=True) == {NODE}


def test_an_excluded_node_is_reported(monkeypatch):
    warned = []
    monkeypatch.setattr(pulumi.log, "warn", warned.append)
    check([ANNA], excluded=[NODE])
    check([ANNA, BEN])
    assert warned == []
    check([ANNA, BEN], excluded=[NODE])
    assert len(warned) == 1 and NODE in warned[0] and fingerprint(BEN) in warned[0]


def test_overwritten_user_data_differs_only_in_the_keys():
    same = {"hostname": NODE, "generation": 2, "user": "ops", "host_key": first_boot.new_host_key()}
    rendered = first_boot.user_data(keys=[ANNA], files={"/etc/a": "{\n}\n"}, **same)
    changed = first_boot.with_keys(rendered, [f"{BEN}: # x"])
    assert changed == first_boot.user_data(keys=[f"{BEN}: # x"], files={"/etc/a": "{\n}\n"}, **same)
    assert yaml.safe_load(changed)["users"][0]["ssh_authorized_keys"] == [f"{BEN}: # x"]


@pytest.mark.parametrize(
    ("olds", "declared", "expected"),
    [
        pytest.param({}, [ANNA], None, id="upgrade"),
        pytest.param({}, [BEN], ([BEN], [ANNA], []), id="upgrade after an edit that had no effect"),
        pytest.param(authorized([ANNA, CARL], [ANNA]), [ANNA], None, id="added by hand"),
        pytest.param(authorized([CARL], [ANNA]), [ANNA], ([ANNA], [], []), id="removed by hand"),
        pytest.param(authorized([ANNA, BEN], [ANNA, BEN]), [ANNA], ([], [BEN], []), id="put back by hand"),
        pytest.param(
            {"keys": [ANNA, CARL], **authorized([ANNA, CARL], [ANNA])}, [ANNA], ([], [], [CARL]), id="not ours"
        ),
    ],
)
def test_the_preview_lists_changed_ssh_keys(olds, declared, expected, capsys):
    olds, news = {**host(), **olds}, {**host(), "keys": declared, "first_keys": [ANNA]}
    found = HostStateProvider().diff("app-2", olds, news)
    assert (bool(found.changes), list(found.replaces)) == (expected is not None, [])
    assert node_keys.pending(olds, news) == KeyChange(*(expected or ([], [], [])))
    stderr = capsys.readouterr().err
    for key in (ANNA, BEN, CARL):
        assert (f"{key.split()[2]} ({fingerprint(key)})" in stderr) == any(key in keys for keys in expected or ())


def test_an_imported_vm_loses_no_key_and_the_preview_lists_new_keys(capsys):
    news = {**host(), "adopted": True, "keys": [BEN]}
    HostStateProvider().check({}, news)
    assert fingerprint(BEN) in capsys.readouterr().err
    assert node_keys.pending(authorized([ANNA], []), news) == KeyChange([BEN], [], [])
