"""SSH keys are added and revoked on running nodes, and stay revoked. Every check is a real login with OpenSSH."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from proxmox_swarm.host.public_keys import fingerprint
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import applied_steps, until

pytestmark = pytest.mark.scenario

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
FILE = "/home/ansible/.ssh/authorized_keys"


class Swarm(Project):
    """Starts with the key `old` alone. `lab` is the key of `lab exec`, and `hand` is never declared."""

    def make_keys(self, folder):
        self.files = {"lab": Path(self.environment_inside()["PROXMOX_SWARM_SSH_KEY"])}
        for name in ("old", "hand"):
            self.files[name] = folder / name
            subprocess.run(["ssh-keygen", "-qt", "ed25519", "-N", "", "-C", name, "-f", folder / name], check=True)
        self.public = {
            name: subprocess.check_output(["ssh-keygen", "-yf", file], text=True).strip()
            for name, file in self.files.items()
        }

    def allow_keys(self, *names, **change):
        self.declare(access={"keys": [self.public[name] for name in names]}, **change)

    def pulumi_with(self, key, *words, check=True):
        variable = f"PROXMOX_SWARM_SSH_KEY={self.files[key]}"
        return self.exec("env", variable, "pulumi", *words, "--stack", "lab", "--non-interactive", check=check)

    def accepted_keys(self, node):
        options = ("IdentitiesOnly=yes", "BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null")
        ssh = ("ssh", "-F", "/dev/null", *(f"-o{option}" for option in options), f"ansible@{ADDRESS[node]}")
        return {
            name
            for name, file in self.files.items()
            if self.exec(*ssh, "-i", str(file), "true", check=False).returncode == 0
        }


@pytest.fixture(scope="module")
def swarm(clusters, tmp_path_factory):
    project = clusters.project(NODES, cls=Swarm)
    project.run("lab", "up")
    project.make_keys(tmp_path_factory.mktemp("keys"))
    project.allow_keys("old")
    elsewhere = tmp_path_factory.mktemp("init")  # `stack init` writes the settings file, which is read-only in the lab
    (elsewhere / "Pulumi.yaml").write_text("name: swarm\nruntime: python\n")
    project.pulumi("stack", "init", "lab", "--cwd", str(elsewhere))
    project.pulumi_with("old", "up", "--yes", "--skip-preview")
    return project


def test_the_state_of_an_earlier_version_shows_no_change(swarm):
    def revert_to_earlier_release(deployment):
        for resource in deployment["resources"]:
            if resource["type"].endswith(":HostState"):
                for side in ("inputs", "outputs"):
                    for name in ("keys", "first_keys", "authorized"):
                        resource[side].pop(name, None)

    swarm._edit_state(revert_to_earlier_release)
    swarm.pulumi_with("old", "preview", "--refresh", "--expect-no-changes")


def test_revoking_the_key_in_use_is_refused(swarm):
    swarm.allow_keys("lab")
    for words in (["preview"], ["up", "--yes", "--skip-preview"]):
        done = swarm.pulumi_with("old", *words, check=False)
        assert done.returncode != 0 and fingerprint(swarm.public["old"]) in done.stdout + done.stderr
    assert swarm.accepted_keys(MANAGER) == {"old"}


def test_plain_pulumi_adds_a_key(swarm):
    swarm.allow_keys("old", "lab")
    steps = applied_steps(swarm.pulumi_with("old", "up", "--yes", "--skip-preview").stdout)
    assert steps == {
        **{f"HostState {node}": "update" for node in NODES},
        **{f"FileLegacy {node}:keys": "create" for node in NODES},
    }
    assert [swarm.accepted_keys(node) for node in NODES] == [{"old", "lab"}] * 2


def test_a_key_is_revoked_and_an_excluded_node_is_reported(swarm):
    old = f"old ({fingerprint(swarm.public['old'])})"
    swarm.make("up")  # pins the host keys for `swarm.ssh`
    swarm.ssh(ADDRESS[MANAGER], f"echo '{swarm.public['hand']}' >> {FILE}")
    swarm.allow_keys("lab")
    assert old in swarm.exec("proxmox-swarm", "plan").stdout
    output = swarm.exec("proxmox-swarm", "up", "--yes", "--exclude", WORKER).stdout
    print(output)
    assert all(any(node in line and old in line for line in output.splitlines()) for node in NODES)
    assert [swarm.accepted_keys(node) for node in NODES] == [{"lab", "hand"}, {"old", "lab"}]
    assert swarm.ssh(ADDRESS[MANAGER], f"stat -c '%a %U' {FILE}").split() == ["600", "ansible"]


def test_the_next_up_reaches_the_excluded_node_and_repairs_drift(swarm):
    swarm.ssh(ADDRESS[MANAGER], f"echo '{swarm.public['old']}' >> {FILE}")
    swarm.up("--refresh")
    assert [swarm.accepted_keys(node) for node in NODES] == [{"lab", "hand"}, {"lab"}]
    assert swarm.steps("--refresh") == {}


def test_a_new_cloud_init_instance_does_not_bring_the_key_back(swarm):
    swarm.power_off(VM_ID[WORKER])
    until(lambda: swarm.machines()[WORKER] == "stopped", 120, "the node is off")
    swarm.power_on(VM_ID[WORKER])
    until(lambda: swarm.ssh(ADDRESS[WORKER], "systemctl is-system-running --wait", check=False).strip(), 120, "booted")
    assert len(swarm.ssh(ADDRESS[WORKER], "ls /var/lib/cloud/instances").split()) == 2
    assert swarm.accepted_keys(WORKER) == {"lab"}


def test_a_rebuild_with_the_same_generation_does_not_install_the_revoked_key(swarm):
    swarm.destroy_machine(VM_ID[WORKER])
    swarm.make("up")
    assert swarm.accepted_keys(WORKER) == {"lab"}
    assert swarm.public["old"].split()[1] not in swarm.ssh(ADDRESS[WORKER], "cat /var/lib/cloud/instance/user-data.txt")


def test_a_rebuild_on_another_host_does_not_install_the_revoked_key(swarm):
    swarm.allow_keys("lab", nodes={WORKER: {"host": "pve02"}})
    swarm.up()
    assert swarm.vm_hosts()[WORKER] == "pve02" and swarm.accepted_keys(WORKER) == {"lab"}
    assert swarm.public["old"].split()[1] not in swarm.ssh(ADDRESS[WORKER], "cat /var/lib/cloud/instance/user-data.txt")
