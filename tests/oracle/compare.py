"""Read a folder as `stacks add` declares it, and compare the result with `docker compose config`."""

from __future__ import annotations

import fcntl
import json
import os
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.compose import capacity, deployed
from proxmox_swarm.compose.compose import Faults, StackSpec, read_declared
from proxmox_swarm.project.catalog import own_folder
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.toolchain import docker_cli, store
from tests.oracle import normalize

VERSION = "5.5.1"
STACK = "shop"


@cache
def docker_compose():
    """Return the command of conda-forge's Docker Compose, or without micromamba that of an installed one."""
    prefix = store.root() / f"docker-compose-{VERSION}"
    program = prefix / "bin/docker-compose"
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{prefix}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists() and shutil.which("micromamba"):
            options = ["--quiet", "--yes", "--prefix", prefix, "--override-channels", "--channel", "conda-forge"]
            subprocess.run(["micromamba", "create", *options, f"docker-compose={VERSION}"], check=True)
    for command in ([program], [shutil.which("docker-compose")], [docker_cli.program(), "compose"]):
        if command[0] and Path(command[0]).exists():
            version = subprocess.run(
                [*command, "version", "--short"], env={}, capture_output=True, text=True, check=False
            )
            if re.match(r"dev|v?[5-9]\.", version.stdout):  # conda-forge's build reports no number
                return command
    raise RuntimeError(f"These tests need Docker Compose {VERSION}. Install it, or micromamba, which gets it for you")


@dataclass
class Result:
    #: "invalid" for Docker Compose too, "refused", "same", "reported" (each difference has a warning) or "misread".
    outcome: str
    details: list[str] = field(default_factory=list)
    stack: StackSpec | None = None


def read(folder, **settings):
    declared = {"readAs": "compose", "files": list(map(str, own_folder.compose_files(folder)))}
    declared |= {"envFile": str(folder / ".env")} if (folder / ".env").is_file() else {}
    declared = {key: value for key, value in (declared | settings).items() if value is not None}
    return read_declared({STACK: Stack.model_validate(declared)}, folder, docker_cli.program())[STACK]


def compare(folder, root, nodes=()):
    """Compare one project, whose files are all below `root`. With `nodes`, also check that it could run on them."""
    command = [*docker_compose(), "--project-name", STACK, "config", "--format", "json"]
    done = subprocess.run(command, cwd=folder, env={}, capture_output=True, text=True, check=False)
    if done.returncode:
        return Result("invalid", done.stderr.splitlines()[-1:])
    project = json.loads(done.stdout.replace("$$", "$"))  # the output is escaped, to be a valid Compose file
    try:
        stack = read(folder)
    except Faults as error:
        faults = str(error).splitlines()
        return Result("refused" if re.search(r": line \d+: ", faults[0]) else "misread", faults)
    objections = capacity.objections(stack.service_specs, nodes) if nodes else []
    if refusals := refusals_in([*deployed.examine(stack, {}), *objections]):
        return Result("refused", refusals)
    if stack.services.keys() != {f"{STACK}_{name}" for name in project["services"]}:
        return Result("misread", [f"services: {list(stack.services)}, not {list(project['services'])}"], stack)
    found = list(differences(project, stack, folder, root))
    if unreported := [text for key, entry, text in found if not is_reported(stack.warnings, key, entry)]:
        return Result("misread", unreported, stack)
    return Result("reported" if found else "same", [text for _, _, text in found], stack)


def differences(project, stack, folder, root):
    folders = {f"{STACK}_{one.volume}": os.path.normpath(folder / one.path) for one in stack.folders}
    for name in project["services"]:
        from_spec = normalize.of_spec(stack, stack.services[f"{STACK}_{name}"], folders)
        for key, expected in normalize.of_compose(project, name, root).items():
            sides = [side or {} for side in (from_spec.get(key), expected)]
            if key not in from_spec or not all(isinstance(side, dict) for side in sides):
                sides = [{"": side} for side in sides]
            for entry in sides[0] | sides[1]:
                actual, wanted = (side.get(entry, "<absent>") for side in sides)
                if actual != wanted:
                    yield key, entry, f"{name}.{key} {entry}: {actual!r}, but Compose has {wanted!r}"


def is_reported(warnings, key, entry):
    """Whether a warning with a file and a line names the key, and the entry if the key is a mapping."""
    words = {"volumes": [entry], "networks": ["ipv4_address"]}.get(key, [key.rpartition(".")[2], entry])
    texts = [found[1] for warning in warnings if (found := re.match(r".+?, line \d+: (.*)", warning))]
    return any(all(re.search(rf"(?<!\w){re.escape(word)}(?!\w)", text) for word in words if word) for text in texts)
