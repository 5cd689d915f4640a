"""Runs on a manager: polls the engine's socket, and prints each result as a line of JSON.

Argument: the polling interval in seconds. Exits when its output is closed. Imports only a few standard modules.
"""

import json
import socket
import sys
import time

#: An engine without a leader can delay its response for 20 s.
TIMEOUT = 1.0


def get(path):
    """Return the status, headers and body of a GET request, or None if it fails or times out."""
    try:
        with socket.socket(socket.AF_UNIX) as engine:
            engine.settimeout(TIMEOUT)
            engine.connect("/run/docker.sock")
            engine.sendall(f"GET {path} HTTP/1.0\r\nHost: engine\r\n\r\n".encode())
            head, _, body = b"".join(iter(lambda: engine.recv(65536), b"")).partition(b"\r\n\r\n")
        status, *lines = head.decode().split("\r\n")
        return int(status.split()[1]), dict(line.lower().split(": ", 1) for line in lines), body
    except (OSError, ValueError, IndexError):
        return None


def is_active_manager():
    """Return whether the engine considers itself an active manager. A ping does not involve other engines."""
    response = get("/_ping")
    return response is not None and response[1].get("swarm") == "active/manager"


def raft():
    """Return whether the leader can reach each Raft member, by name, or None if no leader is known."""
    response = get("/nodes")
    if response is None or response[0] != 200:
        return None
    listed = [
        (n["Description"]["Hostname"], n["ManagerStatus"]) for n in json.loads(response[2]) if n.get("ManagerStatus")
    ]
    # During an election, the list can be empty or have no leader. Such a list is not reliable.
    if not any(status.get("Leader") for _, status in listed):
        return None
    return {name: status.get("Reachability") == "reachable" for name, status in listed}


while True:
    start_time = time.monotonic()
    is_manager = is_active_manager()
    print(json.dumps({"at": time.time(), "control": is_manager, "raft": raft() if is_manager else None}), flush=True)
    time.sleep(max(0.0, float(sys.argv[1]) - (time.monotonic() - start_time)))
