"""A project folder for a test, which edits the stack file as a user would and runs `make up`."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import warnings
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from proxmox_swarm.lab import Lab
from tests.lab.support import ALL_NODES, ROOT, LabShell, errors, stack_file, until

STACK_FILE = "Pulumi.lab.yaml"
MANAGERS = ALL_NODES[:3]
ADDRESS = dict(zip(ALL_NODES, [f"192.168.4.{last}" for last in (30, 31, 32, 40, 41, 42, 50)], strict=True))
VM_ID = dict(zip(ALL_NODES, (4100, 4101, 4102, 4200, 4201, 4202, 4300), strict=True))
SWARM_RESOURCE_TYPES = ("Cluster", "ClusterSettings", "Autolock", "TokenRotation", "CaRotation", "Member", "Undeclared")


class Project(LabShell):
    """A folder with links to the project's files and a writable stack file, with helpers to inspect the swarm."""

    def __init__(self, lab: Path, project: Path, nodes: Iterable[str] = ALL_NODES) -> None:
        LabShell(lab).make("venv")  # it cannot be created through the links
        super().__init__(lab, project)
        self.names = [name for name in ALL_NODES if name in set(nodes)]
        self._lab = Lab(lab)
        self.faults = self._lab.faults
        project.mkdir()
        for entry in ROOT.iterdir():
            if entry.name == "stacks":  # a mounted file that is a link out of the project gets a warning
                shutil.copytree(entry, project / entry.name, symlinks=True)
            elif entry.name not in (STACK_FILE, ".lab", ".git", ".test-results"):
                (project / entry.name).symlink_to(entry)
        self.declare()

    def declare(self, **change: Any) -> None:
        """Write the lab's stack file with these top-level keys deep-merged into it. None removes a key."""
        others = dict.fromkeys(name for name in ALL_NODES if name not in self.names)
        stack_file({**change, "nodes": {**others, **(change.get("nodes") or {})}}, self.project / STACK_FILE)

    def up(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run plain ``pulumi up``."""
        return self.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", *words, check=check)

    def preview(self) -> tuple[str, dict[str, str]]:
        """Return a preview's output and its operations, keyed by ``<type's last part> <name>``."""
        shown = self.pulumi("preview", "--stack", "lab").stdout
        listed = re.findall(r"^ +[~+-]+ .*:(\w+) (\S+) (create|update|replace|delete)\b", shown, re.MULTILINE)
        return shown, {f"{kind} {name}": operation for kind, name, operation in listed}

    def refresh(self) -> str:
        """Run plain ``pulumi refresh``, which must succeed, and return its output."""
        return self.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab").stdout

    def refused(self, *words: str) -> str:
        """Run a ``pulumi up`` that must fail, and return the first line of its error."""
        done = self.up(*words, check=False)
        assert done.returncode != 0, done.stdout
        found = errors(done.stdout + done.stderr)
        assert found, done.stdout + done.stderr
        return found[0]

    def members(self) -> dict[str, dict[str, Any]]:
        """Return each member's outputs from the state, by node name."""
        resources = self.state()["resources"]
        return {r["outputs"]["node"]: r["outputs"] for r in resources if r["type"].endswith("swarm:Member")}

    def verdicts(self) -> dict[str, str]:
        """The members whose recorded verdict is not ok."""
        return {name: found["verdict"] for name, found in self.members().items() if found["verdict"] != "ok"}

    def forget_swarm(self) -> None:
        """Remove the swarm and its members from the state, like ``pulumi state delete`` for each resource."""
        self._forget(lambda kind, _: kind in SWARM_RESOURCE_TYPES)

    def forget(self, kind: str, names: Iterable[str]) -> None:
        """Remove the named resources of one type from the state."""
        listed = set(names)
        self._forget(lambda found, name: found == kind and name in listed)

    def forget_node(self, name: str) -> None:
        """Remove a node's resources from the state. Its VM keeps running."""
        self._forget(lambda _, found: found in (name, f"{name}-data"))

    def protect(self, name: str) -> None:
        """Protect a node's resources, as in production."""

        def change(deployment: dict[str, Any]) -> None:
            for resource in deployment["resources"]:
                if resource["urn"].rpartition("::")[2] in (name, f"{name}-data") and resource["custom"]:
                    resource["protect"] = True

        self._edit_state(change)

    def _forget(self, wanted: Callable[[str, str], bool]) -> None:
        def change(deployment: dict[str, Any]) -> None:
            removed = {
                r["urn"]
                for r in deployment["resources"]
                if wanted(r["type"].rpartition(":")[2], r["urn"].rpartition("::")[2])
            }
            kept = [r for r in deployment["resources"] if r["urn"] not in removed]
            for resource in kept:
                resource["dependencies"] = [urn for urn in resource.get("dependencies", []) if urn not in removed]
                for key, urns in (resource.get("propertyDependencies") or {}).items():
                    resource["propertyDependencies"][key] = [urn for urn in urns or [] if urn not in removed]
            deployment["resources"] = kept

        self._edit_state(change)

    def _edit_state(self, change: Callable[[dict[str, Any]], None]) -> None:
        exported = json.loads(self.pulumi("stack", "export", "--stack", "lab").stdout)
        change(exported["deployment"])
        file = self.folder / "edited.json"
        file.write_text(json.dumps(exported))
        self.pulumi("stack", "import", "--stack", "lab", "--file", str(file))
        file.unlink()

    def engine(self, address: str) -> dict[str, Any]:
        """Return the ``Swarm`` section of an engine's ``docker info``."""
        found: dict[str, Any] = json.loads(self.ssh(address, "docker info --format '{{json .Swarm}}'"))
        return found

    def duplicate_node_ids(self) -> dict[str, list[str]]:
        """Return the addresses of machines with certificates for the same node id. See docs/troubleshooting.md."""
        script = (
            "openssl x509 -noout -subject -in /var/lib/docker/swarm/certificates/swarm-node.crt 2>/dev/null || true"
        )
        addresses_by_id: dict[str, list[str]] = {}

        def read(address: str) -> None:
            node_id = self.ssh(address, script, check=False).rpartition("CN")[2].strip(" =\n")
            addresses_by_id.setdefault(node_id, []).append(address)

        self.on_all_nodes(read)
        return {
            node_id: sorted(addresses)
            for node_id, addresses in addresses_by_id.items()
            if node_id and len(addresses) > 1
        }

    def repair_duplicate_nodes(self) -> bool:
        """Follow the runbook if two engines share a node id, which can happen during a leader change."""
        addresses_by_id = self.duplicate_node_ids()
        if addresses_by_id:
            warnings.warn(f"docs/troubleshooting.md was followed: {addresses_by_id}", stacklevel=2)
            self.make("up")
        return bool(addresses_by_id)

    def machines(self) -> dict[str, str]:
        """Return the status of each VM in Proxmox VE (running or stopped), by name."""
        return {machine["name"]: machine["status"] for machine in self._lab.status()["machines"]}

    def power_on(self, vm_id: int) -> None:
        """Start a VM directly in Proxmox VE."""
        machine = next(m for m in self._lab.status()["machines"] if m["vmid"] == vm_id)
        self.api("POST", f"nodes/{machine['host']}/qemu/{vm_id}/status/start")

    def power_off(self, vm_id: int) -> None:
        """Shut down a VM directly in Proxmox VE."""
        machine = next(m for m in self._lab.status()["machines"] if m["vmid"] == vm_id)
        self.api("POST", f"nodes/{machine['host']}/qemu/{vm_id}/status/shutdown")

    def configuration(self, vm_id: int) -> dict[str, Any]:
        """Return a VM's configuration in Proxmox VE, including pending changes."""
        machine = next(m for m in self._lab.status()["machines"] if m["vmid"] == vm_id)
        found: dict[str, Any] = json.loads(self.api("GET", f"nodes/{machine['host']}/qemu/{vm_id}/config"))["data"]
        return found

    def vm_hosts(self) -> dict[str, str]:
        """Return the host of each running VM."""
        machines = self._lab.status()["machines"]
        return {machine["name"]: machine["host"] for machine in machines if machine["status"] == "running"}

    def ha_resources(self) -> dict[str, str]:
        """Return the VMs that HA manages, each with the preferred hosts from its rule."""
        started = {found["sid"] for found in json.loads(self.api("GET", "cluster/ha/resources"))["data"]}
        rules = json.loads(self.api("GET", "cluster/ha/rules"))["data"]
        return {sid: rule["nodes"] for rule in rules for sid in rule["resources"].split(",") if sid in started}

    def add_file_server(self, storage: str) -> None:
        """Add a shared storage for disks and first-boot files."""
        self.api("POST", f"storage?storage={storage}&type=nfs&server=192.168.2.3&export=/srv&content=images,snippets")

    def rename_host_in_state(self, host: str, name: str) -> None:
        """Rename a Proxmox VE host in the state only."""

        def change(deployment: dict[str, Any]) -> None:
            text = json.dumps(deployment).replace(host, name)
            deployment.clear()
            deployment.update(json.loads(text))

        self._edit_state(change)

    def allow(self, storage: str, *contents: str) -> None:
        """Set the content types of a storage."""
        self.api("PUT", f"storage/{storage}?content={','.join(contents)}")

    def migrate(self, vm_id: int, target: str) -> None:
        """Migrate a running VM to another host, directly in Proxmox VE."""
        machine = next(m for m in self._lab.status()["machines"] if m["vmid"] == vm_id)
        self.api("POST", f"nodes/{machine['host']}/qemu/{vm_id}/migrate?target={target}&online=1&with-local-disks=1")
        until(lambda: any(m["vmid"] == vm_id and m["node"] == target for m in self.resources()), 10, f"VM on {target}")

    def move_disk(self, vm_id: int, disk: str, storage: str) -> None:
        """Move a disk to another storage and delete the source, directly in Proxmox VE."""
        machine = next(m for m in self._lab.status()["machines"] if m["vmid"] == vm_id)
        self.api("POST", f"nodes/{machine['host']}/qemu/{vm_id}/move_disk?disk={disk}&storage={storage}&delete=1")
        until(lambda: self.configuration(vm_id)[disk].startswith(f"{storage}:"), 10, f"{disk} on {storage}")

    def destroy_machine(self, vm_id: int) -> None:
        """Delete a VM directly in Proxmox VE, without updating the state."""
        machine = next(m for m in self._lab.status()["machines"] if m["vmid"] == vm_id)
        at = f"nodes/{machine['host']}/qemu/{vm_id}"
        if machine["status"] == "running":
            self.api("POST", f"{at}/status/stop")
            until(lambda: self.machines()[machine["name"]] == "stopped", 30, "stopped")
        self.api("DELETE", at)
        until(lambda: machine["name"] not in self.machines(), 30, "the VM is deleted")

    def resources(self) -> list[dict[str, Any]]:
        """Return the VMs as Proxmox VE lists them, with their current sizes."""
        found: list[dict[str, Any]] = json.loads(self.api("GET", "cluster/resources?type=vm"))["data"]
        return found

    def stored(self) -> list[dict[str, Any]]:
        """Every disk, image and snippet on the hosts' storages."""

        def get(path: str) -> list[dict[str, Any]]:
            found: list[dict[str, Any]] = json.loads(self.api("GET", path))["data"]
            return found

        return [
            {**volume, "host": host["node"]}
            for host in get("nodes")
            for storage in get(f"nodes/{host['node']}/storage")
            if storage["active"]
            for volume in get(f"nodes/{host['node']}/storage/{storage['storage']}/content")
        ]

    def orphans(self) -> list[str]:
        """Return the disks whose VM no longer exists."""
        owners = {machine["vmid"] for machine in self.resources()}
        disks = [volume for volume in self.stored() if volume["content"] == "images"]
        return [f"{disk['volid']} on {disk['host']}" for disk in disks if disk["vmid"] not in owners]

    def api(self, method: str, path: str) -> str:
        """Send a request to the lab's Proxmox VE API with the stack's token."""
        return self.exec(
            "sh",
            "-c",
            f'curl -fsS --cacert "$SSL_CERT_FILE" -H "Authorization: PVEAPIToken=$PROXMOX_VE_API_TOKEN" -X {method} '
            f"'https://192.168.2.11:8006/api2/json/{path}'",
        ).stdout

    def restart_engines(self, *names: str, script: str = "systemctl restart docker") -> None:
        """Restart dockerd manually on these nodes. For the leader, follow docs/troubleshooting.md.

        systemd refuses a fourth start within a minute, so its start counter is reset first.
        """
        leader = next((row[0] for row in self.summary(self._other_manager(names)) if row[3] == "Leader"), "")
        script = f"systemctl reset-failed docker; {script}"
        self.on_all_nodes(
            lambda address: self.ssh(address, script), [ADDRESS[name] for name in names if name != leader]
        )
        if leader in names:
            self.ssh(ADDRESS[leader], "systemctl stop docker.socket docker")
            other = next(name for name in MANAGERS if name != leader)
            until(lambda: self._has_new_leader(other, leader), 60, f"a leader other than {leader}")
            self.ssh(ADDRESS[leader], script)

    def _other_manager(self, names: Iterable[str]) -> str:
        return ADDRESS[next((name for name in MANAGERS if name not in names), MANAGERS[0])]

    def _has_new_leader(self, manager: str, former: str) -> bool:
        listed = self.ssh(ADDRESS[manager], "docker node ls --format '{{.Hostname}} {{.ManagerStatus}}'", check=False)
        return any(line.endswith(" Leader") and not line.startswith(former) for line in listed.splitlines())

    def add_image(self, addresses: Iterable[str] | None = None) -> None:
        """Create the image ``sleeper`` on these nodes from their own files, because no registry has it."""
        script = (
            "tar -C / -ch usr/bin/sleep lib64/ld-linux-x86-64.so.2 lib/x86_64-linux-gnu/libc.so.6"
            ' | docker import --change \'CMD ["/usr/bin/sleep", "infinity"]\' - sleeper'
        )
        self.on_all_nodes(lambda address: self.ssh(address, script), addresses)

    @contextmanager
    def rules(self, rules: dict[str, list[str]]) -> Iterator[None]:
        """Apply iptables rules, keyed by machine address, for the duration of the block."""
        for address, lines in rules.items():
            self.ssh(address, " && ".join(f"iptables -I {line}" for line in lines))
        try:
            yield
        finally:
            for address, lines in rules.items():
                self.ssh(address, " && ".join(f"iptables -D {line}" for line in lines))

    def on_all_nodes(self, action: Callable[[str], object], addresses: Iterable[str] | None = None) -> None:
        """Call ``action`` concurrently for each address (default: the declared nodes)."""
        with ThreadPoolExecutor(len(ALL_NODES)) as threads:
            declared = [ADDRESS[name] for name in self.names]
            list(threads.map(action, declared if addresses is None else addresses))

    def tasks(self, service: str, address: str) -> dict[str, str]:
        """The running tasks of a service: node by task id."""
        template = "{{.ID}} {{.Node}} {{.CurrentState}}"
        listed = self.ssh(address, f"docker service ps --no-trunc --format '{template}' {service}").splitlines()
        rows = [line.split() for line in listed]
        return {row[0]: row[1] for row in rows if row[2] == "Running"}

    def placed(self, service: str, address: str) -> set[str]:
        """Return the nodes in a service's task history, in any task state. The swarm keeps five tasks per node."""
        return set(self.ssh(address, f"docker service ps --format '{{{{.Node}}}}' {service}").split())
