"""`setup` in the lab as docs/lab.md describes it: on a terminal, by a person who makes mistakes."""

from __future__ import annotations

from pathlib import Path

from proxmox_swarm.lab import Lab
from proxmox_swarm.settings import load, read_stack_file
from tests.lab.project import Project
from tests.lab.support import LabShell
from tests.lab.terminal import Terminal


def test_setup_is_completed_on_a_terminal(site: LabShell, tmp_path: Path) -> None:
    lab = Lab(site.folder)
    lab.up()
    project = Project(site.folder, tmp_path / "project")
    password = (lab.paths.secrets / "root-password").read_text().strip()
    site.run("lab", "fault", "totp")
    site.run("lab", "fault", "stale-address")
    site.run("lab", "fault", "name-servers")
    site.run("lab", "fault", "storage-offline", "--host", "pve02", "--seconds", "1")
    site.run("lab", "fault", "address-taken", "192.168.4.202")

    with Terminal(project, "proxmox-swarm", "setup", "--stack", "demo") as terminal:

        def answer(question: str, line: str) -> None:
            """Wait for the question: a prompt for a password discards what was typed before it."""
            terminal.expect(rf"(?s)\A.{{{answered[-1]},}}{question}[^\n]*: \Z")
            answered.append(len(terminal.output))
            terminal.type(line)

        answered = [0]
        answer("Address of one", "192.168.2.99")
        answer("Address of one", "192.168.2.12")
        answer("Proxmox VE user", "")
        answer("Password", "wrong")
        answer("Proxmox VE user", "")
        answer("Password", password)
        answer("TOTP", "12345")
        answer("TOTP", site.run("lab", "fault", "totp").stdout.strip())
        for _ in range(3):
            answer("ssh-keygen", "y")
        answer("Number of workers", "0")
        answer("VLAN", "4")
        answer("subnet", "192.168.4.0/24")
        answer("gateway", "192.168.4.1")
        answer("DHCP", "20-200")
        answer("Last octet", "201")
        answer("Last octet", "")
        answer("Name servers", "192.168.4.5")
        answer("Write these", "y")
        site.run("lab", "fault", "ssh-refused", "--host", "pve03")
        answer("Make these changes", "y")
        terminal.expect("WRONG +SSH to pve03")
        lab.faults.clear()
        answer("Check again", "y")
        assert terminal.wait_for_exit() == 0, terminal.output
    assert password not in terminal.output and "other storages of pve02" in terminal.output

    file = project.project / "Pulumi.demo.yaml"
    settings = load(read_stack_file(file, "swarm"), project="swarm", stack="demo", base=file.parent)
    assert settings.proxmox.endpoints == [f"https://192.168.2.{last}:8006" for last in (12, 11, 13)]
    assert [node.address for node in settings.nodes.values()] == [f"192.168.4.{last}" for last in (203, 204, 205)]
    assert [str(server) for server in settings.os.dns.servers] == ["192.168.4.5"]
    project.exec("proxmox-swarm", "doctor", "--stack", "demo")
