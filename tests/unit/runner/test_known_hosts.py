from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.known_hosts import known_hosts_file, write_known_hosts
from proxmox_swarm.runner.stack import Stack

HOST_KEYS = ["192.168.4.30 ssh-ed25519 NEW30", "192.168.4.3 ssh-ed25519 NEW3"]


class Outputs(Stack):
    def __init__(self, outputs: dict[str, Any]) -> None:
        super().__init__("lab", Path("/nowhere"), {})
        self._outputs = outputs

    def outputs(self) -> dict[str, Any]:
        return self._outputs


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PROXMOX_SWARM_LAB", str(tmp_path / "lab"))
    monkeypatch.setenv("HOME", str(tmp_path / "lab" / "home"))
    return tmp_path / "lab" / "known_hosts"


def test_host_keys_are_written_with_private_permissions(file: Path) -> None:
    assert write_known_hosts(Outputs({"sshKnownHosts": HOST_KEYS})) == file
    assert file.read_text().splitlines() == HOST_KEYS
    assert file.stat().st_mode & 0o777 == 0o600
    assert file.parent.stat().st_mode & 0o777 == 0o700


def test_lines_for_node_addresses_are_replaced_and_all_others_kept(file: Path) -> None:
    file.parent.mkdir()
    others = [
        "# a comment",
        "192.168.4.31 ssh-ed25519 ANOTHER",
        "192.168.4.300 ssh-ed25519 LONGER",
        "|1|hash= ssh-rsa HASHED",
        "@revoked * ssh-rsa REVOKED",
    ]
    file.write_text("\n".join([others[0], "192.168.4.30 ssh-ed25519 OLD", "", *others[1:], "192.168.4.3 ssh-rsa OLD"]))
    write_known_hosts(Outputs({"sshKnownHosts": HOST_KEYS}))
    assert file.read_text().splitlines() == [*others, *HOST_KEYS]


def test_writing_known_hosts_is_idempotent(file: Path) -> None:
    for _ in range(2):
        write_known_hosts(Outputs({"sshKnownHosts": HOST_KEYS}))
    assert file.read_text().splitlines() == HOST_KEYS
    assert [path.name for path in file.parent.iterdir()] == ["known_hosts"]


@pytest.mark.parametrize("outputs", [{}, {"sshKnownHosts": []}])
def test_without_keys_the_file_is_unchanged(file: Path, outputs: dict[str, Any]) -> None:
    file.parent.mkdir()
    file.write_text("192.168.4.30 ssh-ed25519 OLD\n")
    with pytest.raises(CommandError, match="stack lab has no host keys to pin"):
        write_known_hosts(Outputs(outputs))
    assert file.read_text() == "192.168.4.30 ssh-ed25519 OLD\n"


def test_outside_the_lab_the_known_hosts_file_of_the_user_is_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_LAB", "/the/lab/of/this/shell")
    monkeypatch.setenv("HOME", str(tmp_path))
    assert known_hosts_file() == tmp_path / ".ssh" / "known_hosts"


def test_a_linked_file_stays_a_link(file: Path, tmp_path: Path) -> None:
    target = tmp_path / "dotfiles"
    target.write_text("other ssh-ed25519 KEY\n")
    file.parent.mkdir()
    file.symlink_to(target)
    write_known_hosts(Outputs({"sshKnownHosts": HOST_KEYS}))
    assert file.is_symlink()
    assert target.read_text().splitlines() == ["other ssh-ed25519 KEY", *HOST_KEYS]


def test_a_comment_in_another_encoding_is_kept(file: Path) -> None:
    file.parent.mkdir()
    file.write_bytes(b"# M\xfcller\n")
    write_known_hosts(Outputs({"sshKnownHosts": HOST_KEYS}))
    assert file.read_bytes().splitlines() == [b"# M\xfcller", *map(str.encode, HOST_KEYS)]
