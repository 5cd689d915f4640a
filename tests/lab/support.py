"""A lab for tests, with helpers that run the real commands and query the engines directly."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeVar

import yaml

from proxmox_swarm.lab import Lab
from proxmox_swarm.runner.diagnostics import is_noise
from proxmox_swarm.toolchain import docker_engine
from tests.lab import logs

ROOT = Path(__file__).parents[2]
BIN = ROOT / ".venv" / "bin"
#: An election ends within a few ticks of a second each; on a loaded machine it may take several rounds.
ELECTION = 45
#: Timeout for `make up`, which first builds the images of its stacks on a new machine.
IMAGE_BUILD_TIMEOUT = 1800
#: Nodes that are unknown after an election are down within 33 s, and ready again after their next heartbeat.
SETTLE = 45
#: The errors that an engine returns during an election.
ELECTION_ERRORS = ("does not have a leader", "DeadlineExceeded", "context deadline exceeded")
#: A connection to a dead machine times out as quickly as a new connection would. ssh then reconnects.
SHARED_CONNECTION = ("ControlMaster=auto", "ControlPersist=5", "ServerAliveInterval=2", "ServerAliveCountMax=5")


class LabShell:
    """A lab in a separate folder, operated with the same commands that users run."""

    def __init__(self, folder: Path, project: Path = ROOT) -> None:
        self.folder = folder
        self.project = project
        #: The declared nodes.
        self.names = ALL_NODES
        self._inside: dict[str, str] | None = None
        self._environment_lock = threading.Lock()
        self.environment = {
            **{
                k: v
                for k, v in os.environ.items()
                if (
                    k == docker_engine.VARIABLE
                    or not k.startswith(("PULUMI", "PROXMOX", "DOCKER", "SSL_", "REQUESTS_"))
                )
                and k != "PYTHONDONTWRITEBYTECODE"  # hundreds of runs would compile the same files
            },
            "PROXMOX_SWARM_LAB": str(folder),
            "PATH": f"{BIN}:{os.environ['PATH']}",
            "PULUMI_PYTHON_CMD": str(Path(__file__).with_name("python.sh")),
        }
        if project == ROOT:
            self.environment["PROXMOX_SWARM_STACKS"] = ""

    def with_stacks(self) -> LabShell:
        """Also deploy the Docker stacks in the lab's stack file. Most tests cover nodes and are faster without them."""
        self.environment.pop("PROXMOX_SWARM_STACKS", None)
        self._inside = None
        return self

    def run(
        self, *argv: str, check: bool = True, timeout: float = 600, environment: dict[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a command in the project folder."""
        try:
            done = subprocess.run(
                argv,
                cwd=self.project,
                env=environment or self.environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                check=False,
                timeout=timeout,
            )
        except subprocess.TimeoutExpired as error:
            output = ((error.stdout or b"") + (error.stderr or b"")).decode(errors="replace")
            logs.TRANSCRIPTS[self.folder].append(f"{time.strftime('%H:%M:%S')} timeout: {shlex.join(argv)}\n{output}")
            raise
        if argv[-2:] != ("env", "-0"):  # the lab's credentials
            ended = f"{time.strftime('%H:%M:%S')} exit status {done.returncode}: {shlex.join(argv)}"
            logs.TRANSCRIPTS[self.folder].append(f"{ended}\n{done.stdout}{done.stderr}")
        if check and done.returncode != 0:
            raise AssertionError(f"{' '.join(argv)} ended with {done.returncode}:\n{done.stdout}\n{done.stderr}")
        return done

    def start(self, *argv: str, log: Path) -> subprocess.Popen[bytes]:
        """Start a command in the background, and write its output to ``log``."""
        with log.open("wb") as sink:
            return subprocess.Popen(
                argv,
                cwd=self.project,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=sink,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def make(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run ``make`` with these arguments."""
        return _print_output(self.run("make", "--silent", *words, check=check, timeout=IMAGE_BUILD_TIMEOUT))

    def exec(self, *argv: str, check: bool = True, timeout: float = 600) -> subprocess.CompletedProcess[str]:
        """Run a command in the lab's network. Avoids the cost of `lab exec`, because it is called hundreds of times."""
        return self.run(
            *Lab(self.folder).command(argv), check=check, timeout=timeout, environment=self.environment_inside()
        )

    def open(self, *argv: str, terminal: int | None = None) -> subprocess.Popen[str]:
        """Start a background command in the lab's network, with a pipe for its output.

        ``terminal`` is the file descriptor of a terminal to use for all input and output instead.
        """
        return subprocess.Popen(
            Lab(self.folder).command(argv),
            cwd=self.project,
            env=self.environment_inside(),
            stdin=subprocess.DEVNULL if terminal is None else terminal,
            stdout=subprocess.PIPE if terminal is None else terminal,
            stderr=subprocess.DEVNULL if terminal is None else terminal,
            text=True,
        )

    def environment_inside(self) -> dict[str, str]:
        """The environment that `lab exec` gives to a command."""
        with self._environment_lock:
            if self._inside is None:
                output = self.run("lab", "exec", "--", "env", "-0").stdout
                self._inside = dict(entry.split("=", 1) for entry in output.split("\0") if entry)
        return self._inside

    def pulumi(self, *words: str, check: bool = True, timeout: float = 900) -> subprocess.CompletedProcess[str]:
        """Run the Pulumi CLI in the lab."""
        done = self.exec("pulumi", *words, "--non-interactive", check=check, timeout=timeout)
        return _print_output(done) if words[0] in ("up", "refresh") else done

    def outputs(self, stack: str = "lab") -> dict[str, Any]:
        """Return the stack's outputs in the format of `pulumi stack output --json`."""
        stacks = (r["outputs"] for r in self.state(stack)["resources"] if r["type"] == "pulumi:pulumi:Stack")
        return {name: _mask_secrets(value) for name, value in next(stacks).items()}

    def state(self, stack: str = "lab") -> dict[str, Any]:
        """Return the stack's state from its file, with secrets encrypted."""
        name = yaml.safe_load((self.project / "Pulumi.yaml").read_text())["name"]
        file = self.folder / "state" / ".pulumi" / "stacks" / name / f"{stack}.json"
        found: dict[str, Any] = json.loads(file.read_text())["checkpoint"]["latest"]
        return found

    def steps(self, *words: str, stack: str = "lab") -> dict[str, str]:
        """Return the changes in a preview: operations keyed by ``<type's last part> <name>``."""
        shown = json.loads(self.pulumi("preview", "--json", "--stack", stack, *words).stdout)
        return {
            f"{step['urn'].split('::')[2].split(':')[-1]} {step['urn'].split('::')[-1]}": step["op"]
            for step in shown["steps"]
            if step["op"] not in ("same", "read", "refresh")
        }

    def ssh(self, address: str, script: str, check: bool = True) -> str:
        """Run a shell script as root on a node, with an operator's SSH login.

        Consecutive calls share a connection, because a login takes about as long as a command.
        """
        options = (f"-o{option}" for option in (*SHARED_CONNECTION, f"ControlPath={self.folder}/run/%h"))
        return self.exec("ssh", *options, f"ansible@{address}", f"sudo -n sh -c {_quoted(script)}", check=check).stdout

    def nodes(self, address: str = "192.168.4.30") -> dict[str, dict[str, Any]]:
        """Return ``docker node inspect`` of every node, by host name, from the engine at ``address``."""
        listed = self._query_manager(address, "ids=$(docker node ls -q) && docker node inspect $ids")
        return {node["Description"]["Hostname"]: node for node in json.loads(listed)}

    def repair_duplicate_nodes(self) -> bool:
        """Repair known engine faults, and return whether there were any."""
        return False

    def _query_manager(self, address: str, script: str) -> str:
        """Run a script on a manager, retrying only during an election. Two labs on two cores delay heartbeats."""
        limit = time.monotonic() + ELECTION
        while True:
            try:
                return self.ssh(address, script)
            except AssertionError as error:
                if not any(words in str(error) for words in ELECTION_ERRORS) or time.monotonic() > limit:
                    raise
            time.sleep(1)

    def summary(self, address: str = "192.168.4.30") -> list[tuple[str, str, str, str]]:
        """``docker node ls``: name, status, availability, manager status."""
        template = "{{.Hostname}}|{{.Status}}|{{.Availability}}|{{.ManagerStatus}}"
        listed = self._query_manager(address, f"docker node ls --format '{template}'").split("\n")
        return sorted(tuple(line.split("|")) for line in listed if line)  # type: ignore[misc]


#: Maps the word for a completed step in `pulumi up` to the operation's name in a preview.
OPERATIONS = {"created": "create", "updated": "update", "deleted": "delete", "replaced": "replace"}


def applied_steps(output: str) -> dict[str, str]:
    """Parse the steps of an `up` into the format of `LabShell.steps`, so one run both lists and applies the changes.

    test_preview_equals_up.py checks that previews list the same steps.
    """
    listed = re.findall(
        r"^ +[~+-]+ +\S*:(\w+) (\S+) (created|updated|deleted|replaced)\b(?! (?:replacement|original))",
        output,
        re.MULTILINE,
    )
    return {f"{kind} {name}": OPERATIONS[done] for kind, name, done in listed}


def user_labels(spec: dict[str, Any]) -> dict[str, str]:
    """Return the labels of a node's or the swarm's spec, without the node's name, homes and recorded digests."""
    own = ("proxmox-swarm.node", "proxmox-swarm.data.", "proxmox-swarm.image.")
    return {key: value for key, value in (spec.get("Labels") or {}).items() if not key.startswith(own)}


def errors(output: str) -> list[str]:
    """Return the first line of each error in plain Pulumi's output, except errors that proxmox-swarm hides."""
    found = re.findall(r"^ *error:(.*(?:\n +(?!error:)\S.*)*)", output, re.MULTILINE)
    return [f"error:{text}".splitlines()[0].rstrip() for text in found if not is_noise(text)]


def _mask_secrets(value: Any) -> Any:
    """Return a value from the state with its secrets masked."""
    if isinstance(value, dict):
        return "[secret]" if "ciphertext" in value else {name: _mask_secrets(inner) for name, inner in value.items()}
    return [_mask_secrets(inner) for inner in value] if isinstance(value, list) else value


def _print_output(done: subprocess.CompletedProcess[str]) -> subprocess.CompletedProcess[str]:
    """Print a command's output under pytest, which shows it if the test fails. Print nothing outside of pytest."""
    if "PYTEST_CURRENT_TEST" in os.environ:
        print(time.strftime("%H:%M:%S"), *done.args[-6:], done.stdout, done.stderr)
    return done


T = TypeVar("T")


def until(check: Callable[[], T], seconds: float, what: str) -> T:
    """Poll ``check`` and return its first truthy result. ``what`` describes the condition in the timeout message."""
    limit = (check_time := time.monotonic()) + seconds
    while not (found := check()):
        assert time.monotonic() < limit, f"{what}: not within {seconds:.0f} s"
        # Run slow checks less often, because other labs need the CPUs.
        time.sleep(min(0.3 + time.monotonic() - check_time, 3))
        check_time = time.monotonic()
    return found


def _quoted(script: str) -> str:
    return "'" + script.replace("'", "'\\''") + "'"


WORKLOADS = ("overlays", "secrets", "stacks")


def stack_file(change: dict[str, Any], target: Path, source: str = "lab", *, workloads: bool = False) -> Path:
    """Copy a stack file for ``--config-file``, with ``change`` deep-merged into its top-level keys.

    By default, only the workloads in ``change`` are included. Most tests cover nodes and are faster without workloads.
    """
    content = yaml.safe_load((ROOT / f"Pulumi.{source}.yaml").read_text())
    if not workloads:
        _merge(content["config"], {f"swarm:{key}": None for key in WORKLOADS})
    _merge(content["config"], {f"swarm:{key}": value for key, value in change.items()})
    target.write_text(yaml.safe_dump(content, sort_keys=False))
    return target


def _merge(into: dict[str, Any], change: dict[str, Any]) -> None:
    for key, value in change.items():
        if value is None:
            into.pop(key, None)
        elif isinstance(value, dict) and isinstance(into.get(key), dict):
            _merge(into[key], value)
        else:
            into[key] = value


ALL_NODES = [
    "docker-app-1",
    "docker-app-2",
    "docker-app-3",
    "docker-infra-1",
    "docker-infra-2",
    "docker-infra-3",
    "swarmpit-mgmt",
]


def assert_healthy(
    site: LabShell, names: Iterable[str] | None = None, managers: int = 3, address: str = "192.168.4.30"
) -> None:
    """Assert that the swarm has exactly these nodes, all ready and active, with one leader and reachable managers.

    After a leader change, this waits until every node has registered with the new leader.
    """
    roles = ["Leader", *["Reachable"] * (managers - 1)]
    wanted = (sorted(names or site.names), {("Ready", "Active")}, roles)
    limit, repaired = time.monotonic() + SETTLE, False
    while True:
        rows = site.summary(address)
        found = ([row[0] for row in rows], {row[1:3] for row in rows}, sorted(row[3] for row in rows if row[3]))
        if found == wanted:
            return
        if time.monotonic() > limit:
            assert not repaired and site.repair_duplicate_nodes(), rows
            limit, repaired = time.monotonic() + SETTLE, True
        time.sleep(1)


def pending(site: LabShell, kind: str, name: str, operation: str = "creating") -> bool:
    """Return whether the stack's state lists this operation as pending for a resource."""
    file = site.folder / "state" / ".pulumi" / "stacks" / "swarm" / "lab.json"
    try:
        # Pending operations come last. Skip parsing the rest, because this is called many times a second.
        listed = file.read_bytes().rpartition(b'"pending_operations":')
        operations = json.JSONDecoder().raw_decode(listed[2].decode().lstrip())[0] if listed[1] else []
    except (OSError, ValueError):
        return False
    return any(o["resource"]["urn"].endswith(f"{kind}::{name}") and o["type"] == operation for o in operations)


def task_runs(site: LabShell, kind: str) -> bool:
    """Return whether the record of the Proxmox VE API shows a running task of this type."""
    running: set[str] = set()
    for entry in Lab(site.folder).record():
        if entry.get("event") == "task-start" and entry["type"] == kind:
            running.add(entry["upid"])
        elif entry.get("event") == "task-end":
            running.discard(entry["upid"])
    return bool(running)


def kill(site: LabShell, up: int, whole_group: bool) -> None:
    """Kill the Pulumi CLI of a running ``make up`` (process ``up``), or all its processes if ``whole_group`` is set."""
    session = int((site.folder / "run" / "session").read_text().split()[0])
    if whole_group:
        os.killpg(up, signal.SIGKILL)  # make, proxmox-swarm and the processes in the lab
        for entry in Path("/proc").glob("[0-9]*/stat"):
            try:
                fields = entry.read_text().rpartition(")")[2].split()
                if int(fields[3]) == session:
                    os.kill(int(entry.parent.name), signal.SIGKILL)
            except (OSError, ValueError):
                continue
    else:
        os.kill(session, signal.SIGKILL)
