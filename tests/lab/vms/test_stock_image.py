"""The main job on a real VM from a stock image, with the settings that `setup` proposes, cut down to one node."""

import json
import re
import time

import pytest
import yaml

from proxmox_swarm.lab import Lab
from tests.lab.lab.test_setup import Workstation
from tests.lab.support import until

pytestmark = pytest.mark.vms

NODE, VM_ID, PAGE = "manager-1", 4100, "http://192.168.4.30:8080"
#: Seconds. Without KVM, on a busy machine, a first boot takes tens of minutes.
TIMEOUT = 3600
STACK = """
services:
  web:
    image: nginx:1.30.7-alpine
    ports: ["8080:80"]
    volumes: [pages:/usr/share/nginx/html]
volumes:
  pages:
"""
KEPT = "written before the cold start"


@pytest.fixture(scope="module")
def workstation(site, tmp_path_factory):
    site.run("lab", "up", "--machines", "qemu", timeout=TIMEOUT)
    site.run("lab", "images", "nginx:1.30.7-alpine", timeout=TIMEOUT)
    return Workstation(site, tmp_path_factory.mktemp("workstation"))


def command(workstation, name, *words, check=True):
    return workstation.exec("proxmox-swarm", name, "--stack", "prod", *words, check=check, timeout=TIMEOUT)


def on_node(workstation, script):
    return command(workstation, "connect", NODE, "--", "sudo", "sh", "-ec", script).stdout.strip()


def page(workstation, path="/"):
    return workstation.exec("curl", "-fsS", "--max-time", "30", PAGE + path, check=False).stdout


def edit_settings(workstation, change):
    file = workstation.project / "Pulumi.prod.yaml"
    content = yaml.safe_load(file.read_text())
    change(content["config"])
    file.write_text(yaml.safe_dump(content, sort_keys=False))


def changes_in_proxmox(workstation):
    return [entry for entry in Lab(workstation.folder).record() if entry.get("event") == "task-start"]


def test_setup_writes_settings_that_pass_doctor(workstation, tmp_path):
    paths = Lab(workstation.folder).paths
    supplied = yaml.safe_load(paths.settings.read_text())
    values = {
        "host": "192.168.2.11", "password": (paths.secrets / "root-password").read_text().strip(),
        "vlan": 4, "subnet": "192.168.4.0/24", "gateway": "192.168.4.1", "firstAddress": 30, "workers": 0,
        "image": supplied["proxmox"]["image"],
    }  # fmt: skip
    answers = tmp_path / "answers.yaml"
    answers.touch(0o600)
    answers.write_text(yaml.safe_dump(values))
    workstation.exec("proxmox-swarm", "new")
    unconfirmed = workstation.exec("proxmox-swarm", "setup", "--answers", str(answers), check=False)
    answers.write_text(
        yaml.safe_dump({**values, "fingerprint": re.search(r"`fingerprint: (\S+)`", unconfirmed.stderr)[1]})
    )
    workstation.exec("proxmox-swarm", "setup", "--answers", str(answers))

    def adapt_to_lab(config):
        assert "protect" not in config["swarm:proxmox"]
        config["swarm:pools"]["manager"] |= {"count": 1, "hosts": ["pve01"], "data": 2}
        mirror = {"insecure-registries": ["192.168.2.20:5000"], "registry-mirrors": ["http://192.168.2.20:5000"]}
        config["swarm:docker"] = {**supplied["docker"], "daemon": mirror}
        config["swarm:deadlines"] = supplied.get("deadlines", {})
        config["swarm:stacks"] = {"site": {"file": "site/compose.yaml"}}

    edit_settings(workstation, adapt_to_lab)
    (workstation.project / "site").mkdir()
    (workstation.project / "site" / "compose.yaml").write_text(STACK)
    command(workstation, "doctor")


def test_up_serves_a_page_through_the_routing_mesh(workstation):
    command(workstation, "up", "--yes")
    until(lambda: "nginx" in page(workstation), 120, "the page")
    [port] = json.loads(on_node(workstation, "docker service inspect --format '{{json .Endpoint.Ports}}' site_web"))
    assert port["PublishMode"] == "ingress"


def test_docker_and_the_agent_were_installed_at_the_first_boot(workstation):
    started, *log = on_node(workstation, "uptime -s; grep ' install ' /var/log/dpkg.log").splitlines()
    installed = {line.split()[3].partition(":")[0] for line in log if line >= started}  # each begins with its time
    assert {"docker-ce", "docker-ce-cli", "containerd.io", "qemu-guest-agent"} <= installed
    assert "cloud-init" not in installed


def test_a_second_up_changes_nothing(workstation):
    before = changes_in_proxmox(workstation)
    command(workstation, "exec", "--", "pulumi", "preview", "--refresh", "--expect-no-changes")
    command(workstation, "up", "--yes", "--", "--expect-no-changes")
    assert changes_in_proxmox(workstation) == before


def test_a_file_in_a_volume_survives_a_cold_start(workstation):
    write = f"echo {KEPT} > $(docker volume inspect --format '{{{{.Mountpoint}}}}' site_pages)/kept.txt; sync"
    boot = on_node(workstation, f"{write}; cat /proc/sys/kernel/random/boot_id")
    lab = Lab(workstation.folder)
    lab.down()
    lab.up()
    until(lambda: KEPT in page(workstation, "/kept.txt") or time.sleep(5), TIMEOUT, "the file after the cold start")
    assert on_node(workstation, "cat /proc/sys/kernel/random/boot_id") != boot


def test_the_volume_and_the_swarm_survive_a_rebuild(workstation):
    read_ids = "cat /etc/machine-id; docker info --format '{{.Swarm.Cluster.ID}}'"
    machine, swarm = on_node(workstation, read_ids).split()
    edit_settings(workstation, lambda config: config.update({"swarm:nodes": {NODE: {"generation": 2}}}))
    command(workstation, "up", "--yes")
    until(lambda: KEPT in page(workstation, "/kept.txt"), 600, "the file after the rebuild")
    new_machine, new_swarm = on_node(workstation, read_ids).split()
    assert new_machine != machine
    assert new_swarm == swarm


def test_destroy_leaves_no_vm_disk_or_snippet(workstation):
    lab = Lab(workstation.folder)

    def stored():
        return [path for path in lab.paths.storage.rglob("*") if not path.is_dir() and ".trash" not in path.parts]

    assert {"disk.qcow2", f"vm-{VM_ID + 500}-disk-0"} <= {path.name for path in stored()}
    assert command(workstation, "destroy", "--yes", check=False).returncode != 0, "protected by default"
    command(workstation, "destroy", "--confirm", "prod")
    assert lab.status()["machines"] == []
    assert stored() == []
