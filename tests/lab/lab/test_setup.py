"""From an empty home to a page that the new cluster serves: the wheel, `new`, `setup`, `up`, and no other preparation."""

from __future__ import annotations

import re
from pathlib import Path

import yaml

from proxmox_swarm.lab import Lab
from tests.lab.support import LabShell
from tests.lab.workstation import Workstation

PAGE = """
services:
  web:
    image: nginx:1.30.7-alpine
    ports: [{target: 80, published: 8080, mode: host}]
    deploy: {placement: {constraints: [node.role == manager]}}
"""
#: Added to the settings from `setup`: the lab's nodes can reach only the lab's registry.
EXTRA_SETTINGS = """
  swarm:docker:
    daemon: {insecure-registries: ['192.168.2.20:5000'], registry-mirrors: ['http://192.168.2.20:5000']}
  swarm:stacks:
    site: {file: site/compose.yaml}
"""


def test_new_setup_and_up_serve_a_page_from_an_empty_home_folder(site: LabShell, tmp_path: Path) -> None:
    lab = Lab(site.folder)
    lab.up()
    assert str(lab.paths.state) in site.run("sh", "-ec", 'eval "$(proxmox-swarm env)"; pulumi whoami --json').stdout
    site.run("lab", "images", "nginx:1.30.7-alpine", timeout=1800)
    workstation = Workstation(site, tmp_path)
    workstation.exec("proxmox-swarm", "new")
    assert str(tmp_path / "proxmox_swarm") in (workstation.project / "requirements.txt").read_text()
    refused = workstation.exec("proxmox-swarm", "setup", "--answers", "/dev/null", check=False)
    assert "`host`" in refused.stderr

    answers = tmp_path / "answers.yaml"
    image = yaml.safe_load(lab.paths.settings.read_text())["proxmox"]["image"]
    password = (lab.paths.secrets / "root-password").read_text().strip()
    values = {"host": "192.168.2.11", "password": password, "workers": 0, "image": image}
    network = {"vlan": 4, "subnet": "192.168.4.0/24", "gateway": "192.168.4.1"}
    answers.touch(0o600)
    answers.write_text(yaml.safe_dump({**values, **network}))
    unconfirmed = workstation.exec("proxmox-swarm", "setup", "--answers", str(answers), check=False)
    found = re.search(r"`fingerprint: (\S+)`", unconfirmed.stderr)
    assert found, unconfirmed.stdout + unconfirmed.stderr
    answers.write_text(yaml.safe_dump({**values, **network, "fingerprint": found[1]}))
    workstation.exec("proxmox-swarm", "setup", "--answers", str(answers))

    settings = workstation.project / "Pulumi.prod.yaml"
    settings.write_text(re.sub(r"\n  swarm:stacks: .*\n    web: .*\n", EXTRA_SETTINGS, settings.read_text()))
    (workstation.project / "site").mkdir()
    (workstation.project / "site" / "compose.yaml").write_text(PAGE)
    workstation.exec("proxmox-swarm", "doctor", "--stack", "prod")
    plain = 'eval "$(proxmox-swarm env --stack prod)"; '
    assert "VmLegacy" in workstation.exec("sh", "-ec", plain + "pulumi preview").stdout
    workstation.exec("proxmox-swarm", "up", "--stack", "prod", "--yes", timeout=900)
    again = workstation.exec(
        "sh", "-ec", plain + "pulumi up --yes --skip-preview >&2; pulumi stack output managerAddresses"
    )
    assert "192.168.4.30" in again.stdout
    assert "HEALTHY" in workstation.exec("proxmox-swarm", "status").stdout
    pages = [
        workstation.exec("curl", "-s", f"http://192.168.4.{last}:8080", check=False).stdout for last in (30, 31, 32)
    ]
    assert sum("nginx" in page for page in pages) == 1
