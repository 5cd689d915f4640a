"""keepalived on a node: our configuration in place, somebody else's left alone, drift seen."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from proxmox_swarm.host.features import virtual_ip
from proxmox_swarm.host.remote.features import virtual_ip as remote
from proxmox_swarm.host.remote.shared import commands
from tests import golden

OWN, OTHERS = "10.0.4.31", ["10.0.4.30", "10.0.4.31", "10.0.4.32"]
TEXTS = (virtual_ip.configuration(OWN, OTHERS, "10.0.4.20", 24), virtual_ip.health_check(OWN, 443))
WANTED = {"action": "apply", "address": OWN, "config": TEXTS[0], "script": TEXTS[1], "timeout": 1}


class Node:
    """A node whose second interface has the address; ``starts`` says whether keepalived takes what it is given."""

    def __init__(self) -> None:
        self.did: list[str] = []
        self.active, self.starts = False, True

    def run(self, *argv: str, timeout: float = 60) -> subprocess.CompletedProcess[str]:
        """What the program asks of the system."""
        words = " ".join(argv)
        if argv[0] == "ip":
            listed = [{"ifname": "lo"}, {"ifname": "ens19", "addr_info": [{"local": OWN, "prefixlen": 22}]}]
            return subprocess.CompletedProcess(argv, 0, json.dumps(listed), "")
        if argv[1] in ("start", "stop", "disable"):
            self.did.append(argv[1])
            self.active = argv[1] == "start" and self.starts
        return subprocess.CompletedProcess(argv, 0, "active" if "is-active" in words and self.active else "reason", "")


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    there = Node()
    for name, value in {
        "CONFIG": tmp_path / "keepalived.conf",
        "CHECK": tmp_path / "answers",
        "run": there.run,
    }.items():
        monkeypatch.setattr(remote, name, value)
    monkeypatch.setattr(commands, "run", there.run)
    monkeypatch.setattr(remote.packages, "need", lambda *_: None)
    return there


def test_it_runs_with_the_interface_that_has_the_node_s_address(node: Node) -> None:
    remote.main(WANTED)
    text = remote.CONFIG.read_text()
    assert "interface ens19\n" in text and "unicast_src_ip 10.0.4.31\n" in text
    assert "10.0.4.31\n    }" not in text and "        10.0.4.30\n        10.0.4.32\n    }" in text, "no peer of itself"
    assert remote.main({**WANTED, "action": "check"}) == []


def test_without_a_prefix_it_takes_that_of_the_node_s_address(node: Node) -> None:
    wanted = {**WANTED, "config": virtual_ip.configuration(OWN, OTHERS, "10.0.5.20", None)}
    remote.main(wanted)
    assert " 10.0.5.20/22\n" in remote.CONFIG.read_text()
    assert remote.main({**wanted, "action": "check"}) == []


@pytest.mark.parametrize("address", ["10.0.8.20", "10.0.4.0", "10.0.7.255"])
def test_an_address_outside_the_node_s_subnet_is_refused(node: Node, address: str) -> None:
    with pytest.raises(SystemExit, match=r"10\.0\.4\.0/22"):
        remote.main({**WANTED, "config": virtual_ip.configuration(OWN, OTHERS, address, None)})
    assert not remote.CONFIG.exists()


def test_what_is_in_force_is_not_restarted(node: Node) -> None:
    remote.main(WANTED)
    node.did.clear()
    remote.main(WANTED)
    assert "stop" not in node.did
    other = {**WANTED, "script": virtual_ip.health_check(OWN, 80)}
    remote.main(other)
    assert node.did == ["start", "stop", "start"]


def test_a_hand_edit_is_seen(node: Node) -> None:
    remote.main(WANTED)
    remote.CONFIG.write_text(remote.CONFIG.read_text().replace("nopreempt\n", ""))
    assert remote.main({**WANTED, "action": "check"}) == [str(remote.CONFIG)]


def test_somebody_s_own_keepalived_is_left_alone(node: Node) -> None:
    remote.CONFIG.write_text("vrrp_instance mine {}\n")
    with golden.raises(SystemExit):
        remote.main(WANTED)
    remote.main({"action": "remove"})
    assert remote.CONFIG.read_text() == "vrrp_instance mine {}\n" and node.did == []


def test_one_that_does_not_run_says_why(node: Node) -> None:
    node.starts = False
    with golden.raises(SystemExit, "reason", "keepalived"):
        remote.main(WANTED)


def test_under_selinux_the_check_is_where_keepalived_may_run_it(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = tmp_path / "libexec/answers"
    monkeypatch.setattr(remote.packages, "release", lambda: {"ID": "rocky", "VERSION_ID": "9.6"})
    monkeypatch.setattr(remote, "UNCONFINED_CHECK", script)
    config = TEXTS[0].replace(virtual_ip.CHECK, str(remote.CHECK))
    remote.main({**WANTED, "config": config})
    assert f'script "{script}"' in remote.CONFIG.read_text() and not remote.CHECK.exists()
    assert remote.main({**WANTED, "config": config, "action": "check"}) == []
    remote.main({"action": "remove"})
    assert not script.exists()
