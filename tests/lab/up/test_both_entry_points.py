"""What could lose data, through plain `pulumi up` and through `proxmox-swarm up`, with the default protection."""

import json
import re
from contextlib import contextmanager

import pytest

from proxmox_swarm.lab.paths import Paths
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import assert_whole, until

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

    def enter(self, command):
        done = self.exec(*command.split(), check=False)
        return done.returncode, done.stdout + done.stderr

    def works(self, command):
        status, said = self.enter(command)
        assert status == 0, said
        return said

    def refuses(self, command, *names):
        """Checks that the state is as before, too."""
        before = self.changed()
        status, said = self.enter(command)
        assert status != 0 and all(name in said for name in names), said
        assert self.changed() == before

    def changed(self):
        ours = [r for r in self.state()["resources"] if r["custom"] and not r["type"].startswith("pulumi:")]
        return sorted((r["urn"], r["id"], r["created"], bool(r.get("protect"))) for r in ours)

    def as_root(self, method, path, *change):
        password = str(Paths(self.folder).secrets / "root-password")
        return json.loads(self.exec(".venv/bin/python", "-c", AS_ROOT, method, path, password, *change).stdout)

    def boots(self):
        return {name: self.ssh(ADDRESS[name], 'cut -d" " -f22 /proc/1/stat; cat /root/kept') for name in self.names}

    def first_boot_files(self, name):
        return [v["volid"] for v in self.stored() if v["content"] == "snippets" and name in v["volid"]]

    def uses_its_first_boot_file(self, name):
        return [self.configuration(VM_ID[name])["cicustom"].partition("=")[2]] == self.first_boot_files(name)


@pytest.fixture(scope="module")
def swarm(site, tmp_path_factory):
    swarm = Cluster(site.folder, tmp_path_factory.mktemp("declared") / "project", [MANAGER, WORKER])
    swarm.make("up")
    swarm.everywhere(lambda address: swarm.ssh(address, "echo kept >/root/kept"))
    return swarm


@contextmanager
def undone(undo):
    try:
        yield
    finally:
        undo()


def migrated_vm(swarm, command):
    command += " --refresh" * (command == PLAIN)
    swarm.migrate(VM_ID[MANAGER], "pve03")
    with undone(lambda: swarm.migrate(VM_ID[MANAGER], "pve01")):
        assert swarm.steps("--refresh") == {}
        assert re.search(f"{MANAGER} .*pve03", swarm.works(command))
        assert swarm.places()[MANAGER] == "pve03"
        swarm.declare(nodes={MANAGER: {"memory": 0.75}})  # its first-boot file is on pve01
        swarm.refuses(command, MANAGER, "pve03", "pve01")


def renamed_host(swarm, command):
    swarm.recorded_host(WORKERS_HOST, "rack-2")
    if command == PLAIN:
        with undone(lambda: swarm.recorded_host("rack-2", WORKERS_HOST)):
            swarm.refuses(command, "rack-2", WORKERS_HOST, COMMAND)
    else:
        swarm.works(command)
        assert swarm.steps() == {}


def offline_host(swarm, command):
    swarm.faults.add("api-down", host=WORKERS_HOST)
    with undone(swarm.faults.clear):
        if command == PLAIN:
            swarm.refuses(command, WORKERS_HOST, COMMAND)
        else:
            assert WORKER in swarm.works(command)
        swarm.declare(nodes={WORKER: None})
        swarm.refuses(command + f" --remove {WORKER}" * (command != PLAIN), f"forget-host {WORKERS_HOST}")


def start_order_without_the_right(swarm, command):
    swarm.declare(nodes={WORKER: {"startup": {"order": 1}, "generation": 2}})
    user = f"{command.split()[0]}@pve"
    swarm.as_root("POST", "access/users", f"userid={user}")
    for path in ("/vms", "/storage", "/nodes", "/sdn"):
        swarm.as_root("PUT", "access/acl", f"path={path}", f"users={user}", "roles=Administrator")
    secret = swarm.as_root("POST", f"access/users/{user}/token/up", "privsep=0")["value"]
    if command != PLAIN:
        command = "proxmox-swarm converge"  # `up` without entering the lab again, which would restore the lab's token
    swarm.refuses(f"env PROXMOX_VE_API_TOKEN={user}!up={secret} {command}", "Sys.Modify", "SwarmStartup")


def ha_without_shared_storage(swarm, command):
    swarm.declare(nodes={WORKER: {"ha": {}}})
    swarm.refuses(command, WORKER, "local-lvm")
    assert swarm.under_ha() == {}


def protected_data_disk(swarm, command):
    swarm.declare(nodes={WORKER: {"data": 0}})
    swarm.refuses(command, f"--remove {WORKER}-data")


def moved_data_disk(swarm, command):
    swarm.declare(nodes={WORKER: {"host": "pve03"}})
    swarm.refuses(command, WORKER, WORKERS_HOST, "data: 0")


def only_manager_swapped(swarm, command):
    new = {"pool": "app", "host": "pve03", "id": 4109, "ip": 39}
    swarm.declare(nodes={MANAGER: {"role": "worker"}, "docker-app-9": new}, guards={"fewerManagers": True})
    swarm.refuses(command, MANAGER, "docker-app-9", "evenManagers")


def failed_rebuild_undone(swarm, command):
    config = f"nodes/{WORKERS_HOST}/qemu/{VM_ID[WORKER]}/config"
    swarm.as_root("PUT", config, "protection=1")
    with undone(lambda: swarm.as_root("PUT", config, "protection=0")):
        swarm.declare(nodes={WORKER: {"generation": 2}})
        status, said = swarm.enter(PLAIN)  # without a preview, the rebuild is refused only after the upload
        assert status != 0 and "--protection 0" in said, said
    assert len(swarm.first_boot_files(WORKER)) == 2
    swarm.declare()
    if command == PLAIN:
        swarm.refuses(command, WORKER, COMMAND)
    swarm.works(COMMAND)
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
    only_manager_swapped,
    failed_rebuild_undone,
]


@pytest.mark.parametrize("entry", ENTRIES)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_no_vm_is_replaced_or_restarted(swarm, scenario, entry):
    before = swarm.boots()
    with undone(swarm.declare):
        scenario(swarm, ENTRIES[entry])
    assert swarm.boots() == before
    assert sorted(swarm.machines()) == [MANAGER, WORKER, f"{WORKER}-data"]


def test_a_refusal_of_a_provider_comes_before_the_first_rebuild(swarm):
    """The manager is rebuilt before the worker, and the swarm's settings are checked after that."""
    before = swarm.boots()
    swarm.declare(nodes={MANAGER: {"generation": 2}}, cluster={"addressPool": "10.202.0.0/16"})
    with undone(swarm.declare):
        swarm.refuses(ENTRIES["proxmox-swarm"], "addressPool")
    assert swarm.boots() == before


def test_a_data_disk_is_deleted_when_it_is_named(swarm):
    swarm.declare(nodes={WORKER: {"data": 0}})
    swarm.works(f"{COMMAND} --remove {WORKER}-data")
    assert sorted(swarm.machines()) == [MANAGER, WORKER]
    assert swarm.orphans() == []
    assert_whole(swarm, [MANAGER, WORKER], managers=1)


def test_a_node_that_moves_keeps_its_first_boot_file_on_a_shared_storage(swarm):
    swarm.add_file_server("nas")
    hosts = {host: {"snippets": "nas"} for host in (WORKERS_HOST, "pve03")}
    for host in hosts:
        nodes = {WORKER: {"data": 0, "host": host}}
        Project.declare(swarm, proxmox={"protect": None, "hosts": hosts}, nodes=nodes)
        swarm.works(PLAIN)
    assert swarm.places()[WORKER] == "pve03"
    assert swarm.steps("--refresh") == {}
    swarm.power_off(VM_ID[WORKER])
    until(lambda: swarm.machines()[WORKER] == "stopped", 60, "the worker is off")
    swarm.power_on(VM_ID[WORKER])
    until(lambda: swarm.machines()[WORKER] == "running", 60, "the worker has started")
