"""Loading and saving a stack's environment file, and locating Pulumi."""

from __future__ import annotations

import socket
import subprocess
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import environment as module
from proxmox_swarm.runner.environment import save_variables, use_environment, use_tools
from tests import golden


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    path = tmp_path / "proxmox-swarm" / "prod.env"
    path.parent.mkdir()
    path.touch(mode=0o600)
    return path


def load_environment(file: Path, text: str, **shell: str) -> dict[str, str]:
    file.write_text(text)
    use_environment("prod", shell)
    return shell


def test_the_shell_overrides_the_environment_file(file: Path) -> None:
    text = "# state\nexport PULUMI_BACKEND_URL='file:///there?metadata=skip'\nSSL_CERT_FILE=\"/a b\"\n\n"
    assert load_environment(file, text, SSL_CERT_FILE="/mine") == {
        "PULUMI_BACKEND_URL": "file:///there?metadata=skip",
        "SSL_CERT_FILE": "/mine",
    }


@pytest.mark.parametrize(
    ("shell", "other"),
    [
        ("PULUMI_CONFIG_PASSPHRASE_FILE", "PULUMI_CONFIG_PASSPHRASE"),
        ("PROXMOX_VE_USERNAME", "PROXMOX_VE_API_TOKEN"),
    ],
)
def test_the_shell_overrides_equivalent_variables_in_the_file(file: Path, shell: str, other: str) -> None:
    """Otherwise Pulumi and the provider would prefer the file's variable to the shell's."""
    assert load_environment(file, f"{other}=x\n", **{shell: "mine"}) == {shell: "mine"}


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o666])
def test_a_file_that_others_can_read_is_refused(file: Path, mode: int) -> None:
    file.chmod(mode)
    with golden.raises(CommandError, f"chmod 600 {file}"):
        load_environment(file, "PROXMOX_VE_API_TOKEN=secret\n")


def test_a_malformed_line_is_reported_without_its_content(file: Path) -> None:
    with pytest.raises(CommandError, match="line 2") as refused:
        load_environment(file, "A=1\nPROXMOX_VE_API_TOKEN s3cret\n")
    assert "s3cret" not in str(refused.value)


def test_other_stacks_and_the_lab_do_not_load_the_file(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file.write_text("A=1\n")
    shell: dict[str, str] = {}
    use_environment("staging", shell)
    monkeypatch.setenv("PROXMOX_SWARM_LAB", "/lab")
    monkeypatch.setenv("HOME", "/lab/home")
    use_environment("prod", shell)
    assert shell == {}


class Tools:
    def env(self) -> dict[str, str]:
        return {"PATH": "/tools"}


def test_use_tools_sets_the_path_and_the_default_parallelism(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(toolchain, "locate", lambda **_: Tools())
    shell = {"PATH": "/bin"}
    use_tools(shell)
    assert shell == {"PATH": "/tools", "PULUMI_PARALLEL": "16"}
    shell = {"PULUMI_PARALLEL": "4"}
    use_tools(shell)
    assert shell["PULUMI_PARALLEL"] == "4"


def test_the_path_is_unchanged_in_the_lab(monkeypatch: pytest.MonkeyPatch) -> None:
    """The lab's ssh must stay first on the path, because it has the nodes' host keys."""
    monkeypatch.setenv("PROXMOX_SWARM_LAB", "/lab")
    monkeypatch.setenv("HOME", "/lab/home")
    monkeypatch.setattr(toolchain, "locate", lambda **_: Tools())
    shell = {"PATH": "/lab/bin:/bin"}
    use_tools(shell)
    assert shell["PATH"] == "/lab/bin:/bin"


def test_missing_tools_suggest_make_toolchain(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(toolchain, "locate", lambda **_: None)
    with pytest.raises(CommandError, match="make toolchain"):
        use_tools({})


def test_make_is_not_suggested_in_a_project_with_its_own_makefile(tmp_path, monkeypatch):
    (tmp_path / "Makefile").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(toolchain, "locate", lambda **_: None)
    with pytest.raises(CommandError, match=r"-m proxmox_swarm\.toolchain"):
        use_tools({})


class NoNetwork(socket.socket):
    def connect(self, _: Any) -> None:
        raise OSError(101, "Network is unreachable")


def test_a_loopback_that_is_down_is_brought_up(monkeypatch: pytest.MonkeyPatch) -> None:
    ran: list[list[str]] = []

    def run(words: list[str], **_: Any) -> subprocess.CompletedProcess[str]:
        ran.append(words)
        return subprocess.CompletedProcess(words, code, "", "not permitted")

    monkeypatch.setattr(subprocess, "run", run)
    module.ensure_loopback()
    assert ran == [], "it is up"
    monkeypatch.setattr(socket, "socket", NoNetwork)
    code = 0
    module.ensure_loopback()
    assert ran == [["ip", "link", "set", "lo", "up"]]
    code = 2
    with golden.raises(CommandError, "ip link set lo up"):
        module.ensure_loopback()


def test_a_password_without_a_user_name_does_not_hide_the_token(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`setup` reads the password for its single login from this variable."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    save_variables("prod", {"PROXMOX_VE_API_TOKEN": "swarm@pve!pulumi=1"})
    shell = {"PROXMOX_VE_PASSWORD": "root's"}
    use_environment("prod", shell)
    assert shell["PROXMOX_VE_API_TOKEN"] == "swarm@pve!pulumi=1"


@pytest.mark.parametrize("password", ["a${b}c", "${b:-x}", "it's ${b}\\", 'a="${b}" #c', "two\n${lines}", "Müller"])
def test_a_saved_value_is_read_back_unchanged(file: Path, password: str) -> None:
    save_variables("prod", {"P": password})
    assert load_environment(file, file.read_text()) == {"P": password}


def test_variables_are_expanded_except_in_single_quotes(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OUTER", "o")
    text = "export A = '${OUTER}' # literal\nB=${OUTER}/${A}\nC=\"${UNSET:-x}='${OUTER}'\"\n"
    assert load_environment(file, text) == {"A": "${OUTER}", "B": "o/${OUTER}", "C": "x='o'"}


def test_saving_follows_a_link_and_keeps_the_other_lines(file: Path, tmp_path: Path) -> None:
    target = file.rename(tmp_path / "vault.env")
    target.write_text("# mine\n\nA=old\nB=kept")
    file.symlink_to(target)
    save_variables("prod", {"A": "new", "C": "added"})
    assert file.is_symlink()
    assert target.read_text() == "# mine\n\nA='new'\nB=kept\nC='added'\n"
    assert target.stat().st_mode & 0o777 == 0o600


def test_a_file_that_is_not_utf_8_is_refused_and_kept(file: Path) -> None:
    content = b"A=secret\n# M\xfcller\n"
    file.write_bytes(content)
    for action in (use_environment, save_variables):
        with pytest.raises(CommandError, match=r"prod\.env is not UTF-8.* line 2") as error:
            action("prod", {"B": "1"})
        assert "secret" not in str(error.value)
    assert file.read_bytes() == content
