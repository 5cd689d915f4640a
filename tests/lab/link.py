"""A workstation behind a VPN: its commands reach the nodes, the API and an S3 state through a packet relay.

    with remote_project(site.folder, tmp_path / "project", [MANAGER, *WORKERS]) as swarm:
        swarm.images("busybox:1.37.0")
        swarm.declare(stacks={"shop": {}})
        swarm.cli("up --yes")                      # the link has no delay and no limit yet
        swarm.link.shape()                         # 40 ms and 20 Mbit/s
        with swarm.link.counting() as traffic:
            swarm.cli("deploy shop --yes")
        assert traffic.cluster < 5 * MIB
        done = swarm.interrupted("deploy shop --yes", swarm.link.blackhole, when="building on")

Only `cli`, `interrupted` and `remote` take the link. The other methods of `Project` do not, so checks are neither counted
nor cut off.
"""

import json
import shlex
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.lab import Lab
from proxmox_swarm.lab.network import NFS_SERVER
from tests.contract import servers
from tests.lab.project import STACK_FILE, Project
from tests.lab.support import IMAGE_BUILD_TIMEOUT, LabShell, until

MIB = 1 << 20
STACK = "prod"
S3_ADDRESS = NFS_SERVER


@dataclass
class Traffic:
    """Bytes that crossed the link, with their IP headers."""

    #: To and from the nodes and the Proxmox VE hosts.
    cluster: int = 0
    state_up: int = 0
    state_down: int = 0

    @property
    def total(self):
        return self.cluster + self.state_up + self.state_down


class Link:
    def __init__(self, relay):
        self._relay, self._lock, self._back_at = relay, threading.Lock(), 0
        self._ask()

    def _ask(self, **change):
        with self._lock:
            print(json.dumps(change), file=self._relay.stdin, flush=True)
            return json.loads(self._relay.stdout.readline())

    def shape(self, delay=0.040, mbit=20):
        """Set the round-trip delay in seconds, and the rate in each direction. Zero means none."""
        self._ask(delay=delay, rate=mbit * 1e6)

    def blackhole(self, seconds=30):
        """Drop all packets from now on, for this long. Returns at once."""
        self._ask(blackhole=seconds)
        self._back_at = time.monotonic() + seconds

    def wait(self):
        """Wait for the end of the blackhole."""
        time.sleep(max(self._back_at - time.monotonic(), 0))

    def reset(self):
        """Reset every open TCP connection, at both ends."""
        self._ask(reset=True)

    @contextmanager
    def counting(self):
        before, traffic = self._ask(), Traffic()
        yield traffic
        counted = {key: count - before.get(key, 0) for key, count in self._ask().items()}
        traffic.state_up, traffic.state_down = (counted.pop(f"{way} {S3_ADDRESS}", 0) for way in ("up", "down"))
        traffic.cluster = sum(counted.values())


class RemoteProject(Project):
    """The stack `prod` in the lab, because the commands of the stack `lab` would enter the lab's own network."""

    def connect(self, relay, backend):
        self.link, self._namespace = Link(relay), f"--net=/proc/{relay.pid}/ns/net"
        self.environment_inside().update(backend)

    def declare(self, **change):
        super().declare(**change)
        file = self.project / f"Pulumi.{STACK}.yaml"
        text = "" if file.is_symlink() else file.read_text()
        salt = [line + "\n" for line in text.splitlines() if line.startswith("encryptionsalt:")]
        file.unlink()
        file.write_text("".join(salt) + (self.project / STACK_FILE).read_text())

    def images(self, *names):
        self.run("lab", "images", *names, timeout=IMAGE_BUILD_TIMEOUT)

    def state(self, stack=STACK):
        return json.loads(self.pulumi("stack", "export", "--stack", STACK).stdout)["deployment"]

    def behind_link(self, *argv):
        """Return the command line that runs a program on the workstation. It needs `environment_inside()`."""
        nsenter, _, *rest = Lab(self.folder).command(argv)
        return [nsenter, self._namespace, *rest]

    def remote(self, *argv, check=True):
        """Run a program on the workstation."""
        environment = self.environment_inside()
        done = self.run(*self.behind_link(*argv), check=check, timeout=IMAGE_BUILD_TIMEOUT, environment=environment)
        print(f"$ {shlex.join(argv)}\n{done.stdout}{done.stderr}", flush=True, file=self.transcript or sys.stdout)
        return done

    #: The file for the output of the commands. The default is stdout.
    transcript = None

    def cli(self, line, check=True):
        return self.remote(*command(line), check=check)

    def interrupted(self, line, fault, when):
        """Run a command, and call `fault` as soon as it has printed the text `when`, or the function `when` is true.

        Returns the finished process. All its output is in `stdout`.
        """
        log = self.folder / "interrupted.log"
        argv, environment = self.behind_link(*command(line)), self.environment_inside()
        with log.open("w") as sink:
            process = subprocess.Popen(
                argv, cwd=self.project, env=environment, stdin=subprocess.DEVNULL, stdout=sink, stderr=sink
            )
        try:
            reached = when if callable(when) else lambda: when in log.read_text()
            until(lambda: reached() or process.poll() is not None, IMAGE_BUILD_TIMEOUT, f"{when} during `{line}`")
            assert process.poll() is None, f"`{line}` ended before the fault"
            fault()
            process.wait(IMAGE_BUILD_TIMEOUT)
        finally:
            process.terminate()
            process.wait()
            print(f"$ {line}\n{log.read_text()}", flush=True)
        return subprocess.CompletedProcess(argv, process.returncode, log.read_text(), "")


def command(line):
    options, dashes, rest = line.partition(" -- ")
    return shlex.split(f"proxmox-swarm {options} --stack {STACK}{dashes}{rest}")


@contextmanager
def remote_project(lab: Path, folder: Path, nodes):
    """Start the lab, its S3 server and the link. The caller stops the lab, as the fixture `site` does."""
    LabShell(lab).run("lab", "up", timeout=IMAGE_BUILD_TIMEOUT)
    project, inside = RemoteProject(lab, folder, nodes), Lab(lab).command([])[:2]
    with ExitStack() as stack:
        url = stack.enter_context(servers.s3(S3_ADDRESS, inside))
        argv = [*inside, sys.executable, Path(__file__).with_name("packet_relay.py")]
        relay = stack.enter_context(subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        project.connect(relay, {"PULUMI_BACKEND_URL": url, **servers.S3_KEYS})
        yield project
