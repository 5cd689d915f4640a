"""Fake networks, secrets, configs and volumes. Services are in services.py."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Any

from proxmox_swarm.swarm.engine.object_views import Container, Network, StoredFile, Volume

if TYPE_CHECKING:
    from tests.unit.swarm.fake.world import FakeSwarm

#: How long a manager still lists a network that was removed.
NETWORK_REMOVAL_DELAY = 1.0
VXLAN = "com.docker.network.driver.overlay.vxlanid_list"


class EngineObjects:
    """The API for networks, secrets, configs and volumes, with real error messages (swarmkit manager/controlapi)."""

    def _listing(self: Any, kind: str) -> list[dict[str, Any]]:
        if kind == "volumes":
            machine = self._call("listing", kind)
            return [self._volume(machine, name) for name in machine.volumes]
        _, swarm = self._manage("listing", kind)
        local = [{"Id": "b0", "Name": "bridge", "Scope": "local", "Driver": "bridge", "Ingress": False}]
        return copy.deepcopy([*(local if kind == "networks" else []), *self._store(swarm, kind).values()])

    def _inspect(self: Any, kind: str, name: str) -> dict[str, Any]:
        if kind == "volumes":
            return copy.deepcopy(self._volume(self._call("look", (kind, name)), name))
        _, swarm = self._manage("look", (kind, name))
        return copy.deepcopy(self._find_object(swarm, kind, name))

    def networks(self) -> list[Network]:
        return [Network(one) for one in self._listing("networks")]

    def network(self, name: str) -> Network:
        return Network(self._inspect("networks", name))

    def stored_files(self, kind: str, prefix: str = "") -> list[StoredFile]:
        return [one for one in map(StoredFile, self._listing(kind)) if one.name.startswith(prefix)]

    def stored_file(self, kind: str, name: str) -> StoredFile:
        return StoredFile(self._inspect(kind, name))

    def volumes(self) -> list[Volume]:
        return [Volume(one) for one in self._listing("volumes")]

    def volume(self, name: str) -> Volume:
        return Volume(self._inspect("volumes", name))

    def running_containers(self: Any) -> list[Container]:
        return [Container(one) for one in copy.deepcopy(self._call("running_containers").containers)]

    def volume_sizes(self: Any) -> dict[str, int]:
        return {name: one["size"] for name, one in self._call("volume_sizes").volumes.items() if "size" in one}

    def make(self: Any, kind: str, body: dict[str, Any], *, auth: str = "") -> str:
        _, swarm = self._manage("make", (kind, copy.deepcopy(body)))
        with self.world.lock:
            stored, object_id = self._store(swarm, kind), self.world.new_id(kind)
            if any(one.get("Name") == body["Name"] for one in stored.values()) or any(
                one.get("Spec", {}).get("Name") == body["Name"] for one in stored.values()
            ):
                raise self._error(409, f"rpc error: code = AlreadyExists desc = {body['Name']} already exists")
            if kind == "networks":
                if body["Ingress"] and any(one["Ingress"] for one in stored.values()):
                    raise self._error(409, "rpc error: code = AlreadyExists desc = ingress network is already present")
                stored[object_id] = _network(object_id, body, len(stored))
            else:
                stored[object_id] = {
                    "ID": object_id,
                    "CreatedAt": f"{self.world.now:012.2f}",
                    "Spec": copy.deepcopy(body),
                }
                if kind == "secrets":
                    self.world.secret_data.append(stored[object_id]["Spec"].pop("Data"))  # the API never returns it
            return str(object_id)

    def remove(self: Any, kind: str, name: str) -> None:
        if kind == "volumes":
            machine = self._call("remove", (kind, name))
            if self._volume(machine, name).get("held_until", 0) > self.world.now:
                raise self._error(409, f"remove {name}: volume is in use - [c0ffee]")
            del machine.volumes[name]
            return
        _, swarm = self._manage("remove", (kind, name))
        with self.world.lock:
            found = self._find_object(swarm, kind, name)
            if kind == "networks":
                if found.get("gone"):
                    raise self._error(404, f"network {found['Id']} not found")
                self._require_unused(swarm, found)
                # The manager has a local copy, which is removed later.
                found["gone"] = True
                forget = self._store(swarm, kind).pop
                self.world.events.append((self.world.now + NETWORK_REMOVAL_DELAY, lambda: forget(found["Id"], None)))
                return
            if users := [s["Spec"]["Name"] for s in swarm.services.values() if _uses(s, kind, found["ID"])]:
                word = "service" if len(users) == 1 else "services"
                raise self._error(
                    400,
                    "rpc error: code = InvalidArgument desc = "
                    f"{kind[:-1]} '{found['Spec']['Name']}' is in use by the following {word}: {', '.join(users)}",
                )
            self._store(swarm, kind).pop(found.get("ID") or found["Id"])

    def _require_unused(self: Any, swarm: FakeSwarm, network: dict[str, Any]) -> None:
        """Raise the engine's error if a service or a task uses the network."""
        for service in swarm.services.values():
            joined = service["Spec"]["TaskTemplate"].get("Networks") or []
            if any(one["Target"] == network["Id"] for one in joined):
                text = f"network {network['Id']} is in use by service {service['ID']}"
                raise self._error(400, f"rpc error: code = FailedPrecondition desc = {text}")
        for node in swarm.nodes.values():
            for task in node.tasks:
                on = any(one["Network"]["ID"] == network["Id"] for one in task.get("NetworksAttachments", []))
                if on and task["DesiredState"] == "running" and task["Status"]["State"] == "running":
                    text = f"network {network['Id']} is in use by task {task['ID']}"
                    raise self._error(400, f"rpc error: code = FailedPrecondition desc = {text}")

    def _store(self: Any, swarm: FakeSwarm, kind: str) -> dict[str, dict[str, Any]]:
        if kind not in swarm.objects:
            swarm.objects[kind] = {}
            if kind == "networks":  # every swarm starts with an ingress network
                swarm.objects[kind]["i0"] = _network("i0", {"Name": "ingress", "Driver": "overlay", "Ingress": True}, 0)
        return swarm.objects[kind]

    def _find_object(self: Any, swarm: FakeSwarm, kind: str, name: str) -> dict[str, Any]:
        for object_id, one in self._store(swarm, kind).items():
            if name in (object_id, one.get("Name"), one.get("Spec", {}).get("Name")):
                return one
        raise self._error(404, f"{kind[:-1]} {name} not found")

    def _volume(self: Any, machine: Any, name: str) -> dict[str, Any]:
        if name not in machine.volumes:
            raise self._error(404, f"get {name}: no such volume")
        return {"Name": name, **machine.volumes[name]}


def _network(object_id: str, body: dict[str, Any], number: int) -> dict[str, Any]:
    """Return a network as the engine lists it, with a default subnet from the pool, a gateway and a VXLAN ID."""
    pools = (body.get("IPAM") or {}).get("Config") or [{"Subnet": f"10.0.{number}.0/24"}]
    return {
        "Attachable": False,
        "Internal": False,
        "Ingress": False,
        "Labels": None,
        **body,
        "Id": object_id,
        "Scope": "swarm",
        "Options": {VXLAN: f"{4096 + number}", **(body.get("Options") or {})},
        "IPAM": {
            "Driver": (body.get("IPAM") or {}).get("Driver", "default"),
            "Config": [{"Gateway": f"{p['Subnet'].rpartition('.')[0]}.1", **p} for p in pools],
        },
    }


def _uses(service: dict[str, Any], kind: str, object_id: str) -> bool:
    key = {"secrets": "Secrets", "configs": "Configs"}[kind]
    references = service["Spec"]["TaskTemplate"]["ContainerSpec"].get(key) or []
    return any(reference[f"{key[:-1]}ID"] == object_id for reference in references)
