"""`proxmox-swarm forget-host`: what has to be so before anything is changed, what is told, and what is kept."""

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
from tests.unit.runner.states import OURS, VM, Json, find, image, of_node
from tests.unit.swarm.fake.views import listed_node

ROOT = Path(__file__).parents[4]
NODES = {"docker-app-1": "pve01", "docker-app-2": "pve02", "docker-infra-2": "pve02", "docker-app-3": "pve03"}


class Pulumi(Stack):
    """A stack whose state is in here."""

    def __init__(self, folder: Path) -> None:
        super().__init__("prod", folder, {})
        resources = [image(host) for host in ("pve01", "pve02", "pve03")]
        for name, host in NODES.items():
            resources += of_node(name, host, data=name == "docker-infra-2")
        for resource in resources:
            if resource["type"] == f"{OURS}Member":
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
    """What Proxmox VE, the swarm and the network say."""

    endpoint = "https://pve01:8006"

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.states = {"pve01": "online", "pve02": "offline", "pve03": "online"}
        self.listed: list[Guest] = []
        self.ready = {"id-docker-app-1", "id-docker-app-3"}
        self.answering: set[str] = set()
        self.managers_answer = True
        self.refuses: Exception | None = None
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
        if self.refuses is not None:
            raise self.refuses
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
    """Forget a host, with the person's answer; returns what was said."""

    def run(host: str = "pve02", *, answer: bool = True) -> list[str]:
        said: list[str] = []
        forget_host(pulumi, host, said.append, lambda _: answer)
        return said

    return run


def test_it_leaves_the_state_and_the_state_before_is_kept_for_its_owner(
    pulumi: Pulumi, world: World, forget: Forget, tmp_path: Path
) -> None:
    before, ids = pulumi.document, {name: find(pulumi.document, VM, name)["inputs"]["vmId"] for name in NODES}
    holder = find(pulumi.document, VM, "docker-infra-2-data")["inputs"]["vmId"]
    world.listed = [Guest(int(ids["docker-app-2"]), "", "pve02", "qemu", "unknown", ())]

    said = forget()

    golden.check(said[0], "pve02", "prod")
    golden.check(
        said,
        "docker-app-2",
        str(ids["docker-app-2"]),
        "docker-infra-2",
        str(ids["docker-infra-2"]),
        str(holder),
        "image-pve02, docker-app-2, docker-infra-2",
        "2 of 3",
        "2",
    )
    (hint,) = [line for line in said if "pvecm" in line]
    golden.check(hint, str(ids["docker-app-2"]), "pve02", "pvecm delnode pve02", "rm -r /etc/pve/nodes/pve02")
    golden.check(said[-1], "Pulumi.prod.yaml", "docker-app-2, docker-infra-2")
    assert world.removed == ["id-docker-app-2", "id-docker-infra-2"]
    assert any(line.startswith("docker-infra-2 ") for line in said[:-2])
    machines = {r["urn"].rpartition("::")[2] for r in pulumi.document["resources"] if r["type"] == VM}
    assert machines == {"docker-app-1", "docker-app-3"}
    (kept,) = (tmp_path / "state" / "proxmox-swarm").iterdir()
    golden.check(said[-2], f"{kept}")
    assert json.loads(kept.read_text())["deployment"] == before
    assert (stat.S_IMODE(kept.stat().st_mode), stat.S_IMODE(kept.parent.stat().st_mode)) == (0o600, 0o700)


def test_a_second_time_there_is_nothing_to_do(pulumi: Pulumi, world: World, forget: Forget) -> None:
    forget()
    golden.check(forget(), "prod", "pve02")
    assert pulumi.imports == 1


def refused(pulumi: Pulumi, forget: Forget, **options: Any) -> str:
    before = pulumi.document
    with pytest.raises(CommandError) as raised:
        forget(**options)
    assert pulumi.document is before
    return str(raised.value)


def test_a_host_nobody_knows_is_refused(pulumi: Pulumi, world: World, forget: Forget) -> None:
    golden.check(refused(pulumi, forget, host="pve22"), "prod", "pve22", "pve01, pve02, pve03")


@pytest.mark.parametrize("state", ["online", "unknown"])
def test_a_host_that_proxmox_does_not_call_offline_is_refused(
    pulumi: Pulumi, world: World, forget: Forget, state: str
) -> None:
    world.states["pve02"] = state
    golden.check(refused(pulumi, forget), "pve02", state, "https://pve01:8006")


def test_a_host_that_is_out_of_the_cluster_already_is_gone_as_well(world: World, forget: Forget) -> None:
    del world.states["pve02"]
    said = forget()
    golden.check(said[0], "pve02")
    assert not [line for line in said if "still lists" in line]


def test_a_machine_that_the_swarm_hears_is_not_gone(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.ready.add("id-docker-infra-2")
    said = refused(pulumi, forget)
    assert said.startswith("docker-infra-2 (")
    golden.check(said, "docker-infra-2")


def test_a_machine_that_answers_is_not_gone(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.answering.add(find(pulumi.document, f"{OURS}Member", "docker-app-2")["inputs"]["address"])
    assert refused(pulumi, forget).startswith("docker-app-2 (")


def test_without_a_quorum_nothing_is_changed(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.managers_answer = False
    before = pulumi.document
    with pytest.raises(NoManager):
        forget()
    assert pulumi.document is before and world.removed == []


def test_what_the_swarm_does_not_let_go_stays_in_the_state(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.refuses = QuorumAtRisk("taking a manager out", cause="it would cost the quorum", hint="Bring it back.")
    before = pulumi.document
    with pytest.raises(QuorumAtRisk):
        forget()
    assert pulumi.document is before


def test_machines_that_never_joined_need_no_swarm(pulumi: Pulumi, world: World, forget: Forget) -> None:
    pulumi.document["resources"] = [r for r in pulumi.document["resources"] if r["type"] != f"{OURS}Member"]
    world.managers_answer = False
    said = forget()
    assert [line for line in said if line.endswith("never joined")]
    assert world.removed == [] and pulumi.imports == 1


def test_without_consent_nothing_is_changed(pulumi: Pulumi, world: World, forget: Forget, tmp_path: Path) -> None:
    golden.check(refused(pulumi, forget, answer=False), "pve02")
    assert world.removed == []
    assert not (tmp_path / "state").exists()


def test_nodes_that_are_declared_elsewhere_already_need_no_more_words(
    pulumi: Pulumi, world: World, forget: Forget, tmp_path: Path
) -> None:
    file = tmp_path / "Pulumi.prod.yaml"
    text = file.read_text().replace("host: pve02", "host: pve03") + "  swarm:guards: {managersOnOneHost: true}\n"
    file.write_text(text)
    assert forget()[-1] == "next: `proxmox-swarm up --stack prod`"


def test_what_high_availability_has_started_elsewhere_is_not_lost(pulumi: Pulumi, world: World, forget: Forget) -> None:
    world.listed = [Guest(4201, "docker-infra-2", "pve03", "qemu", "running", ("swarm-prod",))]
    with pytest.raises(CommandError) as raised:
        forget()
    told = str(raised.value)
    assert "`pvecm delnode pve02`" in told
    golden.check(told, "docker-infra-2", "pve03")
    assert not world.removed and not pulumi.imports
