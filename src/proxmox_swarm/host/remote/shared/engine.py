"""Find dockerd on a node, wait for it to respond, and send it API requests."""

from __future__ import annotations

import json
import shutil
import socket
import time
from typing import Any

from proxmox_swarm.host.remote.shared.polling import attempts

SOCKET = "/var/run/docker.sock"
#: Without these keys of daemon.json, an engine no longer finds the data that it stored with them.
STORAGE_KEYS = ("storage-driver", "userns-remap")


def dockerd() -> str | None:
    """Return the path of dockerd, or None. Docker's packages install it in /usr/bin, and Debian's in /usr/sbin."""
    return shutil.which("dockerd", path="/usr/bin:/usr/sbin:/usr/local/bin:/usr/local/sbin")


def is_responding(deadline: float = 0) -> bool:
    """Return whether dockerd responds to a ping before ``deadline`` (monotonic seconds). By default, tries once."""
    for _ in attempts(deadline - time.monotonic(), 0.1):
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(5)
                connection.connect(SOCKET)
                connection.sendall(b"GET /_ping HTTP/1.0\r\n\r\n")
                if b" 200 " in connection.recv(100):
                    return True
        except OSError:
            pass
    return False


def request(path: str, method: str = "GET") -> Any:
    """Send a request to the engine's socket. Return the parsed response, or None if the request fails.

    The Docker CLI is not used, because it may be configured for another context.
    """
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(30)
            connection.connect(SOCKET)
            connection.sendall(f"{method} {path} HTTP/1.0\r\n\r\n".encode())
            with connection.makefile("rb") as response:
                head, _, body = response.read().partition(b"\r\n\r\n")
    except OSError:
        return None
    return json.loads(body or "{}") if head[9:10] == b"2" else None


def own_containers() -> list[str]:
    """Return the names of the standalone containers (not swarm tasks) that a restart of dockerd would stop or start."""
    listed = request("/containers/json?all=1")
    if listed is None and is_responding():
        raise SystemExit("dockerd does not list its containers: check `docker ps` on the host")
    names = []
    for container in listed or ():
        if "com.docker.swarm.task.id" in (container.get("Labels") or {}):
            continue
        if container["State"] in ("exited", "created", "dead"):
            details = request(f"/containers/{container['Id']}/json")
            if details is None or details["HostConfig"]["RestartPolicy"]["Name"] != "always":
                continue
        names.append((container["Names"] or [container["Id"][:12]])[0].lstrip("/"))
    return sorted(names)
