"""The same files by `docker stack deploy` and by us: what the engine has afterwards, field by field.

We take over what Docker has deployed. So this is also what somebody sees who gives us stacks that run already.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path, PurePath
from typing import Any

import pytest
import yaml

from tests.lab.project import ADDRESS, Project
from tests.lab.support import ROOT, Site, until

NODE = "docker-app-1"
NODES = [NODE, "docker-infra-1"]
MACHINE = {NODE: {"labels": {"storage": "ssd", "portainer.data": "true", "mirror.data": "true"}, "memory": 16}}
FILES = {
    path.parent.name if path.name == "compose.yaml" else path.stem: path
    for path in [*ROOT.glob("stacks/*/compose.yaml"), *(ROOT / "tests/lab/stacks/samples").glob("*.yaml")]
}
#: Values for variables that have no default, and where the default would not do here.
VALUES = {"HTTP_PORT": "8081", "NODE_1": NODE, "NODE_2": NODE, "NODE_3": NODE, "DB_NODE": NODE, "MONITORING_NODE": NODE}
VALUES["API_TOKEN"] = "from whoever deploys"
OF_A_NETWORK = ("Driver", "Internal", "Attachable", "Ingress", "Labels", "Options", "EnableIPv6")

#: Where our result differs, and why. All else has to be the same.
DIFFERENCES = {
    "service Labels.com.docker.stack.image": "the CLI's note of the image's name: a new image would be two fields of a diff",
    "ConfigName": "its content's version is in the name, so that a changed one rolls the services that use it",
    "SecretName": "likewise",
    "Constraints of homes": "they keep a service with its node-local data",
    "Mounts of the project's files": "they are on one machine only: each becomes a config, which reaches every node",
}
VERSION = re.compile(r"-[0-9a-f]{12}$")


class Both:
    """A swarm in which Docker has deployed every file, and then we have."""

    def __init__(self, swarm: Project) -> None:
        self.swarm = swarm
        self.names = sorted(FILES)
        #: the project's files in containers by service, and the configs that they are with us
        self.files: dict[str, set[str]] = {}
        self.copies: set[str] = set()
        files = {name: yaml.safe_load(_plain(path)) for name, path in FILES.items()}
        self.external = {
            kind: {
                n for file in files.values() for n, one in (file.get(kind) or {}).items() if (one or {}).get("external")
            }
            for kind in ("networks", "secrets", "configs")
        }

    def variables(self, name: str) -> dict[str, str]:
        text = FILES[name].read_text()
        required = dict.fromkeys(re.findall(r"(?<!\$)\$\{(\w+):\?", text), "given")
        return {
            **required,
            **{key: value for key, value in VALUES.items() if re.search(rf"\$\{{{key}|- {key}\n", text)},
        }

    def by_docker(self) -> None:
        for network in self.external["networks"] - {"host"}:
            self.swarm.exec("docker", "network", "create", "--driver", "overlay", network)
        for kind in ("secret", "config"):
            for name in self.external[f"{kind}s"]:
                self.swarm.exec("sh", "-c", f"echo given-by-hand | docker {kind} create {name} -")
        # The CLI asks the engine for its version first, and takes its own where many ask at once.
        version = self.swarm.exec("docker", "version", "--format", "{{.Server.APIVersion}}").stdout.strip()
        self._deploy("plain", version)
        until(self.running, 60, "what has an image here")
        # Specs are compared. Dozens of tasks without an image would be tried again and again, with both processors.
        for name in NODES:
            self.swarm.ssh(ADDRESS[NODE], f"docker node update --availability pause {name}")
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda name: self._deploy(name, version), set(self.names) - {"plain"}))

    def _deploy(self, name: str, version: str) -> None:
        said = [f"{key}={value}" for key, value in self.variables(name).items()]
        said.append(f"DOCKER_API_VERSION={version}")
        self.swarm.exec("env", *said, "docker", "stack", "deploy", "--detach=true", "-c", str(FILES[name]), name)

    def by_us(self) -> str:
        stacks = {name: {"file": str(FILES[name]), "env": self.variables(name), "timeout": "1s"} for name in self.names}
        self.swarm.declare(nodes=MACHINE, stacks=stacks)
        # No task starts, which is an error of each service: it is written all the same.
        return self.swarm.up("--continue-on-error", check=False).stdout

    def found(self) -> dict[str, dict[str, Any]]:
        """Everything in the swarm by kind and name, as flat fields, but for what `DIFFERENCES` lists."""
        names = {one["Id"]: one["Name"] for one in self._inspect("network")}
        found = {
            f"service {one['Spec']['Name']}": dict(_flat(self._without_differences(one["Spec"]), names))
            for one in self._inspect("service")
        }
        for network in self._inspect("network"):
            if network["Scope"] == "swarm":
                told = {key: network[key] for key in OF_A_NETWORK} | {"Driver of IPAM": network["IPAM"]["Driver"]}
                found[f"network {network['Name']}"] = dict(_flat(told, {}))
        for kind in ("secret", "config"):
            listed = {VERSION.sub("", one["Spec"]["Name"]) for one in self._inspect(kind)}
            found |= {f"{kind} {name}": {} for name in listed - self.copies}
        return found

    def _without_differences(self, spec: dict[str, Any]) -> dict[str, Any]:
        container = spec["TaskTemplate"]["ContainerSpec"]
        spec["Labels"].pop("com.docker.stack.image", None)
        placement, of_job = (
            spec["TaskTemplate"].get("Placement", {}),
            spec["Labels"].pop("proxmox-swarm.follows-data", ""),
        )
        own = [one for one in placement.pop("Constraints", []) if "proxmox-swarm.data." not in one and one != of_job]
        placement |= {"Constraints": own} if own else {}
        for kind in ("Secret", "Config"):
            for used in container.get(f"{kind}s", []):
                used[f"{kind}Name"] = VERSION.sub("", used[f"{kind}Name"])
                del used[f"{kind}ID"]  # they go by their names
        mounts = container.pop("Mounts", [])
        files = self.files.setdefault(
            spec["Name"], {m["Target"] for m in mounts if m.get("Source", "").startswith(str(ROOT))}
        )
        container["Mounts"] = [mount for mount in mounts if mount["Target"] not in files]
        configs = container.pop("Configs", [])
        copied = [one for one in configs if any(PurePath(one["File"]["Name"]).is_relative_to(file) for file in files)]
        self.copies |= {one["ConfigName"] for one in copied}
        container["Configs"] = [one for one in configs if one not in copied]
        return spec

    def running(self) -> str:
        """The container of the least that runs."""
        return self.swarm.ssh(ADDRESS[NODE], "docker ps -q --no-trunc -f name=plain_plain")

    def _inspect(self, kind: str) -> list[dict[str, Any]]:
        script = f'listed=$(docker {kind} ls -q); [ -z "$listed" ] || docker {kind} inspect $listed'
        found: list[dict[str, Any]] = json.loads(self.swarm.exec("sh", "-c", script).stdout or "[]")
        return found


def _plain(path: Path) -> str:
    """The file, its variables at their defaults."""
    return re.sub(r"(?<!\$)\$\{\w+(?::[-?]([^}]*))?\}", r"\1", path.read_text())


def _flat(value: Any, names: Mapping[str, str], path: str = "") -> Iterator[tuple[str, Any]]:
    """Each value by its path; the entries of a list by where they are in the container, or by themselves."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _flat(inner, names, f"{path}.{key}".lstrip("."))
    elif isinstance(value, list):
        for inner in value:
            place = inner if isinstance(inner, str) else inner.get("Target") or inner.get("File") or inner
            place = place["Name"] if isinstance(place, dict) and "Name" in place else place
            yield from _flat(inner, names, f"{path}[{names.get(str(place), place)}]")
    elif value is not None:
        yield path, names.get(value, value) if isinstance(value, str) else value


@pytest.fixture(scope="module")
def both(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Both:
    project = Project(site.folder, tmp_path_factory.mktemp("declared") / "project", NODES)
    project.declare(nodes=MACHINE)
    project.make("up")
    project.run("lab", "images", "busybox:1.37.0")
    return Both(project)


def test_the_engine_has_the_same_of_every_file(both: Both) -> None:
    both.by_docker()
    by_docker = both.found()
    running = both.running()
    said = both.by_us()
    by_us = both.found()
    assert "Exception calling application" not in said and "unhandled exception" not in said, said
    ours = {r["urn"].rpartition("::")[2] for r in both.swarm.state()["resources"] if r["type"].endswith(":Service")}
    assert {f"service {name}" for name in ours} == {name for name in by_docker if name.startswith("service ")}, said
    assert both.copies, "we have written services"
    differences = {
        f"{name}: {field}": [by_docker.get(name, {}).get(field), by_us.get(name, {}).get(field)]
        for name in sorted({*by_docker, *by_us})
        for field in sorted({*by_docker.get(name, {"it": 1}), *by_us.get(name, {"it": 1})})
        if by_docker.get(name, {}).get(field) != by_us.get(name, {}).get(field)
    }
    assert differences == {}
    assert both.running() == running, "what Docker has deployed was taken over, not restarted"
