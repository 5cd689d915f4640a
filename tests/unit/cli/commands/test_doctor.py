"""`doctor`: a line for each thing, what to do under what is wrong, and an exit status for scripts."""

from __future__ import annotations

import dataclasses
import socket
import threading
from pathlib import Path

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import doctor as module
from proxmox_swarm.cli.errors import CommandError
from proxmox_swarm.cli.stack_settings import read_settings
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.proxmox.doctor import Finding

ROOT = Path(__file__).parents[4]


@pytest.mark.parametrize(("problem", "status"), [("", 0), ("not there", 1)])
def test_it_says_what_to_do_and_ends_with_one_where_something_is_wrong(
    problem: str, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "reach", lambda _: None)
    monkeypatch.setattr(
        module, "findings", lambda *_: [Finding("settings"), Finding("bridge vmbr0", problem, "create it")]
    )
    done = CliRunner().invoke(module.app, ["--stack", "prod"])
    assert done.exit_code == status
    assert ("create it" in done.output) == ("not there" in done.output) == bool(problem)


def test_ssh_is_tried_where_the_settings_have_it() -> None:
    servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]

    def greet(server: socket.socket, text: bytes) -> None:
        connection, _ = server.accept()
        connection.sendall(text)
        connection.close()

    for server, text in zip(servers, (b"SSH-2.0-OpenSSH_10.0\r\n", b"HTTP/1.1 400\r\n"), strict=True):
        threading.Thread(target=greet, args=(server, text), daemon=True).start()
    with socket.create_server(("127.0.0.1", 0)) as closed:
        addresses = [server.getsockname() for server in (*servers, closed)]
    settings = read_settings(ROOT, "prod")
    hosts = {
        name: host.model_copy(update={"ssh": address})
        for (name, host), address in zip(settings.proxmox.hosts.items(), addresses, strict=True)
    }
    settings = dataclasses.replace(settings, proxmox=settings.proxmox.model_copy(update={"hosts": hosts}))
    good, other, dead = module._ssh(settings, ())
    assert (good.problem, other.problem) == ("", "127.0.0.1 is no SSH server") and "refused" in dead.problem
    for server in servers:
        server.close()


def test_without_backend_or_api_the_rest_is_looked_at_all_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(*_: object, **__: object) -> None:
        raise CommandError("no backend")

    def silent(*_: object, **__: object) -> None:
        raise ProxmoxError("no endpoint answered")

    monkeypatch.setattr(module, "require_backend", missing)
    monkeypatch.setattr(module, "Client", silent)
    monkeypatch.setattr(module, "_endpoints", lambda _: {"https://pve01:8006": [Finding("API at https://pve01:8006")]})
    monkeypatch.setattr(module, "_ssh", lambda *_: [Finding("SSH to pve01")])
    found = {finding.what: finding.problem for finding in module.findings("prod", ROOT)}
    assert found == {
        "settings of stack prod": "",
        "Pulumi's backend": "no backend",
        "API at https://pve01:8006": "",
        "SSH to pve01": "",
        "Proxmox VE's API": "no endpoint answered",
    }


def test_that_a_host_is_off_is_said_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its API and its SSH server are silent too."""

    class Half:
        version = "9.2.1"
        read = None

        def __init__(self, *_: object, **__: object) -> None:
            """Answers for a cluster whose third host has no power."""

        def hosts(self) -> dict[str, str]:
            return {"pve01": "online", "pve02": "online", "pve03": "offline"}

    endpoints = read_settings(ROOT, "prod").proxmox.endpoints
    monkeypatch.setattr(module, "_backend", lambda *_: Finding("backend"))
    monkeypatch.setattr(
        module,
        "look",
        lambda endpoint, _: [Finding(endpoint, "does not answer" if "pve03" in endpoint else "")],
    )
    monkeypatch.setattr(module.socket, "create_connection", lambda *_: (_ for _ in ()).throw(OSError("closed")))
    monkeypatch.setattr(module, "Client", Half)
    monkeypatch.setattr(module, "_nodes", lambda *_: [])
    monkeypatch.setattr(module.guest_checks, "examine", lambda *_: [])
    monkeypatch.setattr(module, "examine", lambda *_: [Finding("host pve03", "offline")])
    found = [finding.what for finding in module.findings("prod", ROOT)]
    others = [endpoint for endpoint in endpoints if "pve03" not in endpoint]
    assert len(others) == 2
    assert found == ["settings of stack prod", "backend", *others, "SSH to pve01", "SSH to pve02", "host pve03"]
