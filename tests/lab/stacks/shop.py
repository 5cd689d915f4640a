"""A small stack with a secret, a config and a network, for tests that change it."""

from __future__ import annotations

import json
import re
from typing import Any

import yaml

from tests.lab.project import ADDRESS, STACK_FILE, Project

MANAGER = "docker-app-1"
TOKEN = "a-token-that-a-person-was-given"
SHOP = {
    "services": {
        "web": {
            "image": "busybox:1.37.0",
            "command": "httpd -f -p 80 -h /www",
            "stop_grace_period": "1s",
            "environment": {"COLOUR": "blue"},
            "volumes": ["./www:/www"],
            "secrets": ["shop_token"],
            "networks": ["shop"],
            "deploy": {
                "replicas": 3,
                "endpoint_mode": "dnsrr",
                "update_config": {"parallelism": 1, "delay": "0s", "monitor": "1s", "order": "stop-first"},
            },
        },
        "helper": {
            "image": "busybox:1.37.0",
            "command": "sleep 100000",
            "stop_grace_period": "1s",
            "networks": ["shop"],
            "deploy": {"endpoint_mode": "dnsrr", "update_config": {"monitor": "1s"}},
        },
    },
    "networks": {"shop": {"external": True}},
    "secrets": {"shop_token": {"external": True}},
}


#: A second registry in the lab, with the same images, that requires a login.
PRIVATE = "192.168.2.20:5001"


class Shop:
    """A stack of two services, with helpers to inspect it in the engine."""

    def __init__(self, swarm: Project, **settings: Any) -> None:
        self.swarm = swarm
        self.settings = settings
        self.folder = swarm.project / "shop"
        (self.folder / "www").mkdir(parents=True)
        (self.folder / "www" / "index.html").write_text("open\n")
        self.secret: Any = {"generate": 1}
        self.compose: dict[str, Any] = json.loads(json.dumps(SHOP))
        self.declare()

    @property
    def web(self) -> dict[str, Any]:
        found: dict[str, Any] = self.compose["services"]["web"]
        return found

    def declare(self, timeout: str = "90s", secrets: dict[str, Any] | None = None, **more: Any) -> None:
        (self.folder / "compose.yaml").write_text(json.dumps(self.compose))
        self.swarm.declare(
            overlays={"shop": {}},
            secrets={"shop_token": self.secret, **(secrets or {})},
            stacks={"shop": {"file": "shop/compose.yaml", "timeout": timeout}},
            docker={"daemon": {"insecure-registries": [PRIVATE]}},
            **{**self.settings, **more},
        )

    def set_secret(self, value: str) -> None:
        """Set the secret as a user would: encrypted with the Pulumi CLI."""
        words = ("pulumi", "config", "set", "--secret", "--path", "swarm:secrets.shop_token", value, "--stack", "lab")
        self.swarm.exec(*words)
        written = yaml.safe_load((self.swarm.project / STACK_FILE).read_text())
        self.secret = written["config"]["swarm:secrets"]["shop_token"]
        assert list(self.secret) == ["secure"]
        self.declare()

    def on_manager(self, command: str) -> str:
        return self.swarm.ssh(ADDRESS[MANAGER], command)

    def container(self, key: str = "Spec") -> dict[str, Any]:
        """Return the container spec of the web service. ``PreviousSpec`` selects the spec for a rollback."""
        found: dict[str, Any] = json.loads(self.on_manager("docker service inspect shop_web"))[0][key]["TaskTemplate"][
            "ContainerSpec"
        ]
        return found

    def replicas(self) -> str:
        return self.on_manager("docker service ls --filter name=shop_web --format '{{.Replicas}}'").strip()

    def page(self, path: str = "") -> str:
        script = f"docker exec $(docker ps -qf name=shop_helper) wget -qO- -T 3 http://web/{path}"
        node = next(iter(self.swarm.tasks("shop_helper", ADDRESS[MANAGER]).values()))
        return self.swarm.ssh(ADDRESS[node], script, check=False)


def fields_in(shown: str) -> dict[str, str]:
    """Parse the output of a preview or `up`: for each changed resource, the updated fields or else the operation."""
    pattern = r"^ +[~+-]+ .*swarm:\w+ (\S+) (\w+)(?: \([\d.a-z]+\))?(?: \[diff: (.*?)\])?"
    return {name: fields or operation for name, operation, fields in re.findall(pattern, shown, re.MULTILINE)}
