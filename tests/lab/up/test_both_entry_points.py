"""Changes that could lose data, run with plain `pulumi up` and `proxmox-swarm up` under the default protection."""

import json
import re
from contextlib import contextmanager

import pytest

from proxmox_swarm.lab.paths import Paths
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import assert_healthy, until

pytestmark = [pytest.mark.long, pytest.mark.scenario]

MANAGER, WORKER = "docker-app-1", "docker-infra-2"
WORKERS_HOST = "pve02"
COMMAND = "proxmox-swarm up --stack lab"
#: Without its preview, so that the program itself has to refuse.
PLAIN = "pulumi up --yes --skip-preview --non-interactive --stack lab"
ENTRIES = {"pulumi": PLAIN, "proxmox-swarm": "proxmox-swarm up --yes"}
AS_ROOT = """
import json, sys
from pathlib import Path
from proxmox_swarm.proxmox.api.first_login import FirstLogin, fingerprint_of
at, (method, path, file, *change) = "https://192.168.2.11:8006", sys.argv[1:]
login = FirstLogin(at, fingerprint_of(at), "root@pam", Path(file).read_text().strip())
print(json.dumps(login.change(method, path, dict(pair.split("=", 1) for pair in change))))
"""


class Cluster(Project):
    def declare(self, **change):
        super().declare(proxmox={"protect": None}, **change)

    def run_line(self, command):
        done = self.exec(*command.split(), check=False)
        return done.returncode, done.stdout + done.stderr

    def assert_succeeds(self, command):
        status, output = self.run_line(command)
        assert status == 0, output
        return output

    def assert_refuses(self, command, *names):
        """Assert that the command fails, mentions ``names``, and leaves the resources in the state unchanged."""
        before = self.resource_identities()
        status, output = self.run_line(command)
        assert status != 0 and all(name in output for name in names), output
        assert self.resource_identities() == before

    def resource_identities(self):
        resources = [r for r in self.state()["resources"] if r["custom"] and not r["type"].startswith("pulumi:")]
        return sorted((r["urn"], r["id"], r["created"], bool(r.get("protect"))) for r in resources)

    def as_root(self, method, path, *change):
        password = str(Paths(self.folder).secrets / "root-password")
        return json.loads(self.exec(".venv/bin/python", "-c", AS_ROOT, method, path, password, *change).stdout)

    def boot_times(self):
        return {name: self.ssh(ADDRESS[name], 'cut -d" " -f22 /proc/1/stat; cat /root/kept') for name in self.names}

    def first_boot_files(self, name):
        return [v["volid"] for v in self.stored() if v["content"] == "snippets" and name in v["volid"]]

    def uses_its_first_boot_file(self, name):
        return [self.configuration(VM_ID[name])["cicustom"].partition("=")[2]] == self.first_boot_files(name)


@pytest.fixture(scope="module")
def swarm(clusters):
    swarm = clusters.project([MANAGER, WORKER], cls=Cluster)
    swarm.make("up")
    swarm.on_all_nodes(lambda address: swarm.ssh(address, "echo kept >/root/kept"))
    return swarm


@contextmanager
def cleanup(undo):
    try:
        yield
    finally:
        undo()


def migrated_vm(swarm, command):
    command += " --refresh" * (command == PLAIN)
    swarm.migrate(VM_ID[MANAGER], "pve03")
    with cleanup(lambda: swarm.migrate(VM_ID[MANAGER], "pve01")):
        assert swarm.steps("--refresh") == {}
        assert re.search(f"{MANAGER} .*pve03", swarm.assert_succeeds(command))
        assert swarm.vm_hosts()[MANAGER] == "pve03"
        swarm.declare(nodes={MANAGER: {"memory": 0.75}})  # its first-boot file is on pve01
        swarm.assert_refuses(command, MANAGER, "pve03", "pve01")


def renamed_host(swarm, command):
    swarm.rename_host_in_state(WORKERS_HOST, "rack-2")
    if command == PLAIN:
        with cleanup(lambda: swarm.rename_host_in_state("rack-2", WORKERS_HOST)):
            swarm.assert_refuses(command, "rack-2", WORKERS_HOST, COMMAND)
    else:
        swarm.assert_succeeds(command)
        assert swarm.steps() == {}


def offline_host(swarm, command):
    swarm.faults.add("api-down", host=WORKERS_HOST)
    with cleanup(swarm.faults.clear):
        if command == PLAIN:
            swarm.assert_refuses(command, WORKERS_HOST, COMMAND)
        else:
            assert WORKER in swarm.assert_succeeds(command)
        swarm.declare(nodes={WORKER: None})
        swarm.assert_refuses(command + f" --remove {WORKER}" * (command != PLAIN), f"forget-host {WORKERS_HOST}")


def start_order_without_the_right(swarm, command):
    swarm.declare(nodes={WORKER: {"startup": {"order": 1}, "generation": 2}})
    user = f"{command.split()[0]}@pve"
    swarm.as_root("POST", "access/users", f"userid={user}")
    for path in ("/vms", "/storage", "/nodes", "/sdn"):
        swarm.as_root("PUT", "access/acl", f"path={path}", f"users={user}", "roles=Administrator")
    secret = swarm.as_root("POST", f"access/users/{user}/token/up", "privsep=0")["value"]
    if command != PLAIN:
        command = "proxmox-swarm converge"  # `up` without entering the lab again, which would restore the lab's token
    swarm.assert_refuses(f"env PROXMOX_VE_API_TOKEN={user}!up={secret} {command}", "Sys.Modify", "SwarmStartup")


def ha_without_shared_storage(swarm, command):
    swarm.declare(nodes={WORKER: {"ha": {}}})
    swarm.assert_refuses(command, WORKER, "local-lvm")
    assert swarm.ha_resources() == {}


def protected_data_disk(swarm, command):
    swarm.declare(nodes={WORKER: {"data": 0}})
    swarm.assert_refuses(command, f"--remove {WORKER}-data")


def moved_data_disk(swarm, command):
    swarm.declare(nodes={WORKER: {"host": "pve03"}})
    swarm.assert_refuses(command, WORKER, WORKERS_HOST, "data: 0")


def failed_rebuild_undone(swarm, command):
    config = f"nodes/{WORKERS_HOST}/qemu/{VM_ID[WORKER]}/config"
    swarm.as_root("PUT", config, "protection=1")
    with cleanup(lambda: swarm.as_root("PUT", config, "protection=0")):
        swarm.declare(nodes={WORKER: {"generation": 2}})
        status, output = swarm.run_line(PLAIN)  # without a preview, the rebuild is refused only after the upload
        assert status != 0 and "--protection 0" in output, output
    assert len(swarm.first_boot_files(WORKER)) == 2
    swarm.declare()
    if command == PLAIN:
        swarm.assert_refuses(command, WORKER, COMMAND)
    swarm.assert_succeeds(COMMAND)
    assert swarm.uses_its_first_boot_file(WORKER)
    assert swarm.steps() == {}


SCENARIOS = [
    migrated_vm,
    renamed_host,
    offline_host,
    start_order_without_the_right,
    ha_without_shared_storage,
    protected_data_disk,
    moved_data_disk,
    failed_rebuild_undone,
]


@pytest.mark.parametrize("entry", ENTRIES)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_no_vm_is_replaced_or_restarted(swarm, scenario, entry):
    before = swarm.boot_times()
    with cleanup(swarm.declare):
        scenario(swarm, ENTRIES[entry])
    assert swarm.boot_times() == before
    assert sorted(swarm.machines()) == [MANAGER, WORKER, f"{WORKER}-data"]


def test_a_refusal_of_a_provider_comes_before_the_first_rebuild(swarm):
    """The manager is rebuilt before the worker, and the swarm's settings are checked after that."""
    before = swarm.boot_times()
    swarm.declare(nodes={MANAGER: {"generation": 2}}, cluster={"addressPool": "10.202.0.0/16"})
    with cleanup(swarm.declare):
        swarm.assert_refuses(ENTRIES["proxmox-swarm"], "addressPool")
    assert swarm.boot_times() == before


def test_a_data_disk_is_deleted_when_it_is_named(swarm):
    swarm.declare(nodes={WORKER: {"data": 0}})
    swarm.assert_succeeds(f"{COMMAND} --remove {WORKER}-data")
    assert sorted(swarm.machines()) == [MANAGER, WORKER]
    assert swarm.orphans() == []
    assert_healthy(swarm, [MANAGER, WORKER], managers=1)


def test_a_node_that_moves_keeps_its_first_boot_file_on_a_shared_storage(swarm):
    swarm.add_file_server("nas")
    hosts = {host: {"snippets": "nas"} for host in (WORKERS_HOST, "pve03")}
    for host in hosts:
        nodes = {WORKER: {"data": 0, "host": host}}
        Project.declare(swarm, proxmox={"protect": None, "hosts": hosts}, nodes=nodes)
        swarm.assert_succeeds(PLAIN)
    assert swarm.vm_hosts()[WORKER] == "pve03"
    assert swarm.steps("--refresh") == {}
    swarm.power_off(VM_ID[WORKER])
    until(lambda: swarm.machines()[WORKER] == "stopped", 60, "the worker is off")
    swarm.power_on(VM_ID[WORKER])
    until(lambda: swarm.machines()[WORKER] == "running", 60, "the worker has started")
