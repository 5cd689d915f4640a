"""Everyday commands, each compared with its usual alternative. See docs/contributing/benchmarks.md."""

from __future__ import annotations

import argparse
import resource
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import yaml

from proxmox_swarm.lab import Lab
from proxmox_swarm.lab.network import REGISTRY
from proxmox_swarm.lab.services import REGISTRY_PORT
from proxmox_swarm.settings import load, read_stack_file
from tests.bench import bare, outcome, peer, times
from tests.lab.project import ADDRESS, MANAGERS, STACK_FILE, Project
from tests.lab.support import ALL_NODES, IMAGE_BUILD_TIMEOUT

#: Each row's task, its baseline and the target ratio.
ROWS = {
    "first": ("nothing to a labelled swarm", "Ansible, on machines that are simply started", 1.0),
    "unchanged": ("`up` without changes", "Ansible's run without changes", 1.0),
    "preview": ("`pulumi preview` without changes", "an empty Pulumi program", 2.0),
    "deploy": ("a one-line change, with `deploy NAME`", "`docker stack deploy --detach=false`", 1.35),
    "help": ("`--help`, in CPU time", "`--version`", 1.5),
}
#: Short commands vary most, so each round repeats them.
PREVIEWS, HELPS = 3, 5
MANAGER = MANAGERS[0]
NGINX = "nginx:1.30.7-alpine"
#: By its name on Docker Hub, each lookup would wait for the unreachable Hub: seconds on both sides that hide the difference.
IMAGE = f"{REGISTRY}:{REGISTRY_PORT}/library/{NGINX}"
UP = ("proxmox-swarm", "up", "--yes", "--stack", "lab")
#: Seconds of each run, by row.
Times = dict[str, list[float]]


def main(args: argparse.Namespace) -> None:
    """Everyday commands against Ansible, an empty Pulumi program and the Docker CLI."""
    peer.install()
    product_times: Times = defaultdict(list)
    peer_times: Times = defaultdict(list)
    for number in range(1, args.rounds + 1):
        with times.project(_names(args.nodes)) as project:
            hosts = _start_lab(project)
            _up(project, hosts, product_times)
            _previews(project, product_times, peer_times)
            _deploy(project, product_times, peer_times)
            Lab(project.folder).down()
            _help(project, product_times, peer_times)
            work = project.folder.with_name("peer")
            work.mkdir()
            for row, seconds in peer.measure(work, hosts).items():
                peer_times[row].append(seconds)
        last = ", ".join(f"{row} {product_times[row][-1]:.2f}/{peer_times[row][-1]:.2f} s" for row in ROWS)
        print(f"   round {number} of {args.rounds}: {last}", flush=True)
    print(
        f"\n{table(product_times, peer_times)}\n\nnodes: {args.nodes}, rounds: {args.rounds}; median (lowest to highest)"
    )


def table(product_times: Times, peer_times: Times, rows: Mapping[str, tuple[str, str, float]] = ROWS) -> str:
    """Format the result as the Markdown table in the docs."""
    lines = ["| work | against | proxmox-swarm | the other | ratio | target |", "|---|---|---|---|---|---|"]
    for row, (work, against, target) in rows.items():
        ratio = statistics.median(product_times[row]) / statistics.median(peer_times[row])
        goal = f"at most {target}" + (": missed" if ratio > target else "")
        lines.append(
            f"| {work} | {against} | {_spread(product_times[row])} | {_spread(peer_times[row])} | {ratio:.2f} | {goal} |"
        )
    return "\n".join(lines)


def _spread(values: Sequence[float]) -> str:
    digits = 2 if max(values) < 1 else 1
    return f"{statistics.median(values):.{digits}f} s ({min(values):.{digits}f} to {max(values):.{digits}f})"


def _names(count: int) -> list[str]:
    """Nodes of the lab's stack: one manager for up to three nodes, else three."""
    managers = MANAGERS if count > len(MANAGERS) else [MANAGER]
    return [*managers, *ALL_NODES[len(MANAGERS) :]][:count]


def _start_lab(project: Project) -> list[bare.Host]:
    """Start the emulated Proxmox VE, which runs before a user's first `up`, and return the declared nodes."""
    del project.environment["PULUMI_PYTHON_CMD"]  # the tests' shortcut, which users do not have
    project.run("proxmox-swarm", "prepare", timeout=IMAGE_BUILD_TIMEOUT)
    project.run("lab", "up")
    project.environment_inside()
    config = read_stack_file(project.project / STACK_FILE, "swarm")
    settings = load(config, project="swarm", stack="lab", base=project.project, env=project.environment)
    return [bare.host(node) for node in settings.nodes.values()]


def _seconds(action: Callable[..., object], *words: str) -> float:
    started = time.monotonic()
    action(*words)
    return time.monotonic() - started


def _up(project: Project, hosts: Sequence[bare.Host], product_times: Times) -> None:
    for row in ("first", "unchanged"):
        product_times[row].append(_seconds(project.exec, *UP))
        outcome.assert_swarm(project.ssh(ADDRESS[MANAGER], outcome.NODES), hosts)


def _previews(project: Project, product_times: Times, peer_times: Times) -> None:
    empty = project.folder / "empty"
    empty.mkdir()
    (empty / "Pulumi.yaml").write_text("name: empty\nruntime: {name: python, options: {virtualenv: .venv}}\n")
    (empty / "__main__.py").write_text("import pulumi\n")
    (empty / ".venv").symlink_to(project.project / ".venv")
    project.pulumi("stack", "init", "lab", "--cwd", str(empty))
    project.up("--cwd", str(empty))
    for _ in range(PREVIEWS):
        for side, folder in ((product_times, project.project), (peer_times, empty)):
            words = ("preview", "--stack", "lab", "--expect-no-changes", "--cwd", str(folder))
            side["preview"].append(_seconds(project.pulumi, *words))


def _deploy(project: Project, product_times: Times, peer_times: Times) -> None:
    """Each side deploys a stack of its own from the workstation, and is timed when it changes a variable in it."""
    files = {name: project.project / "stacks" / name / "compose.yaml" for name in ("ours", "theirs")}
    docker_deploy = ("docker", "stack", "deploy", "--detach=false", "--compose-file", str(files["theirs"]), "theirs")
    for file in files.values():
        _write_compose(file, "RELEASE=1")
    project.run("lab", "images", NGINX, timeout=IMAGE_BUILD_TIMEOUT)
    project.declare(stacks={"ours": {}})
    project.exec(*UP)
    project.exec(*docker_deploy)
    for name, side, command in (
        ("ours", product_times, ("proxmox-swarm", "deploy", "ours", "--yes", "--stack", "lab")),
        ("theirs", peer_times, docker_deploy),
    ):
        _write_compose(files[name], "RELEASE=2")
        side["deploy"].append(_seconds(project.exec, *command))
        outcome.assert_deployed(project.ssh(ADDRESS[MANAGER], outcome.tasks(f"{name}_web")), "RELEASE=2")


def _write_compose(file: Path, variable: str) -> None:
    """The task stays on one node, so that no change has to pull the image."""
    deploy = {"placement": {"constraints": [f"node.hostname == {MANAGER}"]}}
    file.parent.mkdir(exist_ok=True)
    file.write_text(
        yaml.safe_dump({"services": {"web": {"image": IMAGE, "environment": [variable], "deploy": deploy}}})
    )


def _help(project: Project, product_times: Times, peer_times: Times) -> None:
    def cpu_seconds() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    for _ in range(HELPS):
        for side, option in ((product_times, "--help"), (peer_times, "--version")):
            before = cpu_seconds()
            project.run("proxmox-swarm", option)
            side["help"].append(cpu_seconds() - before)
