"""Runs on a node, as root: marks every volume that has no marker yet, and prints the engine's objects."""

import http.client
import json
import socket
import uuid
from pathlib import Path


def get(path):
    connection = http.client.HTTPConnection("docker")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect("/var/run/docker.sock")
    connection.request("GET", path)
    return json.load(connection.getresponse())


def read(path):
    try:
        return path.read_text()
    except OSError:
        return None


def volume(folder):
    if read(folder / "marker") is None:
        (folder / "marker").write_text(uuid.uuid4().hex)
    return {"marker": read(folder / "marker"), "log": read(folder / "log") or ""}


def container(listed):
    details = get(f"/containers/{listed['Id']}/json")
    root = Path(f"/proc/{details.get('State', {}).get('Pid')}/root")
    return {
        "task": listed["Labels"]["com.docker.swarm.task.id"],
        "service": listed["Labels"]["com.docker.swarm.service.name"],
        "networks": sorted(listed["NetworkSettings"]["Networks"]),
        "env": [entry for entry in details.get("Config", {}).get("Env", []) if not entry.startswith("PATH=")],
        "marker": read(root / "data/marker"),
        "secret": read(root / "run/secrets/token"),
    }


found = {"volumes": {one["Name"]: volume(Path(one["Mountpoint"])) for one in get("/volumes")["Volumes"] or []}}
found["containers"] = [container(listed) for listed in get("/containers/json")]
if get("/info")["Swarm"]["ControlAvailable"]:
    found |= {kind: get(f"/{kind}") for kind in ("services", "tasks", "networks", "secrets")}
print(json.dumps(found))
