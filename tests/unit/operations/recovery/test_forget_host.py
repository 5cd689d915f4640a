"""`proxmox-swarm forget-host`: its preconditions, its output, and the saved copy of the state."""

from __future__ import annotations

import json
import shutil
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.recovery import forget_host as module
from proxmox_swarm.operations.recovery.forget_host import forget_host
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.swarm.engine.errors import NoManager, QuorumAtRisk
from proxmox_swarm.swarm.quorum.majority import Quorum
from proxmox_swarm.swarm.status.node_list import NodeList
from tests import golden
from tests.unit.runner.states import DYNAMIC_PREFIX, VM, Json, find, image, node_resources
from tests.unit.swarm.fake.views import listed_node

ROOT = Path(__file__).parents[4]
NODES = {"docker-app-1": "pve01", "docker-app-2": "pve02", "docker-infra-2": "pve02", "docker-app-3": "pve03"}


class Pulumi(Stack):
    """A stack with an in-memory state."""

    def __init__(self, folder: Path) -> None:
        super().__init__("prod", folder, {})
        resources = [image(host) for host in ("pve01", "pve02", "pve03")]
        for name, host in NODES.items():
            resources += node_resources(name, host, data=name == "docker-infra-2")
        for resource in resources:
            if resource["type"] == f"{DYNAMIC_PREFIX}Member":
                role = "manager" if "-app-" in resource["inputs"]["node"] else "worker"
                resource["inputs"] |= {"user": "ansible", "host_key": "ssh-ed25519 A", "cluster_id": "c1", "role": role}
        self.document: Json = {"resources": resources}
        self.imports = 0

    def run(self, *words: str) -> str:
        if words[:2] == ("stack", "export"):
            return json.dumps({"version": 3, "deployment": self.document})
        assert words[:2] == ("stack", "import")
        self.document = json.loads(Path(words[-1]).read_text())["deployment"]
        self.imports += 1
        return ""

    def locks(self) -> list[dict[str, Any]]:
        return []


class World:
    """Fake responses of Proxmox VE, the swarm and the network."""

    endpoint = "https://pve01:8006"

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.states = {"pve01": "online", "pve02": "offline", "pve03": "online"}
        self.listed: list[Guest] = []
        self.ready = {"id-docker-app-1", "id-docker-app-3"}
        self.answering: set[str] = set()
        self.managers_answer = True
        self.remove_error: Exception | None = None
        self.removed: list[str] = []
        monkeypatch.setattr(module, "open_client", lambda *_, **__: self)
        monkeypatch.setattr(
            module, "responding_addresses", lambda addresses: [a for a in addresses if a in self.answering]
        )
        monkeypatch.setattr(module, "read_node_list", self._node_list)
        monkeypatch.setattr(module, "remove", self._remove)

    def hosts(self) -> dict[str, str]:
        return self.states

    def guests(self) -> tuple[Guest, ...]:
        return tuple(self.listed)

    def _remove(self, handle: Any, spec: Any, node_id: str, **deadlines: float) -> None:
        assert handle.id == "c1" and {target.node for target in handle.managers} == {"docker-app-1", "docker-app-3"}
        assert spec.role == ("manager" if "app" in node_id else "worker")
        assert deadlines.keys() == {"drain_timeout", "role_timeout"}
        if self.remove_error is not None:
            raise self.remove_error
        self.removed.append(node_id)

    def _node_list(self, handle: Any) -> NodeList:
        assert handle.id == "c1" and {target.node for target in handle.managers} == {"docker-app-1", "docker-app-3"}
        if not self.managers_answer:
            raise NoManager("looking for a manager", cause="nobody answers", hint="Bring them back.")
        entries = [
            listed_node(f"id-{name}", name, "10.0.4.1", "manager", "active", state, "reachable", False, "29", {})
            for name in NODES
            for state in ["ready" if f"id-{name}" in self.ready else "down"]
        ]
        return NodeList("c1", Quorum(3, 2), tuple(entries))


@pytest.fixture
def pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pulumi:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    for name in ("Pulumi.yaml", "Pulumi.prod.yaml"):
        shutil.copy(ROOT / name, tmp_path)
    return Pulumi(tmp_path)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


Forget = Callable[..., list[str]]


@pytest.fixture
def forget(pulumi: Pulumi) -> Forget:
    """Forget a host with the given answer to the prompt, and return the output."""

    def run(host: str = "pve02", *, answer: bool = True) -> list[str]:
        output: list[str] = []
        forget_host(pulumi, host, output.append, lambda _: answer)
        return output

    return run


def test_forget_host_removes_its_nodes_and_saves_a_private_copy_of_the_state(
    pulumi: Pulumi, world: World, forget: Forget, tmp_path: Path
) -> None:
    before, ids = pulumi.document, {name: find(pulumi.document, VM, name)["inputs"]["vmId"] for name in NODES}
    holder = find(pulumi.document, VM, "docker-infra-2-data")["inputs"]["vmId"]
    world.listed = [Guest(int(ids["docker-app-2"]), "", "pve02", "qemu", "unknown", ())]

    output = forget()

    golden.check(output[0], "pve02", "prod")
    golden.check(
        output,
        "docker-app-2",
        str(ids["docker-app-2"]),
        "docker-infra-2",
        str(ids["docker-infra-2"]),
        str(holder),
        "image-pve02, docker-app-2, docker-infra-2",
        "2 of 3",
        "2",
    )
    (hint,) = [line for line in output if "pvecm" in line]
    golden.check(hint, str(ids["docker-app-2"]), "pve02", "pvecm delnode pve02", "rm -r /etc/pve/nodes/pve02")
    golden.check(output[-1], "Pulumi.prod.yaml", "docker-app-2, docker-infra-2")
    assert world.removed == ["id-docker-app-2", "id-docker-infra-2"]
    assert any(line.startswith("docker-infra-2 ") for line in output[:-2])
    machines = {r["urn"].rpartition("::")[2] for r in pulumi.document["resources"] if r["type"] == VM}
    assert machines == {"docker-app-1", "docker-app-3"}
    (kept,) = (tmp_path / "state" / "proxmox-swarm").iterdir()
    golden.check(output[-2], f"{kept}")
    assert json.loads(kept.read_text())["deployment"] == before
    assert (stat.S_IMODE(kept.stat().st_mode), stat.S_IMODE(kept.parent.stat().st_mode)) == (0o600, 0o700)


def test_forget_host_is_idempotent(pulumi: Pulumi, world: World, forget: Forget) -> None:
    forget()
    golden.check(forget(), "prod", "pve02")
    assert pulumi.imports == 1


def refused(pulumi: Pulumi, forget: Forget, **options: Any) -> str:
    before = pulumi.document
    with pytest.raises(CommandError) as raised:
        forget(**options)
    assert pulumi.document is before
    return str(raised.value)


def test_an_unknown_host_is_refused(pulumi: Pulumi, world: World, forget: Forget) -> None:
    golden.check(refused(pulumi, forget, host="pve22"), "prod", "pve22", "pve01, pve02, pve03")


@pytest.mark.parametrize("state", ["online", "unknown"])
def test_a_host_that_proxmox_does_not_report_as_offline_is_refused(
    pulumi: Pulumi, world: World, forget: Forget, state: str
) -> None:
    world.states["pve02"] = state
    golden.check(refused(pulumi, forget), "pve02", state, "https://pve01:8006")


def test_a_host_already_removed_from_the_proxmox_cluster_is_accepted(world: World, forget: Forget) -> None:
    del world.states["pve02"]
    output = forget()
    golden.check(output[0], "pve02")
    assert not [line for line in output if "still lists" in line]


def test_a_host_with_a_ready_swarm_node_is_refused(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.ready.add("id-docker-infra-2")
    output = refused(pulumi, forget)
    assert output.startswith("docker-infra-2 (")
    golden.check(output, "docker-infra-2")


def test_a_host_with_a_reachable_vm_is_refused(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.answering.add(find(pulumi.document, f"{DYNAMIC_PREFIX}Member", "docker-app-2")["inputs"]["address"])
    assert refused(pulumi, forget).startswith("docker-app-2 (")


def test_without_a_quorum_nothing_is_changed(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.managers_answer = False
    before = pulumi.document
    with pytest.raises(NoManager):
        forget()
    assert pulumi.document is before and world.removed == []


def test_the_state_is_unchanged_if_removing_a_member_is_refused(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.remove_error = QuorumAtRisk("taking a manager out", cause="it would cost the quorum", hint="Bring it back.")
    before = pulumi.document
    with pytest.raises(QuorumAtRisk):
        forget()
    assert pulumi.document is before


def test_machines_that_never_joined_need_no_swarm(pulumi: Pulumi, world: World, forget: Forget) -> None:
    pulumi.document["resources"] = [r for r in pulumi.document["resources"] if r["type"] != f"{DYNAMIC_PREFIX}Member"]
    world.managers_answer = False
    output = forget()
    assert [line for line in output if line.endswith("never joined")]
    assert world.removed == [] and pulumi.imports == 1


def test_without_consent_nothing_is_changed(pulumi: Pulumi, world: World, forget: Forget, tmp_path: Path) -> None:
    golden.check(refused(pulumi, forget, answer=False), "pve02")
    assert world.removed == []
    assert not (tmp_path / "state").exists()


def test_the_next_step_is_up_if_the_nodes_are_already_declared_on_another_host(
    pulumi: Pulumi, world: World, forget: Forget, tmp_path: Path
) -> None:
    file = tmp_path / "Pulumi.prod.yaml"
    text = file.read_text().replace("host: pve02", "host: pve03") + "  swarm:guards: {managersOnOneHost: true}\n"
    file.write_text(text)
    assert forget()[-1] == "next: `proxmox-swarm up --stack prod`"


def test_a_host_whose_vm_high_availability_restarted_elsewhere_is_refused(
    pulumi: Pulumi, world: World, forget: Forget
) -> None:
    world.listed = [Guest(4201, "docker-infra-2", "pve03", "qemu", "running", ("swarm-prod",))]
    with pytest.raises(CommandError) as raised:
        forget()
    error = str(raised.value)
    assert "`pvecm delnode pve02`" in error
    golden.check(error, "docker-infra-2", "pve03")
    assert not world.removed and not pulumi.imports
