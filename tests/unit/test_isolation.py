"""No test sees the clone's lab or the user's configuration, whatever its fixtures' scope and its subprocesses."""

import json
import os
from pathlib import Path

from tests.isolation import ROOT

TESTS = '''
import json, os, subprocess, sys
from pathlib import Path
import pytest

LOOK = """
import json, os, pathlib
from proxmox_swarm.common.lab_directory import lab_directory
seen = {**os.environ, "lab": str(lab_directory()), "home": str(pathlib.Path.home())}
"""

def look():
    exec(LOOK, found := {})
    return found["seen"]

def look_in_subprocess(environment):
    return json.loads(subprocess.check_output([sys.executable, "-c", LOOK + "print(json.dumps(seen))"], env=environment))

@pytest.fixture(scope="session")
def session():
    return look()

@pytest.fixture(scope="module")
def module():
    return look()

def test_a_command_changes_the_environment():
    os.environ["PULUMI_BACKEND_URL"] = "of-the-user"

def test_look(session, module):
    seen = {"session": session, "module": module, "test": look()}
    seen |= {"inherited": look_in_subprocess(None), "empty": look_in_subprocess({})}
    del os.environ["PROXMOX_SWARM_LAB"]
    seen["removed"] = look()
    files = {str(file.relative_to(Path.home())): file.read_text() for file in Path.home().glob(".*/*") if file.is_file()}
    git = subprocess.check_output(["git", "config", "--list"], text=True)
    Path("seen.json").write_text(json.dumps([seen, files, git]))
'''
USERS = "of-the-user"
FILES = (".config/proxmox-swarm/prod.env", ".pulumi/credentials.json", ".ssh/id_ed25519", ".docker/config.json")
VARIABLES = (
    *("PULUMI_BACKEND_URL", "PULUMI_HOME", "PROXMOX_VE_API_TOKEN", "PROXMOX_SWARM_STACK", "PROXMOX_SWARM_LAB"),
    *("XDG_STATE_HOME", "SSH_AUTH_SOCK", "DOCKER_HOST", "GIT_AUTHOR_NAME", "GITHUB_TOKEN", "CI_MERGE_REQUEST_IID"),
)


def test_tests_share_only_the_tools_and_package_sources_with_the_user(pytester, monkeypatch):
    home = pytester.mkdir(USERS)
    texts = dict.fromkeys(FILES, USERS) | {".gitconfig": f"[user]\nname = {USERS}\n", ".pip/pip.conf": "an index"}
    for name, text in texts.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text)
    shared = {"XDG_CACHE_HOME": "/cache", "GOPATH": "/go", "PIP_INDEX_URL": "index", "PROXMOX_SWARM_DOCKER_CLI": "cli"}
    for name, value in {**dict.fromkeys(VARIABLES, USERS), **shared, "HOME": home, "PYTHONPATH": ROOT}.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile(TESTS)

    pytester.runpytest_subprocess("-p", "tests.isolation").assert_outcomes(passed=2)

    seen, files, git = json.loads((pytester.path / "seen.json").read_text())
    for place, found in seen.items():
        assert [name for name, value in found.items() if USERS in value] == [], place
        assert Path(found["lab"]).is_relative_to(pytester.path), place
        assert Path(found["home"]).is_relative_to(pytester.path), place
    assert Path(seen["empty"]["PULUMI_HOME"]).is_relative_to(pytester.path)
    assert shared.items() <= seen["inherited"].items()
    assert files == {".pip/pip.conf": "an index"}
    assert USERS not in git


def test_this_test_is_isolated_without_asking(tmp_path_factory):
    for name in ("HOME", "PROXMOX_SWARM_LAB"):
        assert Path(os.environ[name]).is_relative_to(tmp_path_factory.getbasetemp())
