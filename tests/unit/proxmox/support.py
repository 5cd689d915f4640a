"""A node with a data disk on the lab's Proxmox VE API, as a release recorded it. The product gets the roles of `setup`."""

from __future__ import annotations

import asyncio
import queue
import shlex
import threading
from contextlib import contextmanager

import pulumi
import requests
from proxmoxer.backends.https import JsonSerializer
from proxmoxer.core import ProxmoxResource

from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.machines.proxmox import preflight
from proxmox_swarm.lab.pve.hosts.reports import report
from proxmox_swarm.proxmox import rights
from proxmox_swarm.proxmox.api import client
from tests.unit.components.test_preflight import declared, state
from tests.unit.lab.pve.support import Cluster

NAME = "docker-infra-1"
QEMU = "nodes/pve01/qemu"
NODE, HOLDER = f"{QEMU}/4200", f"{QEMU}/4700"
ORIGINAL = "tank:vm-4700-disk-0"


class Killed(BaseException):
    """The process ended before it read the answer to a request."""


class ProxmoxServer:
    def __init__(self, api, loop, monkeypatch):
        self.api, self._loop, self.warnings = api, loop, []
        self.recorded, self.node = state(), declared().vms[NAME]
        #: The number of changes after which the product is killed.
        self.changes_left = float("inf")
        self._log_in(monkeypatch)
        monkeypatch.setattr(pulumi.log, "warn", self.warnings.append)
        monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: False)
        notes = self.recorded.claims[NAME].outputs["marker"]
        self.root("POST", "storage", storage="backups", type="nfs", content="backup")
        self.root("POST", QEMU, vmid=4700, description=notes, scsi0=f"tank:{self.node.data.size},backup=0,discard=on")
        asyncio.run_coroutine_threadsafe(api.download(), loop).result()
        disks = {"scsi0": "tank:0,import-from=local:import/debian-13.raw", "scsi1": f"{ORIGINAL},serial=data-4700"}
        self.root("POST", QEMU, vmid=4200, name=NAME, description=notes, **disks)
        self.root("PUT", f"{NODE}/resize", disk="scsi0", size=f"{self.node.boot}G")
        self.write(ORIGINAL, "old")
        report(api.pve)

    def _log_in(self, monkeypatch):
        self.root("POST", "access/users", userid="swarm@pve")
        token = self.root("POST", "access/users/swarm@pve/token/pulumi", privsep=0)
        for path, role in {
            "/vms": "SwarmMachines",
            "/storage/tank": "SwarmDisks",
            "/storage/local": "SwarmFiles",
        }.items():
            self.root("POST", "access/roles", roleid=role, privs=",".join(rights.ROLES[role]))
            self.root("PUT", "access/acl", path=path, users="swarm@pve", roles=role)
        self.session = session = requests.Session()
        session.trust_env = False
        session.headers["Authorization"] = f"PVEAPIToken={token['full-tokenid']}={token['value']}"
        session.hooks["response"].append(self._count)
        resource = ProxmoxResource(base_url=f"{self.api._base}/api2/json", session=session, serializer=JsonSerializer())
        monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "swarm@pve!pulumi=unused")
        monkeypatch.setattr(client, "log_in", lambda *_: resource)
        monkeypatch.setattr(client, "TASK_POLL", 0.01)
        self.client = client.Client(["lab"])

    def _count(self, response, **_):
        self.changes_left -= response.request.method != "GET"
        if self.changes_left == 0:
            self.changes_left = float("inf")
            raise Killed

    def root(self, method, path, /, **parameters):
        """Send a request as the administrator, and wait for its task."""
        is_task = path.startswith("nodes/") and method != "GET" and not path.endswith("/config")
        call = (self.api.task if is_task else self.api.call)(method, path, **parameters)
        result = asyncio.run_coroutine_threadsafe(call, self._loop).result()
        assert not is_task or result == "OK", result
        return None if is_task else result.data

    def shell(self, commands):
        """Run advised commands through the API calls that they stand for."""
        for command in commands.split(" && "):
            match shlex.split(command):
                case ["qm", "set", vm_id, option, value]:
                    self.root("PUT", f"{QEMU}/{vm_id}/config", **{option[2:]: value})
                case ["qm", "delsnapshot", vm_id, name]:
                    self.root("DELETE", f"{QEMU}/{vm_id}/snapshot/{name}")
                case ["qm", "destroy", vm_id]:
                    self.root("DELETE", f"{QEMU}/{vm_id}")
                case ["pvesr", "delete", job]:
                    self.root("DELETE", f"cluster/replication/{job}")
                case ["pvesr", "create-local-job", job, target, *words]:
                    options = {key[2:]: value for key, value in zip(words[::2], words[1::2], strict=True)}
                    self.root("POST", "cluster/replication", id=job, target=target, type="local", **options)
                case ["pveum", "acl", "modify", path, "--users", user, "--roles", role]:
                    self.root("PUT", "access/acl", path=path, users=user, roles=role)
                case _:
                    raise AssertionError(f"unknown command: {command}")

    def restore(self, vm_id=4200, **options):
        """Back a VM up while the data is "old", write "new", and restore the VM."""
        self.root("POST", "nodes/pve01/vzdump", vmid=vm_id, storage="backups")
        self.write(ORIGINAL, "new")
        [backup] = [b for b in self.root("GET", "nodes/pve01/storage/backups/content") if f"-{vm_id}-" in b["volid"]]
        self.root("POST", QEMU, vmid=vm_id, archive=backup["volid"], force=1, **options)

    def _file(self, volume):
        return self.api.pve.storages.volume_path(self.api.pve.state.volume("pve01", volume))

    def write(self, volume, text):
        self._file(volume).write_text(text)

    def content(self, vm, slot):
        with self._file(self.root("GET", f"{vm}/config")[slot].partition(",")[0]).open() as disk:
            return disk.read(3)

    def refusals(self, excluded=(), **change):
        """Return why the program refuses a run with these changes of the node's settings."""
        settings = declared({NAME: change})
        excluded = [*excluded, *(name for name in settings.vms if name != NAME)]
        found = preflight.names_and_hosts(settings, self.recorded, excluded, "lab")
        enforce(finding for finding in found if not finding.blocks)
        return refusals_in(found)


@contextmanager
def serve(folder, monkeypatch):
    started, finished = queue.Queue(), threading.Event()

    async def scenario(api):
        started.put((api, asyncio.get_running_loop()))
        await asyncio.to_thread(finished.wait)

    thread = threading.Thread(target=Cluster(folder).run, args=(scenario,))
    thread.start()
    try:
        pve = ProxmoxServer(*started.get(timeout=60), monkeypatch)
        with pve.session:
            yield pve
    finally:
        finished.set()
        thread.join()
