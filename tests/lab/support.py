"""A lab of the tests' own, and the ways tests look at it: the real commands, the engines themselves."""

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
#: On a machine that has never had them, `make up` builds the images of its stacks first.
IMAGES = 1800
#: Nodes that an election made unknown are down after 33 s at most, and ready again with their next heartbeat.
SETTLE = 45
#: What an engine answers meanwhile.
IN_AN_ELECTION = ("does not have a leader", "DeadlineExceeded", "context deadline exceeded")
#: One to a machine that died is given up as soon as a new one would be; ssh then connects anew.
SHARED_CONNECTION = ("ControlMaster=auto", "ControlPersist=5", "ServerAliveInterval=2", "ServerAliveCountMax=5")


class Site:
    """A lab in a folder of its own, driven by the commands people type."""

    def __init__(self, folder: Path, project: Path = ROOT) -> None:
        self.folder = folder
        self.project = project
        #: The nodes that are declared.
        self.names = SEVEN
        self._inside: dict[str, str] | None = None
        self._asking = threading.Lock()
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

    def with_stacks(self) -> Site:
        """Have what the lab's stack file declares run, too. Most tests are about nodes, and soon done without it."""
        self.environment.pop("PROXMOX_SWARM_STACKS", None)
        self._inside = None
        return self

    def run(
        self, *argv: str, check: bool = True, timeout: float = 600, environment: dict[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """A command in the project's folder, as a person would type it."""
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
        """A command that goes on while the test does something to it."""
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
        """``make`` with these words."""
        return _shown(self.run("make", "--silent", *words, check=check, timeout=IMAGES))

    def exec(self, *argv: str, check: bool = True, timeout: float = 600) -> subprocess.CompletedProcess[str]:
        """A command inside the lab's network, without `lab exec` in front: this is asked for hundreds of times."""
        return self.run(
            *Lab(self.folder).command(argv), check=check, timeout=timeout, environment=self.environment_inside()
        )

    def open(self, *argv: str, terminal: int | None = None) -> subprocess.Popen[str]:
        """A command inside the lab's network that goes on meanwhile; what it writes is read as it comes.

        ``terminal`` is the descriptor of one for all that it reads and writes.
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
        with self._asking:
            if self._inside is None:
                told = self.run("lab", "exec", "--", "env", "-0").stdout
                self._inside = dict(entry.split("=", 1) for entry in told.split("\0") if entry)
        return self._inside

    def pulumi(self, *words: str, check: bool = True, timeout: float = 900) -> subprocess.CompletedProcess[str]:
        """The CLI inside the lab."""
        done = self.exec("pulumi", *words, "--non-interactive", check=check, timeout=timeout)
        return _shown(done) if words[0] in ("up", "refresh") else done

    def outputs(self, stack: str = "lab") -> dict[str, Any]:
        """The stack's outputs, as `pulumi stack output --json` tells them."""
        stacks = (r["outputs"] for r in self.state(stack)["resources"] if r["type"] == "pulumi:pulumi:Stack")
        return {name: _told(value) for name, value in next(stacks).items()}

    def state(self, stack: str = "lab") -> dict[str, Any]:
        """The stack's state as it is in its file, secrets encrypted."""
        name = yaml.safe_load((self.project / "Pulumi.yaml").read_text())["name"]
        file = self.folder / "state" / ".pulumi" / "stacks" / name / f"{stack}.json"
        found: dict[str, Any] = json.loads(file.read_text())["checkpoint"]["latest"]
        return found

    def steps(self, *words: str, stack: str = "lab") -> dict[str, str]:
        """What a preview would do to what is not the same: operation by ``<type's last part> <name>``."""
        shown = json.loads(self.pulumi("preview", "--json", "--stack", stack, *words).stdout)
        return {
            f"{step['urn'].split('::')[2].split(':')[-1]} {step['urn'].split('::')[-1]}": step["op"]
            for step in shown["steps"]
            if step["op"] not in ("same", "read", "refresh")
        }

    def ssh(self, address: str, script: str, check: bool = True) -> str:
        """A root shell script on a node, over SSH as an operator has it.

        Questions in a row share a connection: a login costs about as much as a question.
        """
        options = (f"-o{option}" for option in (*SHARED_CONNECTION, f"ControlPath={self.folder}/run/%h"))
        return self.exec("ssh", *options, f"ansible@{address}", f"sudo -n sh -c {_quoted(script)}", check=check).stdout

    def nodes(self, address: str = "192.168.4.30") -> dict[str, dict[str, Any]]:
        """``docker node inspect`` of every node, by host name, as the engine at ``address`` tells it."""
        listed = self._asked(address, "ids=$(docker node ls -q) && docker node inspect $ids")
        return {node["Description"]["Hostname"]: node for node in json.loads(listed)}

    def mend(self) -> bool:
        """Put right what the engine is known to do wrong by itself; whether there was any."""
        return False

    def _asked(self, address: str, script: str) -> str:
        """What a manager answers. Two labs on two cores make heartbeats late: an election is waited out, nothing else."""
        limit = time.monotonic() + ELECTION
        while True:
            try:
                return self.ssh(address, script)
            except AssertionError as error:
                if not any(words in str(error) for words in IN_AN_ELECTION) or time.monotonic() > limit:
                    raise
            time.sleep(1)

    def summary(self, address: str = "192.168.4.30") -> list[tuple[str, str, str, str]]:
        """``docker node ls``: name, status, availability, manager status."""
        form = "{{.Hostname}}|{{.Status}}|{{.Availability}}|{{.ManagerStatus}}"
        listed = self._asked(address, f"docker node ls --format '{form}'").split("\n")
        return sorted(tuple(line.split("|")) for line in listed if line)  # type: ignore[misc]


#: How `pulumi up` tells of a step that is done, and how a preview names it.
DONE = {"created": "create", "updated": "update", "deleted": "delete", "replaced": "replace"}


def taken(said: str) -> dict[str, str]:
    """The steps that an `up` took, as `Site.steps` has those of a preview: one run tells both what changes and that it does.

    That previews say the same is what test_preview_equals_up.py is for.
    """
    listed = re.findall(
        r"^ +[~+-]+ +\S*:(\w+) (\S+) (created|updated|deleted|replaced)\b(?! (?:replacement|original))",
        said,
        re.MULTILINE,
    )
    return {f"{kind} {name}": DONE[done] for kind, name, done in listed}


def user_labels(spec: dict[str, Any]) -> dict[str, str]:
    """Return the labels of a node's or the swarm's spec, without the node's name, homes and recorded digests."""
    own = ("proxmox-swarm.node", "proxmox-swarm.data.", "proxmox-swarm.image.")
    return {key: value for key, value in (spec.get("Labels") or {}).items() if not key.startswith(own)}


def errors(said: str) -> list[str]:
    """The first line of each error of plain Pulumi, but for those that our own commands keep to themselves."""
    found = re.findall(r"^ *error:(.*(?:\n +(?!error:)\S.*)*)", said, re.MULTILINE)
    return [f"error:{text}".splitlines()[0].rstrip() for text in found if not is_noise(text)]


def _told(value: Any) -> Any:
    """A value out of the state, with what is secret hidden."""
    if isinstance(value, dict):
        return "[secret]" if "ciphertext" in value else {name: _told(inner) for name, inner in value.items()}
    return [_told(inner) for inner in value] if isinstance(value, list) else value


def _shown(done: subprocess.CompletedProcess[str]) -> subprocess.CompletedProcess[str]:
    """Where a test fails pytest shows what was printed in it; elsewhere nobody has asked for it."""
    if "PYTEST_CURRENT_TEST" in os.environ:
        print(time.strftime("%H:%M:%S"), *done.args[-6:], done.stdout, done.stderr)
    return done


T = TypeVar("T")


def until(check: Callable[[], T], seconds: float, what: str) -> T:
    """What ``check`` gives once it gives something true; ``what`` says in words what is waited for."""
    limit = (asked := time.monotonic()) + seconds
    while not (found := check()):
        assert time.monotonic() < limit, f"{what}: not within {seconds:.0f} s"
        # A dear question is asked less often: other labs need the processors.
        time.sleep(min(0.3 + time.monotonic() - asked, 3))
        asked = time.monotonic()
    return found


def _quoted(script: str) -> str:
    return "'" + script.replace("'", "'\\''") + "'"


WORKLOADS = ("overlays", "secrets", "stacks")


def stack_file(change: dict[str, Any], target: Path, source: str = "lab", *, workloads: bool = False) -> Path:
    """A copy of a stack's file with some top-level keys changed (deep-merged), for ``--config-file``.

    What runs in the swarm is left out but for what ``change`` has: most tests are about nodes, and soon done without it.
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


SEVEN = [
    "docker-app-1",
    "docker-app-2",
    "docker-app-3",
    "docker-infra-1",
    "docker-infra-2",
    "docker-infra-3",
    "swarmpit-mgmt",
]


def assert_whole(
    site: Site, names: Iterable[str] | None = None, managers: int = 3, address: str = "192.168.4.30"
) -> None:
    """The engines themselves agree: these nodes and no others, all ready and active, one leader, the rest reachable.

    After a change of leader that takes until every node has registered with the new one.
    """
    roles = ["Leader", *["Reachable"] * (managers - 1)]
    wanted = (sorted(names or site.names), {("Ready", "Active")}, roles)
    limit, mended = time.monotonic() + SETTLE, False
    while True:
        rows = site.summary(address)
        found = ([row[0] for row in rows], {row[1:3] for row in rows}, sorted(row[3] for row in rows if row[3]))
        if found == wanted:
            return
        if time.monotonic() > limit:
            assert not mended and site.mend(), rows
            limit, mended = time.monotonic() + SETTLE, True
        time.sleep(1)


def pending(site: Site, kind: str, name: str, operation: str = "creating") -> bool:
    """Whether the stack's own state says that this is being done to a resource right now."""
    file = site.folder / "state" / ".pulumi" / "stacks" / "swarm" / "lab.json"
    try:
        # They come last. The rest is not parsed: this is asked many times a second.
        listed = file.read_bytes().rpartition(b'"pending_operations":')
        operations = json.JSONDecoder().raw_decode(listed[2].decode().lstrip())[0] if listed[1] else []
    except (OSError, ValueError):
        return False
    return any(o["resource"]["urn"].endswith(f"{kind}::{name}") and o["type"] == operation for o in operations)


def task_runs(site: Site, kind: str) -> bool:
    """Whether the Proxmox VE API runs such a task right now, by its own record."""
    begun: set[str] = set()
    for entry in Lab(site.folder).record():
        if entry.get("event") == "task-start" and entry["type"] == kind:
            begun.add(entry["upid"])
        elif entry.get("event") == "task-end":
            begun.discard(entry["upid"])
    return bool(begun)


def kill(site: Site, up: int, whole_group: bool) -> None:
    """Kill the Pulumi of a running ``make up`` (process ``up``): the CLI alone, or everything that belongs to it."""
    session = int((site.folder / "run" / "session").read_text().split()[0])
    if whole_group:
        os.killpg(up, signal.SIGKILL)  # make, our command, and what runs in the lab
        for entry in Path("/proc").glob("[0-9]*/stat"):
            try:
                fields = entry.read_text().rpartition(")")[2].split()
                if int(fields[3]) == session:
                    os.kill(int(entry.parent.name), signal.SIGKILL)
            except (OSError, ValueError):
                continue
    else:
        os.kill(session, signal.SIGKILL)
