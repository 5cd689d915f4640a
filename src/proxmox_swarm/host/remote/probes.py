"""Test what this node's tasks can do. Nothing runs in a container, and no application sees a file or a connection.

``args`` and the result are ``Probes`` and ``Results`` of host/probes.py.
"""

from __future__ import annotations

import ctypes
import errno
import json
import os
import re
import resource
import select
import socket
import struct
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import engine
from proxmox_swarm.host.remote.shared.commands import run

BACKUPS = Path("/run/proxmox-swarm-backup")
CLONE_NEWNET = 0x40000000
#: The errors that are not about permissions, or about a file system's lack of unnamed files.
WRITE_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EIO, errno.ESTALE, errno.ENOTCONN, errno.EHOSTDOWN)
#: Other file systems are often read-only on purpose.
DISKS = ("ext4", "xfs", "btrfs", "f2fs", "overlay")


def connect_all(targets: list[tuple[str, int]], timeout: float) -> list[int]:
    """Return the error number of a TCP connection to each target. The handshake is reset before its last packet."""
    results, waiting, poll, end = [errno.ETIMEDOUT] * len(targets), {}, select.poll(), time.monotonic() + timeout
    with ExitStack() as sockets:
        for index, (address, port) in enumerate(targets):
            sock = sockets.enter_context(socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET))
            sock.setblocking(False)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            if hasattr(socket, "TCP_DEFER_ACCEPT"):  # MariaDB blocks a host after 100 aborted connections.
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 1)
            if (code := sock.connect_ex((address, port))) != errno.EINPROGRESS:
                results[index] = code
                continue
            waiting[sock.fileno()] = index, sock
            poll.register(sock, select.POLLOUT)
        while waiting and (ready := poll.poll(max(0.0, end - time.monotonic()) * 1000)):
            for descriptor, _ in ready:
                index, sock = waiting.pop(descriptor)
                results[index] = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                poll.unregister(descriptor)
                sock.close()
    return results


def unresolved(names: list[str], timeout: float) -> list[str]:
    """Return the names for which Docker's name server gives no address (RFC 1035)."""
    waiting, end = dict(enumerate(names)), time.monotonic() + timeout
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.connect(("127.0.0.11", 53))
        for number, name in waiting.items():
            question = b"".join(bytes([len(part)]) + part for part in name.encode().split(b"."))
            sock.send(struct.pack("!6H", number, 0x100, 1, 0, 0, 0) + question + b"\0\0\1\0\1")
        for _ in names:
            sock.settimeout(max(0.01, end - time.monotonic()))
            number, _, _, answers = struct.unpack_from("!4H", sock.recv(4096))
            if answers:
                waiting.pop(number, None)
    return list(waiting.values())


def listeners(process: Path) -> list[int]:
    """Return the TCP ports on which a container listens for other hosts; see proc_net(5)."""
    files = [file for file in (process / "net/tcp", process / "net/tcp6") if file.exists()]
    found = re.findall(r": (\w+):(\w{4}) 0+:0000 0A ", "".join(file.read_text() for file in files))
    return [int(port, 16) for address, port in found if not address.endswith("7F") and address != "0" * 25 + "1000000"]


def write_error(folder: Path, file_system: str) -> str:
    """Return why no file can be created in a folder, or ""."""
    try:
        if file_system in DISKS and folder.is_dir() and not folder.stat().st_nlink:
            return "ENOENT"
        disk = os.statvfs(folder)
        if disk.f_blocks and not disk.f_bavail and not disk.f_flag & os.ST_RDONLY:
            return "ENOSPC"
        if disk.f_files and not disk.f_favail and file_system in DISKS:
            return "inodes"
        os.close(os.open(folder, os.O_TMPFILE | os.O_WRONLY, 0o600))
    except OSError as error:
        if error.errno in WRITE_ERRORS or (file_system in DISKS and error.errno in (errno.EROFS, errno.EPERM)):
            return errno.errorcode[error.errno]
    return ""


def examine(task: dict[str, Any], details: dict[str, Any], timeout: float, found: dict[str, Any]) -> None:
    """Fill in a task's result. This runs in a thread of its own, which enters the container's network."""
    process = Path("/proc", str(details["State"]["Pid"]))
    with suppress(OSError):  # The container has exited, which its task will show.
        found["suspended"] = int(process.name) * ((process / "stat").read_text().rpartition(") ")[2][0] == "T")
        table = (process / "mountinfo").read_text(errors="replace")
        mounted = {row[4]: row[row.index("-", 6) + 1] for row in map(str.split, table.splitlines())}
        if details["HostConfig"].get("Runtime", "runc") not in ("runc", "nvidia", "crun"):
            return  # A sandbox has its own kernel.
        found["listening"] = listeners(process) if task["publishes"] else None
        if task["peers"] or task["names"]:
            with (process / "ns/net").open() as namespace:
                if ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0:
                    codes = connect_all([(address, 1) for address in task["peers"]], timeout)
                    failed = [index for index, code in enumerate(codes) if code not in (0, errno.ECONNREFUSED)]
                    found["unreachable"] = [task["peers"][index] for index in failed]
                    found["unresolved"] = unresolved(task["names"], timeout)
        if "/etc/hostname" not in mounted:  # The process has changed its root folder.
            return
        # dockerd mounts each secret and config from a file that is named by its ID (moby container/container.go).
        found["missing"] = [name for identity, name in task["files"].items() if identity not in table]
        sources = {
            one["Destination"]: one["Source"] for one in details["Mounts"] if one["Destination"] in task["writes"]
        }
        root = {} if details["HostConfig"]["ReadonlyRootfs"] else {"/": os.path.dirname(details["HostnamePath"])}  # noqa: PTH120
        for target, source in (*sorted(sources.items()), *root.items()):
            if target in mounted:
                found["unwritable"] = [target, source, "ETIMEDOUT"]  # in case the next call never returns
                if error := write_error(process / f"root{target}", mounted[target]):
                    found["unwritable"] = [target, source, error]
                    return
                found["unwritable"] = []


def rules() -> list[str]:
    """Return the rules of the packet filter."""
    with suppress(OSError):
        return run("iptables", "-w", "2", "-S", timeout=10).stdout.splitlines()
    return []


def forwarding_fault() -> str:
    """Return why the node cannot pass connections on to containers, which tells a fault from a firewall, or ""."""
    if Path("/proc/sys/net/ipv4/ip_forward").read_text().strip() == "0":
        return "IP forwarding is off"
    listed = "\n".join(rules())
    needed = (r"^-A FORWARD .*-j DOCKER(-FORWARD)?$", r"^-A DOCKER(-INGRESS)? .*--dport .*-j ACCEPT$")
    is_lost = listed and not all(re.search(rule, listed, re.MULTILINE) for rule in needed)
    return "Docker's iptables rules are missing" if is_lost and "-P FORWARD DROP" in listed else ""


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Run all probes in parallel."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    timeout, tasks, threads = args["timeout"], {}, []
    for task in args["tasks"]:
        details = engine.request(f"/containers/{task['container']}/json")
        if details and details["State"]["Running"]:
            found = tasks[task["container"]] = {"paused": details["State"]["Paused"]}
            threads.append(threading.Thread(target=examine, args=(task, details, timeout, found), daemon=True))
            threads[-1].start()
    end = time.monotonic() + 2 * timeout + 0.2
    backups = {file.parent.name: json.loads(file.read_text()) for file in BACKUPS.glob("*/report.json")}
    codes = connect_all(args["ports"], timeout)
    for thread in threads:
        thread.join(max(0.0, end - time.monotonic()))
    dropping = rf"-A \S+ .*--dport {args['data_path_port']} (?!.*(bpf|u32|policy)).*-j (DROP|REJECT).*"
    return {
        "now": time.time(),
        "tasks": {container: dict(found) for container, found in tasks.items()},
        "closed": [args["ports"][index] for index, code in enumerate(codes) if code],
        "forwarding_fault": forwarding_fault() if args["ports"] else "",
        "has_mesh": Path("/proc/net/ip_vs").exists(),
        "blocking_rule": next((r for r in rules() if re.fullmatch(dropping, r)), "") if args["data_path_port"] else "",
        "backups": backups,
    }
