"""Collect a report's facts about the workstation, the hosts and the nodes. Only the fields named here are read."""

from __future__ import annotations

import os
import platform
import re
import ssl
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from importlib import metadata
from pathlib import Path
from typing import Any

from cryptography import x509

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.proxmox.api.client import Ask, ProxmoxError
from proxmox_swarm.proxmox.shell import Shell
from proxmox_swarm.selftest.leftovers import is_own_task
from proxmox_swarm.settings import Settings
from proxmox_swarm.swarm.engine.parallel import all_answers

Facts = dict[str, Any]

PACKAGES = ("proxmox-swarm", "pulumi", "pulumi-proxmoxve", "proxmoxer", "urllib3", "asyncssh")
VERSION = ("version", "release")
STORAGE = ("storage", "type", "content", "enabled", "active", "shared")
BRIDGE = ("iface", "type", "active", "bridge_vlan_aware", "mtu")
VM_STATUS = ("status", "qmpstatus", "lock", "running-machine", "running-qemu", "maxmem", "cpus")
TASK = ("type", "status")
TASK_LINES = 30
#: What is run on each node, as root.
NODE = {
    "system": '. /etc/os-release; echo "$PRETTY_NAME"',
    "kernel": "uname -r",
    "docker": "timeout 20 docker version --format '{{.Server.Version}}'",
    "cloud-init": "cloud-init status --long",
    "disks": "lsblk -o NAME,SIZE,TYPE,FSTYPE,SERIAL,MOUNTPOINT -e 7",
    "disk links": "ls /dev/disk/by-id",
    "failed units": "systemctl --failed --no-legend --plain",
}
CONNECT_TIMEOUT = 30.0


def workstation() -> Facts:
    """Versions on this machine."""
    return {
        "system": f"{platform.system()} {platform.machine()}",
        "python": platform.python_version(),
        "openssl": ssl.OPENSSL_VERSION,
        **{name: metadata.version(name) for name in PACKAGES},
    }


def stack(settings: Settings) -> Facts:
    """The shape of a stack's settings."""
    nics = {nic.network: nic for node in settings.vms.values() for nic in node.nics}
    return {
        "hosts": len(settings.proxmox.hosts),
        "managers": len(settings.managers),
        "workers": len(settings.workers),
        "data disks": sum(node.data is not None for node in settings.vms.values()),
        "image format": settings.proxmox.image.kind,
        "networks": [{"tagged": n.vlan is not None, "prefix": n.prefix, "mtu": n.mtu} for n in nics.values()],
        "insecure": settings.proxmox.insecure,
        "os.dns": settings.os.dns is not None,
        "os.aptCache": settings.os.apt_cache is not None,
        "cluster CA has keyUsage": _key_usage(),
    }


def hosts(settings: Settings, ask: Ask | None) -> list[Facts]:
    """Version, storages and bridges of each host; without the API, what SSH shows."""

    def host(name: str) -> Facts:
        found = {"host": name, "all storages": _result_or_error(lambda: _all_storages(Shell.of(settings, name, ask)))}
        if ask is None:
            return found
        return {
            **found,
            "version": _result_or_error(lambda: _only(VERSION, ask(f"nodes/{name}/version"))),
            "storages": _result_or_error(lambda: [_only(STORAGE, entry) for entry in ask(f"nodes/{name}/storage")]),
            "bridges": _result_or_error(
                lambda: [_only(BRIDGE, e) for e in ask(f"nodes/{name}/network", type="any_bridge")]
            ),
        }

    return all_answers(host, list(settings.proxmox.hosts))


def _all_storages(host: Shell) -> list[Facts]:
    """The API lists only the storages that the token has rights on."""
    rows = (line.split() for line in host.run("pvesm", "status").splitlines()[1:])
    return [{"storage": row[0], "type": row[1], "status": row[2]} for row in rows if len(row) > 2]


def nodes(settings: Settings, targets: Mapping[str, Target], ask: Ask) -> list[Facts]:
    """Each node's VM and, if it runs, the node's own facts."""
    found = []
    for name, node in settings.vms.items():
        facts: Facts = {"node": name, "host": node.host}
        try:
            facts["vm"] = _only(VM_STATUS, ask(f"nodes/{node.host}/qemu/{node.vm_id}/status/current"))
            if name in targets and facts["vm"].get("status") == "running":
                facts |= _inside(targets[name], settings.deadlines.boot)
        except (ProxmoxError, HostError) as error:
            facts["error"] = str(error)
        found.append(facts)
    return found


def failed_tasks(settings: Settings, ask: Ask) -> list[Facts]:
    """The end of the log of each task that failed on the cluster's VMs and files."""

    def of(host: str) -> list[Facts]:
        listed = ask(f"nodes/{host}/tasks", errors="1")
        own = [task for task in listed if is_own_task(settings, str(task.get("id")))]
        logs = [ask(f"nodes/{host}/tasks/{task['upid']}/log", limit="5000")[-TASK_LINES:] for task in own]
        return [{**_only(TASK, task), "log": [line["t"] for line in log]} for task, log in zip(own, logs, strict=True)]

    return [{"host": host, "tasks": tasks} for host in settings.proxmox.hosts if (tasks := _result_or_error(of, host))]


def shapes(settings: Settings, ask: Ask) -> Facts:
    """Field names and types of the API's answers, without any value: the lab's API can be compared with them."""
    node = settings.manager_vms[0]
    host, vm = "nodes/{host}", "nodes/{host}/qemu/{vm}"
    paths = ("version", "nodes", "cluster/resources", f"{host}/storage", f"{host}/network", f"{host}/tasks")
    found = {}
    for path in (*paths, f"{vm}/config", f"{vm}/status/current"):
        answer = _result_or_error(ask, path.format(host=node.host, vm=node.vm_id))
        if not isinstance(answer, str):
            found[path] = _shape(answer if isinstance(answer, list) else [answer])
    return found


def _shape(entries: Iterable[Mapping[str, Any]]) -> str:
    fields = {f"{name}:{type(value).__name__}" for entry in entries for name, value in entry.items()}
    return " ".join(sorted(field for field in fields if re.fullmatch(r"[a-z][\w-]*:\w+", field)))


def _inside(target: Target, timeout: float) -> Facts:
    script = "".join(f"({command}) 2>&1; printf '\\0'; " for command in NODE.values())
    result = connect(target, CONNECT_TIMEOUT).run(["sh", "-c", script], sudo=True, timeout=timeout)
    return {
        name: text.strip() for name, text in zip(NODE, result.stdout.decode(errors="replace").split("\0"), strict=False)
    }


def _key_usage() -> bool | None:
    """Whether the cluster's own CA has the extension that strict TLS clients require; None if the bundle lacks that CA."""
    with suppress(KeyError, OSError, ValueError):
        bundle = Path(os.environ["SSL_CERT_FILE"]).read_text(errors="replace")
        for pem in re.findall("-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", bundle, re.DOTALL):
            if b"Proxmox" in (der := ssl.PEM_cert_to_DER_cert(pem)):  # the bundle has the system's authorities too
                return any(isinstance(e.value, x509.KeyUsage) for e in x509.load_der_x509_certificate(der).extensions)
    return None


def _only(fields: Iterable[str], answer: Mapping[str, Any]) -> Facts:
    return {name: answer[name] for name in fields if name in answer}


def _result_or_error(read: Callable[..., Any], *arguments: str) -> Any:
    """A result, or the text of the error: reports are written when things fail."""
    try:
        return read(*arguments)
    except ProxmoxError as error:
        return str(error)
