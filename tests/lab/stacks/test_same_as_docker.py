"""Deploy the same files with `docker stack deploy` and with proxmox-swarm, and compare the results field by field.

proxmox-swarm takes over the stacks that Docker deployed, so this also covers adopting running stacks.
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

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ROOT, until

NODE = "docker-app-1"
NODES = [NODE, "docker-infra-1"]
MACHINE = {NODE: {"labels": {"storage": "ssd", "portainer.data": "true", "mirror.data": "true"}, "memory": 16}}
FILES = {
    path.parent.name if path.name == "compose.yaml" else path.stem: path
    for path in [*ROOT.glob("stacks/*/compose.yaml"), *(ROOT / "tests/lab/stacks/samples").glob("*.yaml")]
}
#: Values for variables that have no default, or whose default does not work in the lab.
VALUES = {"HTTP_PORT": "8081", "NODE_1": NODE, "NODE_2": NODE, "NODE_3": NODE, "DB_NODE": NODE, "MONITORING_NODE": NODE}
VALUES["API_TOKEN"] = "from whoever deploys"
NETWORK_FIELDS = ("Driver", "Internal", "Attachable", "Ingress", "Labels", "Options", "EnableIPv6")

#: The intended differences from Docker, with reasons. Everything else must be equal.
DIFFERENCES = {
    "service Labels.com.docker.stack.image": "the CLI's note of the image's name: a new image would be two fields of a diff",
    "ConfigName": "its content's version is in the name, so that a changed one rolls the services that use it",
    "SecretName": "likewise",
    "Constraints of homes": "they keep a service with its node-local data",
    "Mounts of the project's files": "they are on one machine only: each becomes a config, which reaches every node",
}
VERSION = re.compile(r"-[0-9a-f]{12}$")
#: `docker stack deploy` refuses the conditions of `depends_on`. They set the order of a deployment, and no spec has them.
CONDITIONS = re.compile(r"^ +depends_on: \{.*\n", re.MULTILINE)


class Comparison:
    """A swarm in which every file is deployed first by Docker and then by proxmox-swarm."""

    def __init__(self, swarm: Project) -> None:
        self.swarm = swarm
        self.names = sorted(FILES)
        self.paths = dict(FILES)
        for name, path in FILES.items():
            if CONDITIONS.search(text := path.read_text()):
                self.paths[name] = swarm.project / "stacks" / name / path.name  # the project has a copy of this folder
                self.paths[name].write_text(CONDITIONS.sub("", text))
        #: the mount targets of project files by service, and the configs that proxmox-swarm creates for them
        self.files: dict[str, set[str]] = {}
        self.copies: set[str] = set()
        files = {name: yaml.safe_load(_with_defaults(path)) for name, path in FILES.items()}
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

    def deploy_with_docker(self) -> None:
        for network in self.external["networks"] - {"host"}:
            self.swarm.exec("docker", "network", "create", "--driver", "overlay", network)
        for kind in ("secret", "config"):
            for name in self.external[f"{kind}s"]:
                self.swarm.exec("sh", "-c", f"echo given-by-hand | docker {kind} create {name} -")
        # The CLI negotiates the API version, and falls back to its own under many concurrent requests.
        version = self.swarm.exec("docker", "version", "--format", "{{.Server.APIVersion}}").stdout.strip()
        self._deploy("plain", version)
        until(self.running, 60, "a container of plain_plain")
        # Only specs are compared. Without a pause, retrying dozens of tasks that have no image would use both CPUs.
        for name in NODES:
            self.swarm.ssh(ADDRESS[NODE], f"docker node update --availability pause {name}")
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda name: self._deploy(name, version), set(self.names) - {"plain"}))

    def _deploy(self, name: str, version: str) -> None:
        assignments = [f"{key}={value}" for key, value in self.variables(name).items()]
        assignments.append(f"DOCKER_API_VERSION={version}")
        file = str(self.paths[name])
        self.swarm.exec("env", *assignments, "docker", "stack", "deploy", "--detach=true", "-c", file, name)

    def deploy_with_pulumi(self) -> str:
        stacks = {
            name: {"file": str(self.paths[name]), "env": self.variables(name), "timeout": "1s"} for name in self.names
        }
        self.swarm.declare(nodes=MACHINE, stacks=stacks)
        # Every service fails because no task starts, but its spec is still written.
        return self.swarm.up("--continue-on-error", check=False).stdout

    def snapshot(self) -> dict[str, dict[str, Any]]:
        """Return the flattened fields of every swarm object by kind and name, except those in `DIFFERENCES`."""
        names = {one["Id"]: one["Name"] for one in self._inspect("network")}
        found = {
            f"service {one['Spec']['Name']}": dict(_flatten(self._without_differences(one["Spec"]), names))
            for one in self._inspect("service")
        }
        for network in self._inspect("network"):
            if network["Scope"] == "swarm":
                fields = {key: network[key] for key in NETWORK_FIELDS} | {"Driver of IPAM": network["IPAM"]["Driver"]}
                found[f"network {network['Name']}"] = dict(_flatten(fields, {}))
        for kind in ("secret", "config"):
            listed = {VERSION.sub("", one["Spec"]["Name"]) for one in self._inspect(kind)}
            found |= {f"{kind} {name}": {"exists": True} for name in listed - self.copies}
        return found

    def _without_differences(self, spec: dict[str, Any]) -> dict[str, Any]:
        container = spec["TaskTemplate"]["ContainerSpec"]
        spec["Labels"].pop("com.docker.stack.image", None)
        placement, job_constraint = (
            spec["TaskTemplate"].get("Placement", {}),
            spec["Labels"].pop("proxmox-swarm.follows-data", ""),
        )
        user_constraints = [
            one
            for one in placement.pop("Constraints", [])
            if "proxmox-swarm.data." not in one and one != job_constraint
        ]
        placement |= {"Constraints": user_constraints} if user_constraints else {}
        for kind in ("Secret", "Config"):
            for used in container.get(f"{kind}s", []):
                used[f"{kind}Name"] = VERSION.sub("", used[f"{kind}Name"])
                del used[f"{kind}ID"]  # compared by name instead
        mounts = container.pop("Mounts", [])
        folders = str(ROOT), str(self.swarm.project)
        files = self.files.setdefault(
            spec["Name"], {m["Target"] for m in mounts if m.get("Source", "").startswith(folders)}
        )
        container["Mounts"] = [mount for mount in mounts if mount["Target"] not in files]
        configs = container.pop("Configs", [])
        copied = [one for one in configs if any(PurePath(one["File"]["Name"]).is_relative_to(file) for file in files)]
        self.copies |= {one["ConfigName"] for one in copied}
        container["Configs"] = [one for one in configs if one not in copied]
        return spec

    def running(self) -> str:
        """Return the container id of the minimal service, plain_plain."""
        return self.swarm.ssh(ADDRESS[NODE], "docker ps -q --no-trunc -f name=plain_plain")

    def _inspect(self, kind: str) -> list[dict[str, Any]]:
        script = f'listed=$(docker {kind} ls -q); [ -z "$listed" ] || docker {kind} inspect $listed'
        found: list[dict[str, Any]] = json.loads(self.swarm.exec("sh", "-c", script).stdout or "[]")
        return found


def _with_defaults(path: Path) -> str:
    """Return the file's text with each variable replaced by its default."""
    return re.sub(r"(?<!\$)\$\{\w+(?::[-?]([^}]*))?\}", r"\1", path.read_text())


def _flatten(value: Any, names: Mapping[str, str], path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield each value with its path. List entries are keyed by their target in the container, or by their value."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _flatten(inner, names, f"{path}.{key}".lstrip("."))
    elif isinstance(value, list):
        for inner in value:
            entry_key = inner if isinstance(inner, str) else inner.get("Target") or inner.get("File") or inner
            entry_key = entry_key["Name"] if isinstance(entry_key, dict) and "Name" in entry_key else entry_key
            yield from _flatten(inner, names, f"{path}[{names.get(str(entry_key), entry_key)}]")
    elif value is not None:
        yield path, names.get(value, value) if isinstance(value, str) else value


@pytest.fixture(scope="module")
def comparison(clusters: ClusterFactory) -> Comparison:
    project = clusters.up(NODES, nodes=MACHINE)
    project.run("lab", "images", "busybox:1.37.0")
    return Comparison(project)


def test_every_compose_file_gives_the_same_specs_as_docker_stack_deploy(comparison: Comparison) -> None:
    comparison.deploy_with_docker()
    by_docker = comparison.snapshot()
    running = comparison.running()
    output = comparison.deploy_with_pulumi()
    by_pulumi = comparison.snapshot()
    assert "Exception calling application" not in output and "unhandled exception" not in output, output
    managed = {
        r["urn"].rpartition("::")[2] for r in comparison.swarm.state()["resources"] if r["type"].endswith(":Service")
    }
    assert {f"service {name}" for name in managed} == {name for name in by_docker if name.startswith("service ")}, (
        output
    )
    assert comparison.copies, "proxmox-swarm has updated the services"
    differences = {
        f"{name}: {field}": [by_docker.get(name, {}).get(field), by_pulumi.get(name, {}).get(field)]
        for name in sorted({*by_docker, *by_pulumi})
        for field in sorted({*by_docker.get(name, {}), *by_pulumi.get(name, {})})
        if by_docker.get(name, {}).get(field) != by_pulumi.get(name, {}).get(field)
    }
    assert differences == {}
    assert comparison.running() == running, "the service was adopted without a restart"
