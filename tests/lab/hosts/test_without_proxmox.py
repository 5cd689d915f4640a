"""From an empty folder to a served page on three hosts, with the commands of the manual and without Proxmox VE."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab.hosts.workstation import Workstation
from tests.lab.support import ROOT

pytestmark = pytest.mark.scenario

HOSTS = {"anton": "192.168.4.101", "ida": "192.168.4.102", "otto": "192.168.4.103"}
FOR_VMS = re.compile(r"\bVMs?\b|Proxmox VE|PROXMOX_VE|\bboot(ing|ed)?\b|\badopted\b")


@pytest.fixture(scope="module")
def user(fleet, tmp_path_factory):
    fleet.add(HOSTS)
    return Workstation(fleet, tmp_path_factory.mktemp("workstation"))


def run(user: Workstation, line: str, **options) -> str:
    output = user.run(line, **options).stdout
    print(f"$ {line}\n{output}")
    assert not FOR_VMS.findall(output)
    return output


def test_four_commands_serve_a_page(fleet, user):
    block = re.search(r"```sh\n(.*?)```", (ROOT / "docs" / "hosts.md").read_text(), re.DOTALL)[1]
    new, *others = block.splitlines()
    assert len(others) <= 3
    user.run(new)  # its output lists all next steps, including Proxmox VE
    *_, page = [run(user, line, typed="y\n") for line in others]
    assert (user.project / "stacks/web/site/index.html").read_text().strip() in page
    found = {name: (node["Spec"]["Role"], node["Status"]["State"]) for name, node in fleet.nodes("ida").items()}
    assert found == dict.fromkeys(HOSTS, ("manager", "ready"))


def test_the_stack_is_the_default_and_is_compared_with_the_hosts(fleet, user):
    for command in ("doctor", "status", "known-hosts", "preview --expect-no-changes"):
        run(user, f"proxmox-swarm {command}")
    fleet.ssh("anton", "docker node update --availability pause ida")
    assert "availability" in run(user, "proxmox-swarm plan")
    run(user, "proxmox-swarm init-ci github --runner lan")
    assert not FOR_VMS.findall((user.project / ".github/workflows/swarm.yaml").read_text())


def test_plain_pulumi_works_and_the_program_does_not_load_the_sdk(fleet, user):
    run(user, "echo hunter2 | proxmox-swarm secret set token")
    with (user.project / "__main__.py").open("a") as program:
        program.write("import sys\nassert not [name for name in sys.modules if 'pulumi_proxmoxve' in name]\n")
        program.write("sys.modules['pulumi_proxmoxve'] = None\n")  # the program runs later, and an import would fail
    run(user, 'eval "$(proxmox-swarm env --stack prod)"; pulumi up --yes --skip-preview --non-interactive')
    assert fleet.nodes("anton")["ida"]["Spec"]["Availability"] == "active"


def test_a_shipped_stack_can_be_added_and_planned(user):
    options = "--env PORTAINER_NODE=ida --secret portainer_admin_password=-"
    run(user, f"echo correct-horse-battery | proxmox-swarm stacks add portainer {options}")
    assert "portainer" in run(user, "proxmox-swarm plan")


def test_destroy_leaves_no_swarm(fleet, user):
    run(user, "proxmox-swarm destroy", typed="prod\n")
    for name in HOSTS:
        assert json.loads(fleet.ssh(name, "docker info --format json"))["Swarm"]["LocalNodeState"] == "inactive"


def test_neither_the_proxmox_api_nor_its_plugin_was_used(fleet, user):
    assert fleet.lab.record() == []
    assert not [path for path in user.home.rglob("*") if "proxmoxve" in path.name]
