"""Firewall rules: rendering from the settings, and the rollback of rules that block SSH logins."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.host.features import firewall
from proxmox_swarm.host.features.firewall_rules import rules
from proxmox_swarm.host.remote.features import firewall as remote
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.target import Target
from proxmox_swarm.settings.schema import Firewall
from tests import golden
from tests.unit.host.fake_host import FakeHost

DECLARED = {
    "allow": [{"ports": [80, "53/udp"]}, {"ports": [9443], "from": ["192.168.0.0/16", "2001:db8::7"]}],
    "ssh": ["192.168.2.0/24"],
}
V4 = """\
# Managed by proxmox-swarm: change the settings, not this file.
*mangle
:PROXMOX-SWARM - [0:0]
:PROXMOX-SWARM-NODES - [0:0]
:PROXMOX-SWARM-OPEN - [0:0]
-A PROXMOX-SWARM -i lo -j RETURN
-A PROXMOX-SWARM -i docker+ -j RETURN
-A PROXMOX-SWARM -i br-+ -j RETURN
-A PROXMOX-SWARM -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
-A PROXMOX-SWARM -s 10.0.4.30 -g PROXMOX-SWARM-NODES
-A PROXMOX-SWARM -s 10.0.4.31 -g PROXMOX-SWARM-NODES
-A PROXMOX-SWARM -m recent --name proxmox-swarm --rcheck --seconds 3600 -g PROXMOX-SWARM-NODES
-A PROXMOX-SWARM-NODES -p icmp -j RETURN
-A PROXMOX-SWARM-NODES -p esp -j RETURN
-A PROXMOX-SWARM-NODES -p vrrp -j RETURN
-A PROXMOX-SWARM-NODES -p tcp --dport 2377 -j RETURN
-A PROXMOX-SWARM-NODES -p tcp --dport 7946 -j RETURN
-A PROXMOX-SWARM-NODES -p udp --dport 7946 -j RETURN
-A PROXMOX-SWARM-NODES -p udp --dport 7789 -j RETURN
-A PROXMOX-SWARM-NODES -g PROXMOX-SWARM-OPEN
-A PROXMOX-SWARM -g PROXMOX-SWARM-OPEN
-A PROXMOX-SWARM-OPEN -s 192.168.2.0/24 -p tcp --dport 22 -j RETURN
-A PROXMOX-SWARM-OPEN -s 0.0.0.0/0 -p udp --dport 53 -j RETURN
-A PROXMOX-SWARM-OPEN -s 0.0.0.0/0 -p tcp --dport 80 -j RETURN
-A PROXMOX-SWARM-OPEN -s 192.168.0.0/16 -p tcp --dport 9443 -j RETURN
-A PROXMOX-SWARM-OPEN -s 192.168.2.0/24 -p icmp --icmp-type echo-request -j RETURN
-A PROXMOX-SWARM-OPEN -m addrtype --dst-type LOCAL -m conntrack --ctstate NEW -m limit --limit 10/min \
-j LOG --log-prefix "proxmox-swarm drops "
-A PROXMOX-SWARM-OPEN -j DROP
COMMIT
"""
TARGET = Target(node="app-1", address="10.0.4.30", user="ops", host_key="ssh-ed25519 AAAA")
RULES = {"iptables": V4}


def test_the_rules_match_the_settings() -> None:
    opened = Firewall.model_validate(DECLARED).open
    rendered = rules(opened, ["10.0.4.30", "10.0.4.31"], data_path_port=7789, shared_address=True)
    assert rendered["iptables"] == V4
    v6 = [line for line in rendered["ip6tables"].splitlines() if line.startswith("-A PROXMOX-SWARM-OPEN -s")]
    assert v6 == [
        "-A PROXMOX-SWARM-OPEN -s ::/0 -p udp --dport 53 -j RETURN",
        "-A PROXMOX-SWARM-OPEN -s ::/0 -p tcp --dport 80 -j RETURN",
        "-A PROXMOX-SWARM-OPEN -s 2001:db8::7/128 -p tcp --dport 9443 -j RETURN",
    ]
    reordered = dict(reversed(opened.items()))
    assert rendered == rules(reordered, ["10.0.4.31", "10.0.4.30"], data_path_port=7789, shared_address=True)
    files = rules(opened, ["10.0.4.30", "10.0.4.31"], data_path_port=7789, shared_address=True, files=True)["iptables"]
    assert sorted({*files.splitlines()} - {*V4.splitlines()}) == [
        f"-A PROXMOX-SWARM-NODES -p tcp --dport {ports} -j RETURN" for ports in ("24007:24008", "49152:49251")
    ]
    both = rules(opened, ["10.0.4.30", "10.0.4.31"], data_path_port=7789, shared_address=True, transfers=True)
    assert {*both["iptables"].splitlines()} - {*V4.splitlines()} == {
        "-A PROXMOX-SWARM-NODES -p tcp --dport 7950:7957 -j RETURN"
    }
    assert "vrrp" not in rules(opened, [], data_path_port=4789, shared_address=False)["iptables"]


class FakeFirewallFeature:
    """A fake node that records the firewall actions."""

    def __init__(self) -> None:
        self.actions: list[str] = []

    def run_feature(self, _: Any, name: str, action: str, *_args: Any, **__: Any) -> dict[str, Any]:
        assert name == "firewall"
        self.actions.append(action)
        return {}


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> FakeFirewallFeature:
    fake = FakeFirewallFeature()
    monkeypatch.setattr(firewall, "run_feature", fake.run_feature)
    return fake


def test_rules_are_persisted_after_a_new_login_succeeds(
    node: FakeFirewallFeature, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(firewall, "verify_login", lambda *_: node.actions.append("login"))
    firewall.apply(Connection(TARGET), RULES)
    firewall.apply(Connection(TARGET), RULES, guests=["10.0.4.32"])
    assert node.actions == ["try", "login", "apply", "try", "login", "apply", "admit"]


def test_rules_that_block_ssh_are_rolled_back(node: FakeFirewallFeature, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise Unreachable("connecting by SSH", cause="port 22 does not answer within 15 s")

    monkeypatch.setattr(firewall, "verify_login", refuse)
    with golden.raises(HostError, "app-1", "port 22 does not answer", "os.firewall.ssh"):
        firewall.apply(Connection(TARGET), RULES)
    assert node.actions == ["try", "undo"]


@pytest.fixture
def system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeHost:
    fake = FakeHost(tmp_path, monkeypatch)
    fake.set_address("ens18", "10.0.4.30")
    for name, file in (("LOADER", "load"), ("RULES", "kept"), ("TRIAL", "trial"), ("UNIT", "boot.service")):
        monkeypatch.setattr(remote, name, tmp_path / file)
    return fake


TRY = {"action": "try", "rules": RULES, "loader": "#!/bin/sh\n", "address": "10.0.4.30", "timeout": 60}


def test_the_rollback_timer_starts_before_the_trial_rules_are_loaded(system: FakeHost) -> None:
    remote.main(TRY)
    timer, trial = system.commands[-2:]
    assert "--on-active=60" in timer and timer.endswith("load kept") and trial == "load trial"
    assert not remote.RULES.exists(), "nothing is saved yet"


def test_rules_that_the_kernel_rejects_are_rolled_back(system: FakeHost) -> None:
    system.programs["load trial"] = (1, "", "no such match\n")
    with golden.raises(SystemExit, "no such match"):
        remote.main(TRY)
    assert system.commands[-2:] == ["systemctl stop proxmox-swarm-firewall-undo.timer", "load kept"]


def test_no_rules_are_loaded_if_the_rollback_timer_fails(system: FakeHost) -> None:
    system.programs["systemd-run"] = (1, "", "no such match\n")
    with golden.raises(SystemExit):
        remote.main(TRY)
    assert "load trial" not in system.commands


def test_a_node_interface_named_like_a_docker_bridge_is_refused(system: FakeHost) -> None:
    system.set_address("br-lan", "10.0.4.30")
    with pytest.raises(SystemExit, match="br-lan"):
        remote.main(TRY)


def test_applied_rules_are_enabled_at_boot_and_remove_deletes_all_files(system: FakeHost, tmp_path: Path) -> None:
    remote.main(TRY)
    remote.main({"action": "apply", "unit": "[Unit]\n"})
    assert remote.read_rules(remote.RULES) == RULES and "systemctl enable boot.service" in system.commands
    remote.main({"action": "remove"})
    assert "load kept" in system.commands and list(tmp_path.iterdir()) == []


def test_check_detects_drift_in_the_saved_and_the_loaded_rules(system: FakeHost) -> None:
    remote.main(TRY)
    remote.main({"action": "apply", "unit": "[Unit]\n"})
    check_args = {"action": "check", "rules": RULES}
    assert remote.main(check_args) == []
    assert remote.main({**check_args, "rules": {"iptables": "other"}}) == ["rules"]
    system.programs["unshare"] = "-A PREROUTING -j PROXMOX-SWARM\n"
    system.programs["sh"] = ":PREROUTING ACCEPT [5:300]\n"
    assert remote.main(check_args) == ["rules"], "flushed by hand"
