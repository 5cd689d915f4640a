"""keepalived on a node: the managed configuration, unmanaged configurations and drift."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.host.features import virtual_ip
from proxmox_swarm.host.remote.features import virtual_ip as remote
from tests import golden
from tests.unit.host.fake_host import FakeHost

ADDRESS, NODE_ADDRESSES = "10.0.4.31", ["10.0.4.30", "10.0.4.31", "10.0.4.32"]
TEXTS = (virtual_ip.configuration(ADDRESS, NODE_ADDRESSES, "10.0.4.20", 24), virtual_ip.health_check(ADDRESS, 443))
APPLY = {"action": "apply", "address": ADDRESS, "config": TEXTS[0], "script": TEXTS[1], "timeout": 1}


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeHost:
    fake = FakeHost(tmp_path, monkeypatch)
    fake.set_address("ens19", ADDRESS)
    fake.programs["journalctl"] = "reason"
    fake.patch(remote, CONFIG=tmp_path / "keepalived.conf", CHECK=tmp_path / "answers")
    fake.patch(remote.packages, need=lambda *_: None)
    return fake


def test_keepalived_uses_the_interface_that_has_the_node_address(node: FakeHost) -> None:
    remote.main(APPLY)
    text = remote.CONFIG.read_text()
    assert "interface ens19\n" in text and "unicast_src_ip 10.0.4.31\n" in text
    assert "10.0.4.31\n    }" not in text and "        10.0.4.30\n        10.0.4.32\n    }" in text, (
        "a node is not its own peer"
    )
    assert remote.main({**APPLY, "action": "check"}) == []


def test_the_prefix_length_defaults_to_that_of_the_node_address(node: FakeHost) -> None:
    args = {**APPLY, "config": virtual_ip.configuration(ADDRESS, NODE_ADDRESSES, "10.0.5.20", None)}
    remote.main(args)
    assert " 10.0.5.20/22\n" in remote.CONFIG.read_text()
    assert remote.main({**args, "action": "check"}) == []


@pytest.mark.parametrize("address", ["10.0.8.20", "10.0.4.0", "10.0.7.255"])
def test_an_address_outside_the_node_subnet_is_refused(node: FakeHost, address: str) -> None:
    with pytest.raises(SystemExit, match=r"10\.0\.4\.0/22"):
        remote.main({**APPLY, "config": virtual_ip.configuration(ADDRESS, NODE_ADDRESSES, address, None)})
    assert not remote.CONFIG.exists()


def test_keepalived_restarts_only_if_its_files_change(node: FakeHost) -> None:
    remote.main(APPLY)
    node.commands.clear()
    remote.main(APPLY)
    assert "stop" not in node.unit_actions
    other = {**APPLY, "script": virtual_ip.health_check(ADDRESS, 80)}
    remote.main(other)
    assert node.unit_actions == ["start", "stop", "start"]


def test_check_detects_a_manual_edit(node: FakeHost) -> None:
    remote.main(APPLY)
    remote.CONFIG.write_text(remote.CONFIG.read_text().replace("nopreempt\n", ""))
    assert remote.main({**APPLY, "action": "check"}) == [str(remote.CONFIG)]


def test_an_unmanaged_keepalived_is_not_changed(node: FakeHost) -> None:
    remote.CONFIG.write_text("vrrp_instance mine {}\n")
    with golden.raises(SystemExit):
        remote.main(APPLY)
    remote.main({"action": "remove"})
    assert remote.CONFIG.read_text() == "vrrp_instance mine {}\n" and node.unit_actions == []


def test_a_failed_keepalived_start_reports_the_reason(node: FakeHost) -> None:
    node.programs["systemctl start"] = ""  # keepalived exits immediately
    with golden.raises(SystemExit, "reason", "keepalived"):
        remote.main(APPLY)


def test_with_selinux_the_health_check_is_installed_in_the_unconfined_folder(
    node: FakeHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = tmp_path / "libexec/answers"
    monkeypatch.setattr(remote.packages, "release", lambda: {"ID": "rocky", "VERSION_ID": "9.6"})
    monkeypatch.setattr(remote, "UNCONFINED_CHECK", script)
    config = TEXTS[0].replace(virtual_ip.CHECK, str(remote.CHECK))
    remote.main({**APPLY, "config": config})
    assert f'script "{script}"' in remote.CONFIG.read_text() and not remote.CHECK.exists()
    assert remote.main({**APPLY, "config": config, "action": "check"}) == []
    remote.main({"action": "remove"})
    assert not script.exists()
