"""The program that edits authorized_keys, on files in a temporary home, and the login check around it."""

from __future__ import annotations

import os
import pwd
import subprocess
from types import SimpleNamespace

import asyncssh
import pytest

from proxmox_swarm.common.errors import AuthenticationFailed, CommandFailed
from proxmox_swarm.host import authorized_keys, public_keys
from proxmox_swarm.host.remote import authorized_keys as remote
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.nodes import node_keys
from proxmox_swarm.providers.nodes.host_state import HostStateProvider

SSH = Connection(Target("app-2", "10.0.4.2", "ops", "ssh-ed25519 AAAA"))


def new_key(comment):
    return asyncssh.generate_private_key("ssh-ed25519", comment=comment).export_public_key().decode().strip()


ANNA, BEN, MANUAL = map(new_key, ("anna@desk", "ben@desk", "by hand"))


@pytest.fixture
def file(tmp_path, monkeypatch):
    account = SimpleNamespace(pw_uid=os.geteuid(), pw_gid=os.getegid(), pw_dir=str(tmp_path))
    monkeypatch.setattr(pwd, "getpwnam", lambda _: account)
    monkeypatch.setattr(remote, "RECORD", tmp_path / "lib" / "record.json")
    monkeypatch.setattr(remote, "INSTANCES", tmp_path / "instances")
    monkeypatch.setattr(authorized_keys, "run_script", lambda _, __, args, **___: remote.main(args))
    monkeypatch.setattr(authorized_keys, "verify_login", lambda *_: None)
    (tmp_path / ".ssh").mkdir()
    path = tmp_path / ".ssh" / "authorized_keys"
    path.write_text(f"{ANNA}\n")
    return path


def apply(*keys, ours=(), cloud_init=False):
    return authorized_keys.apply(SSH, keys, ours=ours, cloud_init=cloud_init)[1]


def test_only_managed_keys_are_revoked_and_other_lines_are_unchanged(file):
    others = f'# {ANNA}\n\ncommand="echo {ANNA}",no-pty {MANUAL}\r\n'.encode() + b"# caf\xe9\n"
    file.write_bytes(others + f'from="10.0.0.1, x" {ANNA} renamed\n{ANNA}'.encode())
    assert apply(BEN, ours=[ANNA]).found == [MANUAL, BEN]
    assert file.read_bytes() == others + f"{BEN}\n".encode()
    assert file.stat().st_mode & 0o777 == 0o600
    assert list(file.parent.iterdir()) == [file]


def test_the_node_records_added_keys_and_revokes_them_if_they_reappear(file):
    apply(ANNA, BEN)
    apply(ANNA)
    assert file.read_text() == f"{ANNA}\n"
    file.write_text(f"{ANNA}\n{BEN}\n")
    assert apply(ANNA).found == [ANNA]


def test_declaring_a_preexisting_key_does_not_make_it_managed(file):
    apply(ANNA, BEN)
    assert apply(BEN).found == [ANNA, BEN]


@pytest.mark.parametrize(("cloud_init", "left"), [(True, [BEN]), (False, [ANNA, BEN])])
def test_keys_from_user_data_are_managed_unless_the_machine_was_imported(file, cloud_init, left):
    (remote.INSTANCES / "one").mkdir(parents=True)
    (remote.INSTANCES / "one" / "user-data.txt").write_text(f"ssh_authorized_keys:\n- {ANNA}\n")
    assert apply(BEN, cloud_init=cloud_init).found == left


def test_nothing_is_written_when_nothing_changes(file):
    inode = file.stat().st_ino
    apply(f"{ANNA} with another comment", ours=[ANNA])
    assert file.stat().st_ino == inode and not remote.RECORD.exists()


def test_a_missing_folder_is_created(file):
    file.unlink()
    file.parent.rmdir()
    apply(BEN)
    assert file.read_text() == f"{BEN}\n" and file.parent.stat().st_mode & 0o777 == 0o700


@pytest.mark.parametrize("linked", ["file", "folder"])
def test_a_symlink_is_refused(file, tmp_path, linked):
    link = file if linked == "file" else file.parent
    link.symlink_to(link.rename(tmp_path / "elsewhere"))
    with pytest.raises(CommandFailed) as refused:
        apply(ANNA, BEN)
    assert str(link) in refused.value.cause
    assert link.is_symlink() and file.read_text() == f"{ANNA}\n"


def test_a_named_pipe_is_refused_without_blocking(file):
    file.unlink()
    os.mkfifo(file)
    with pytest.raises(CommandFailed):
        apply(BEN)


def test_revoked_keys_are_restored_when_a_new_login_fails(file, monkeypatch):
    def refuse(*_):
        raise AuthenticationFailed("logging in", cause="denied")

    monkeypatch.setattr(authorized_keys, "verify_login", refuse)
    file.write_text(f"no-pty {ANNA}\n")
    with pytest.raises(AuthenticationFailed, match="anna@desk"):
        apply(BEN, ours=[ANNA])
    assert file.read_text() == f"{BEN}\nno-pty {ANNA}\n"


def test_the_fingerprint_matches_ssh_keygen(file):
    listed = subprocess.run(["ssh-keygen", "-lf", file], capture_output=True, text=True, check=True).stdout
    assert public_keys.fingerprint(ANNA) == listed.split()[1]


def test_a_comment_cannot_control_the_terminal():
    assert public_keys.describe_keys([f"{ANNA}\x1b[2J\nnext"]).isprintable()


SHARED = {"node": "ida", "user": "ops", "host_key": "key", "adopted": True, "shared": True}


def test_the_last_declared_key_of_an_existing_host_is_revoked(file):
    olds = {**SHARED, "keys": [BEN], **node_keys.apply(SSH, {**SHARED, "keys": [BEN]})}
    news = {**SHARED, "keys": []}
    assert node_keys.announce(olds, news)
    olds = {**news, **node_keys.apply(SSH, news)}
    assert file.read_text() == f"{ANNA}\n"
    assert not node_keys.announce(olds, news)


@pytest.mark.parametrize("deleted", [False, True])
def test_keys_move_to_the_new_user_of_an_existing_host(file, tmp_path, monkeypatch, deleted):
    node_keys.apply(SSH, {**SHARED, "keys": [BEN]})
    (home := tmp_path / "admin").mkdir()
    accounts = {"admin": SimpleNamespace(**{**vars(pwd.getpwnam("ops")), "pw_dir": str(home)})}
    accounts |= {} if deleted else {"ops": pwd.getpwnam("ops")}
    monkeypatch.setattr(pwd, "getpwnam", accounts.__getitem__)
    news = {**SHARED, "user": "admin", "keys": [BEN]}
    assert "user" in HostStateProvider().watching(SHARED, news)
    node_keys.apply(Connection(Target("ida", "10.0.4.2", "admin", "key")), news)
    assert (home / ".ssh/authorized_keys").read_text() == f"{BEN}\n"
    assert deleted or file.read_text() == f"{ANNA}\n"
