"""The steps of the self-test. Each step makes changes with our commands and reads the result from nodes and hosts."""

from __future__ import annotations

import copy
import secrets
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import CommandError, HostError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.host.ssh.connection import Connection, wait_for_ssh
from proxmox_swarm.proxmox.api.client import GIB, Client, Guest
from proxmox_swarm.selftest import leftovers, workload
from proxmox_swarm.selftest.plan import Plan
from proxmox_swarm.selftest.project import Project
from proxmox_swarm.settings.model import Node
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.status import checkup

MIB = 1 << 20
TRANSFER = 8 * MIB
MORE_MEMORY = 0.25
#: A file on the boot disk, which must be missing after a rebuild.
ON_BOOT_DISK = "/var/lib/proxmox-swarm-selftest"
POLL_INTERVAL = 2.0
#: From linux/capability.h. A node that is a container may lack this capability.
CAP_SYS_RESOURCE = 24
#: The problem and its fix, by the stage at which an overlay transfer failed.
OVERLAY = {
    "discovery": "cannot find the other task: {error}. Open 7946/tcp and 7946/udp between the nodes",
    "small": "gets no response from the other task: {error}. Open {port}/udp between the nodes, in every firewall",
    "large": "gets small responses from the other task, but not large ones: {error}. Set the network's `mtu` to the "
    "largest packet size that works between the hosts, and check the offload settings of their network cards",
}


class Skipped(Exception):
    """A step cannot run on this cluster. The message gives the reason."""


@dataclass(frozen=True)
class Step:
    """A test step. ``run`` returns a summary of the result. If a ``needed`` step fails, the later steps do not run."""

    name: str
    run: Callable[[Cluster], str]
    needed: bool = True


def require(findings: Iterable[Finding]) -> int:
    """Return the number of checks. Raises CommandError that lists the failed ones."""
    found = list(findings)
    if failed := [f"{f.summary}{f' → {f.fix}' if f.fix else ''}" for f in found if f.blocks]:
        raise CommandError(f"{len(failed)} of {counted(found, 'check')} failed", "\n".join(failed))
    return len(found)


class Cluster:
    """The test cluster. Each public method is a step, and raises CommandError, HostError, ProxmoxError or Skipped."""

    def __init__(self, project: Project, plan: Plan, client: Client, say: Callable[[str], None]) -> None:
        self._project, self._plan, self._client, self._say = project, plan, client, say
        self._settings = plan.settings()
        self._config = workload.with_image(copy.deepcopy(plan.config))
        self._nodes = list(self._settings.vms.values())
        self._manager = self._nodes[0]
        #: The node with the data disk: it is resized and rebuilt.
        self._subject = next(node for node in self._nodes if node.data)
        self._content = secrets.token_hex(32).encode()
        self._without_ipvs: list[str] = []

    def first_boot(self) -> str:
        """Create the nodes from the image."""
        self._up()
        self._wait_for_swarm(self._nodes)
        return f"{', '.join(self._settings.vms)} ready in the swarm"

    def nodes(self) -> str:
        """Check cloud-init and the guest agent, and run the node checks of ``doctor``."""
        targets = list(self._project.targets(self._plan).values())
        findings = [finding for node in self._nodes for finding in (self._cloud_init(node), self._agent(node))]
        count = require([*findings, *checkup.examine(self._settings, targets, "run the test with --keep and log in")])
        return f"{counted(count, 'check')}: cloud-init, guest agent, DNS, clock, ports"

    def service(self) -> str:
        """Deploy a stack and write a file into its volume."""
        self._without_ipvs = [node.name for node in self._nodes if not self._service(node).has_ipvs()]
        self._config |= workload.write(self._project.folder, self._settings, mesh=not self._without_ipvs)
        self._up()
        self._wait_for_service()
        self._service(self._subject).inside("dd", f"of={workload.FILE}", "conv=fsync", data=self._content)
        return f"runs on every node; wrote a file to its volume on {self._subject.name}"

    def overlay(self) -> str:
        """Send data both ways over an overlay network. An open port does not reveal MTU or offload problems."""
        self._require_two_nodes()
        for node in self._nodes:
            self._transfer(node)
        hosts = "two hosts" if self._manager.host != self._nodes[-1].host else "two nodes of one host"
        return f"{TRANSFER // MIB} MiB in each direction between {hosts}"

    def routing_mesh(self) -> str:
        """Reach every task through the published port of every node."""
        if self._without_ipvs:
            raise Skipped(f"the kernel of {', '.join(self._without_ipvs)} has no IPVS")
        for client, server in zip(self._nodes, reversed(self._nodes), strict=True):
            self._reach_all(client, server)
        return f"port {workload.PUBLISHED} of every node reaches the task of every node"

    def unchanged(self) -> str:
        """Run ``up`` again, and require that it changes nothing."""
        self._up("--", "--expect-no-changes")
        return "no change"

    def resize(self) -> str:
        """Add memory to a node, and verify that its VM runs with the new size."""
        node, memory = self._subject, self._subject.memory + MORE_MEMORY
        self._config["nodes"][node.name]["memory"] = memory
        self._up()
        self._require_file()
        running = int(self._client.status(self._guest(node))["maxmem"])
        if running // MIB != round(memory * 1024):
            raise CommandError(
                f"{node.name} runs with {running / GIB:g} GiB of memory after a resize to {memory:g} GiB"
            )
        return f"{node.name} runs with {memory:g} GiB of memory"

    def cold_start(self) -> str:
        """Shut all VMs down and start them. The swarm must recover without ``up``."""
        boots = {node.name: self._boot_id(node) for node in self._nodes}
        timeout = self._settings.deadlines.boot
        map_parallel(lambda node: self._client.power_cycle(self._guest(node), timeout=timeout), self._nodes)

        def check() -> str:
            not_rebooted = [node.name for node in self._nodes if self._boot_id(node) == boots[node.name]]
            return f"{', '.join(not_rebooted)} did not reboot" if not_rebooted else ""

        self._wait(check, timeout)
        self._wait_for_swarm(self._nodes)
        self._require_file()
        return "the swarm and the service recovered, and the file is intact"

    def rebuild(self) -> str:
        """Rebuild a node from the image."""
        node, swarm = self._subject, self._swarm_id()
        self._ssh(node).write_file(ON_BOOT_DISK, b"")
        self._config["nodes"][node.name]["generation"] = 2
        self._up()
        self._wait_for_swarm(self._nodes)
        if self._ssh(node).read_file(ON_BOOT_DISK) is not None:
            raise CommandError(f"{node.name} still has its old boot disk after the rebuild")
        if self._swarm_id() != swarm:
            raise CommandError(f"the swarm's id changed during the rebuild of {node.name}")
        self._require_file()
        return f"{node.name} has a new boot disk, and its volume still has the file"

    def larger_disk(self) -> str:
        """Enlarge the data disk."""
        node = self._subject
        capabilities = int(self._run(node, "grep", "CapEff", "/proc/self/status").split()[1], 16)
        if not capabilities & 1 << CAP_SYS_RESOURCE:
            raise Skipped(
                f"root on {node.name} lacks CAP_SYS_RESOURCE, which the kernel requires to grow a mounted ext4"
            )
        before = self._volume_size()
        self._config["nodes"][node.name]["data"] = node.data_size + 1
        self._up()
        self._require_file()
        if (after := self._volume_size()) < before + GIB / 2:
            raise CommandError(f"the volume on {node.name} has {after // MIB} MiB after its disk grew by 1 GiB")
        return f"the volume on {node.name} grew from {before // MIB} to {after // MIB} MiB"

    def removal(self) -> str:
        """Remove the worker."""
        self._require_two_nodes()
        node = self._nodes[-1]
        del self._config["nodes"][node.name]
        self._up("--remove", node.name)
        self._wait_for_swarm([self._manager])
        if remaining := [str(g) for g in self._client.guests() if g.vm_id in (node.vm_id, node.holder_id)]:
            raise CommandError(
                f"{', '.join(remaining)} still {form(remaining, 'exists', 'exist')} after the removal of {node.name}"
            )
        return f"{node.name} left the swarm, and its VMs were deleted"

    def destroy(self) -> str:
        """Destroy the stack, which has the default protection."""
        self._project.run(self._plan.name, "destroy", "--confirm", self._plan.name, say=self._say)
        if remaining := leftovers.find(self._client, self._settings):
            raise CommandError("`destroy` left resources in Proxmox VE", "\n".join(remaining))
        return "all VMs, disks and files were deleted"

    def _up(self, *args: str) -> None:
        self._project.declare(self._plan.name, self._config)
        self._project.run(self._plan.name, "up", "--yes", *args, say=self._say)

    def _require_two_nodes(self) -> None:
        if len(self._nodes) == 1:
            raise Skipped("the cluster has one node")

    def _ssh(self, node: Node) -> Connection:
        return wait_for_ssh(self._project.targets(self._plan)[node.name], self._settings.deadlines.boot)

    def _service(self, node: Node) -> workload.OnNode:
        return workload.OnNode(self._ssh(node), self._settings.deadlines.boot)

    def _run(self, node: Node, *argv: str) -> str:
        return self._ssh(node).check(argv, sudo=True, timeout=self._settings.deadlines.boot).decode().strip()

    def _guest(self, node: Node) -> Guest:
        return Guest(node.vm_id, node.name, node.host, "qemu", "unknown", ())

    def _boot_id(self, node: Node) -> str:
        return self._run(node, "cat", "/proc/sys/kernel/random/boot_id")

    def _swarm_id(self) -> str:
        return self._run(self._manager, "docker", "info", "--format", "{{.Swarm.Cluster.ID}}")

    def _volume_size(self) -> int:
        return int(self._service(self._subject).inside("df", "-B1", "--output=size", "/data").split()[-1])

    def _wait(self, check: Callable[[], str], seconds: float) -> None:
        """Wait until ``check`` returns no problem. Raises CommandError with the last problem after ``seconds``."""
        deadline = Deadline.after(seconds)
        while True:
            try:
                problem = check()
            except HostError as error:  # the engine is starting, or the connection predates a reboot
                problem = str(error)
            if not problem:
                return
            if deadline.over:
                raise CommandError(problem)
            deadline.clock.sleep(POLL_INTERVAL)

    def _wait_for_swarm(self, nodes: list[Node]) -> None:
        expected = sorted(f"{node.name} Ready Active" for node in nodes)

        def check() -> str:
            template = "{{.Hostname}} {{.Status}} {{.Availability}}"
            listed = sorted(self._run(self._manager, "docker", "node", "ls", "--format", template).splitlines())
            return (
                "" if listed == expected else f"the swarm has [{', '.join(listed)}], expected [{', '.join(expected)}]"
            )

        self._wait(check, self._settings.deadlines.boot)

    def _wait_for_service(self) -> None:
        def check() -> str:
            missing = [node.name for node in self._nodes if not self._service(node).container()]
            if not missing:
                return ""
            template = "{{.Node}}: {{.CurrentState}} {{.Error}}"
            tasks = self._run(
                self._manager, "docker", "service", "ps", "--no-trunc", "--format", template, workload.SERVICE
            )
            return f"the service is not running on {', '.join(missing)}. Its tasks:\n{tasks}"

        self._wait(check, self._settings.deadlines.deploy)

    def _require_file(self) -> None:
        self._wait_for_service()
        script = f"if [ -e {workload.FILE} ]; then cat {workload.FILE}; fi"
        if self._service(self._subject).inside("sh", "-c", script) != self._content:
            raise CommandError(f"the test file in the volume on {self._subject.name} is missing or has changed")

    def _transfer(self, node: Node) -> None:
        def check() -> str:
            result = self._service(node).fetch(TRANSFER)
            if "failed" not in result:
                return ""
            detail = OVERLAY[result["failed"]].format(error=result["error"], port=self._settings.cluster.data_path_port)
            return f"on the overlay network, the task on {node.name} {detail}"

        self._wait(check, self._settings.deadlines.join)

    def _reach_all(self, client: Node, server: Node) -> None:
        def check() -> str:
            result = self._service(client).names(server.address)
            if result.get("names") == sorted(self._settings.vms):
                return ""
            detail = result.get("error") or f"only {', '.join(result['names'])} responded"
            return f"requests from {client.name} to port {workload.PUBLISHED} of {server.name}: {detail}"

        self._wait(check, self._settings.deadlines.join)

    def _cloud_init(self, node: Node) -> Finding:
        argv = ["cloud-init", "status", "--wait", "--long"]
        result = self._ssh(node).run(argv, sudo=True, timeout=self._settings.deadlines.boot)
        failed = result.code not in (0, 2)  # 2 means warnings, such as for the deprecated keys that Proxmox VE writes
        detail = " ".join((result.stdout + result.stderr).decode(errors="replace").split())
        return Finding(
            f"cloud-init of {node.name}", detail if failed else "", "see /var/log/cloud-init-output.log on the node"
        )

    def _agent(self, node: Node) -> Finding:
        guest = self._guest(node)  # cloud-init, which installs the agent, has finished
        addresses = Deadline.after(self._settings.deadlines.boot).poll(
            lambda: self._client.addresses(guest), POLL_INTERVAL
        )
        problem = "does not respond to Proxmox VE" if addresses is None else ""
        return Finding(f"guest agent of {node.name}", problem, "check that nodes can install qemu-guest-agent")


STEPS = (
    Step("first boot", Cluster.first_boot),
    Step("nodes", Cluster.nodes, needed=False),
    Step("service", Cluster.service),
    Step("overlay", Cluster.overlay, needed=False),
    Step("routing mesh", Cluster.routing_mesh, needed=False),
    Step("unchanged up", Cluster.unchanged, needed=False),
    Step("resize", Cluster.resize),
    Step("cold start", Cluster.cold_start),
    Step("rebuild", Cluster.rebuild),
    Step("larger disk", Cluster.larger_disk, needed=False),
    Step("removal", Cluster.removal),
    Step("destroy", Cluster.destroy),
)
