"""Other providers in a user's program, with the real Pulumi CLI. A local server offers a stand-in for the command plugin."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import tarfile
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import asyncssh
import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.runner.empty_state import preview_without_state
from proxmox_swarm.runner.stack import Stack

pytestmark = pytest.mark.end_to_end

PROGRAM = """
import os

from proxmox_swarm.components.node_command import NodeCommand, NodeCommandArgs
from proxmox_swarm.components.node_ref import NodeRef

node = NodeRef("app-1", "192.0.2.1", "ops", "ssh-ed25519 AAAA", os.environ["ENGINE"])
NodeCommand("x", NodeCommandArgs(node, os.environ["SCRIPT"], secrets={"TOKEN": "hunter2"}))
"""


def archive():
    program = f"#!{sys.executable}\n{Path(__file__).with_name('command_plugin.py').read_text()}".encode()
    entry = tarfile.TarInfo("pulumi-resource-command")
    entry.size, entry.mode = len(program), 0o755
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as tar:
        tar.addfile(entry, io.BytesIO(program))
    return packed.getvalue()


@pytest.fixture
def server():
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.server.requested_paths.append(self.path)
            body = archive()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_CONNECT(self):
            self.server.requested_paths.append(self.path)
            self.send_error(403)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.requested_paths = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def stack(tmp_path, server):
    tools, url = toolchain.ensure(print), f"http://127.0.0.1:{server.server_port}"
    tools.link_plugins(tmp_path / ".pulumi")
    (tmp_path / "state").mkdir()
    (tmp_path / "Pulumi.yaml").write_text("name: own\nruntime: python\n")
    (tmp_path / "Pulumi.dev.yaml").write_text("config: {}\n")
    (tmp_path / "__main__.py").write_text(PROGRAM)
    environment = {
        **{key: value for key, value in os.environ.items() if key.startswith(("PYTHON", "LANG"))},
        **tools.env(),
        "HOME": str(tmp_path),
        "PULUMI_HOME": str(tmp_path / ".pulumi"),
        "PULUMI_BACKEND_URL": (tmp_path / "state").as_uri(),
        "PULUMI_CONFIG_PASSPHRASE": "only for this test",
        "PULUMI_PLUGIN_DOWNLOAD_URL_OVERRIDES": f".*={url}",
        "HTTPS_PROXY": url,  # any other request ends here too
        "RUNS": str(tmp_path / "runs"),
        "ENGINE": "e1",
        "SCRIPT": "echo one",
    }
    return Stack("dev", tmp_path, environment)


def pulumi(stack, *words, **variables):
    done = subprocess.run(
        ["pulumi", *words, "--non-interactive"],
        cwd=stack.project,
        env={**stack.environment, **variables},
        capture_output=True,
        text=True,
        timeout=180,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_an_installed_package_that_is_not_used_downloads_nothing(stack, server):
    (stack.project / "__main__.py").write_text("")
    assert preview_without_state(stack, toolchain.ensure(print), []) == 0
    assert server.requested_paths == []
    # The reason for the option: by default Pulumi asks for the plugin of every installed package.
    pulumi(stack, "stack", "init", "dev")
    pulumi(stack, "preview", PULUMI_OPTION_SKIP_PLUGIN_PRE_INSTALL="false")
    assert [path for path in server.requested_paths if "pulumi-resource-command" in path]


def test_a_preview_without_a_state_downloads_a_plugin_once(stack, server):
    for _ in range(2):
        assert preview_without_state(stack, toolchain.ensure(print), []) == 0
    (path,) = server.requested_paths
    assert "pulumi-resource-command" in path


def test_a_script_runs_again_for_a_rebuild_or_an_edit_and_not_for_another_jump_host(stack):
    key = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode()
    (stack.project / ".ssh").mkdir()
    (stack.project / ".ssh" / "known_hosts").write_text(f"gate {key}")

    def up(**variables):
        runs = stack.project / "runs"
        runs.write_text("")
        pulumi(stack, "up", "--yes", "--skip-preview", **variables)
        return [json.loads(line)["connection"]["proxy"]["user"] for line in runs.read_text().splitlines()]

    pulumi(stack, "stack", "init", "dev")
    assert up(PROXMOX_SWARM_SSH_JUMP="ann@gate") == ["ann"]
    assert up(PROXMOX_SWARM_SSH_JUMP="bob@gate") == []
    assert up(PROXMOX_SWARM_SSH_JUMP="bob@gate", ENGINE="e2") == ["bob"]
    assert up(PROXMOX_SWARM_SSH_JUMP="ann@gate", ENGINE="e2", SCRIPT="echo two") == ["ann"]
    assert "hunter2" not in pulumi(stack, "stack", "export")
