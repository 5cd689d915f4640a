"""A model of small stacks and their documented behaviour. Nothing here imports the product."""

from __future__ import annotations

import json
from dataclasses import dataclass, field

NODES = ["docker-app-1", "swarmpit-mgmt"]
IMAGE = "busybox:1.37.0"
#: The overlay and the generated secret that the settings declare for all stacks.
SHARED = "shared"
#: Logs its start and its end to the volume, if it has one. It stops slowly, so that a second writer shows in the log.
#: It listens on port 80, because `status` reports a published port without a listener.
SCRIPT = (
    "log() { if [ -d /data ]; then echo $$1 $$(hostname) >>/data/log; fi; }; "
    "trap 'sleep 1; log stop; exit 0' TERM; log start; httpd -f -p 80 -h /tmp & wait"
)


@dataclass
class Service:
    networks: list[str]
    #: None: any node
    node: str | None
    mode: str = "replicated"
    replicas: int = 1
    #: "host" or "ingress", by published port
    ports: dict[int, str] = field(default_factory=dict)
    volume: str | None = None
    secret: str | None = None
    restart: str = "any"
    release: int = 1

    @property
    def tasks(self):
        return self.replicas if self.mode == "replicated" else 1 if self.node else len(NODES)

    @property
    def nodes(self):
        return [self.node] if self.node else NODES

    def is_valid(self):
        if "ingress" in self.ports.values() and self.tasks:
            return False  # the lab's kernel may lack IPVS; the engine reserves the port without tasks too
        one_per_node = self.mode == "global" or self.replicas <= 1
        pinned = self.mode == "global" or self.node
        return (
            bool(self.networks) and (one_per_node or not self.ports) and (not self.volume or (one_per_node and pinned))
        )


@dataclass
class Network:
    subnet: str | None = None
    internal: bool = False
    attachable: bool = False


@dataclass
class Stack:
    name: str
    #: the prefix of its volume names: its original name, if it was renamed with `renamedFrom`
    prefix: str
    remove_volumes: bool
    services: dict[str, Service] = field(default_factory=dict)
    networks: dict[str, Network] = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    #: the volumes that it declared in earlier steps
    earlier: set[str] = field(default_factory=set)

    def volume(self, key):
        """The engine's name of a volume. Those called `fixed…` have a `name:` in the file."""
        return key if key.startswith("fixed") else f"{self.prefix}_{key}"

    def named(self, key):
        """The engine's name of a network or secret."""
        return key if key == SHARED else f"{self.name}_{key}"

    @property
    def owned(self):
        return self.earlier | {self.volume(s.volume) for s in self.services.values() if s.volume}

    def used_networks(self):
        return sorted({key for service in self.services.values() for key in service.networks})

    def used_secrets(self):
        return sorted({service.secret for service in self.services.values() if service.secret})


@dataclass
class Model:
    #: keyed by a number that is stable across renames
    stacks: dict[int, Stack] = field(default_factory=dict)
    overlay_attachable: bool = False
    generation: int = 1
    counter: int = 0

    def fresh(self):
        """Return a number that no name, port or value has used yet."""
        self.counter += 1
        return self.counter

    def services(self):
        """Each service with its stack, by the engine's name."""
        return {f"{s.name}_{key}": (s, service) for s in self.stacks.values() for key, service in s.services.items()}

    def networks(self):
        own = {s.named(k): s.networks[k] for s in self.stacks.values() for k in s.used_networks() if k != SHARED}
        return {**own, SHARED: Network(attachable=self.overlay_attachable)}

    def mounted(self):
        """The volumes that services mount, or would if they had replicas, as (node, name)."""
        return {(n, stack.volume(s.volume)) for stack, s in self.services().values() if s.volume for n in s.nodes}

    def deleted_since(self, before):
        """Return the volumes that `up` must delete when changing from `before`. See docs/volumes.md."""
        prefixes = {stack.prefix for stack in self.stacks.values()}
        removed = [stack for stack in before.stacks.values() if stack.prefix not in prefixes and stack.remove_volumes]
        kept = {volume for stack in self.stacks.values() for volume in stack.owned}
        return {volume for stack in removed for volume in stack.owned} - kept

    def is_valid(self):
        stacks = self.stacks.values()
        return all(stack.services and all(s.is_valid() for s in stack.services.values()) for stack in stacks)

    def settings(self):
        stacks = {}
        for stack in self.stacks.values():
            keys = {"file": f"apps/{stack.name}.json", "removeVolumes": stack.remove_volumes}
            stacks[stack.name] = keys | ({"renamedFrom": stack.prefix} if stack.prefix != stack.name else {})
        overlays, secrets = {SHARED: {"attachable": self.overlay_attachable}}, {SHARED: {"generate": self.generation}}
        return {"stacks": stacks, "overlays": overlays, "secrets": secrets}

    def files(self):
        """The text of each Compose file and secret, by its name in `apps/`."""
        found = {}
        for stack in self.stacks.values():
            found[f"{stack.name}.json"] = json.dumps(_compose(stack))
            found |= {f"{stack.name}.{key}": stack.secrets[key] for key in stack.used_secrets() if key != SHARED}
        return found


def _compose(stack):
    external = {"external": True}
    volumes = [service.volume for service in stack.services.values() if service.volume]
    return {
        "services": {key: _service(service) for key, service in stack.services.items()},
        "networks": {
            key: external if key == SHARED else _network(stack.networks[key]) for key in stack.used_networks()
        },
        "secrets": {
            key: external if key == SHARED else {"file": f"{stack.name}.{key}"} for key in stack.used_secrets()
        },
        "volumes": {key: {"name": key} if stack.volume(key) == key else {} for key in volumes},
    }


def _network(network):
    ipam = {"ipam": {"config": [{"subnet": network.subnet}]}} if network.subnet else {}
    return {"internal": network.internal, "attachable": network.attachable, **ipam}


def _service(service):
    deploy = {
        "mode": service.mode,
        **({"replicas": service.replicas} if service.mode == "replicated" else {}),
        "endpoint_mode": "vip" if "ingress" in service.ports.values() else "dnsrr",
        "placement": {"constraints": [f"node.hostname == {service.node}"] if service.node else []},
        "restart_policy": {"condition": service.restart, "delay": "1s"},
        "update_config": {"monitor": "1s"},
    }
    return {
        "image": IMAGE,
        "command": ["sh", "-c", SCRIPT],
        "environment": {"RELEASE": str(service.release)},
        "stop_grace_period": "5s",
        "networks": service.networks,
        "ports": [{"target": 80, "published": port, "mode": mode} for port, mode in sorted(service.ports.items())],
        "volumes": [f"{service.volume}:/data"] if service.volume else [],
        "secrets": [{"source": service.secret, "target": "token"}] if service.secret else [],
        "deploy": deploy,
    }
