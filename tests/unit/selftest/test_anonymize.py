"""The anonymizer replaces private values and keeps diagnostic details."""

from __future__ import annotations

import base64

import pytest

from proxmox_swarm.selftest.anonymize import WITHHELD, Anonymizer


@pytest.mark.parametrize(
    ("text", "private"),
    [
        ("no route to 10.7.3.21:22", "10.7.3"),
        ("ip=10.7.3.21/24,gw=10.7.3.1.", "10.7.3"),
        ("dial [2001:db8::7]:8006", "db8"),
        ("from 2001:db8:1:2:3:4:5:6 on", "db8"),
        ("virtio=BC:24:11:0C:00:1E,tag=4", "24:11"),
        ("lookup nas.mueller.example failed", "mueller"),
        ("lookup proxmox.mueller.md failed", "mueller"),
        ("GET https://mirror.mueller.example/a?sig=abcdef", "mueller"),
        ("GET https://mirror/mueller?sig=1", "mueller"),
        ("GET http://anna:hunter2@cache:3142", "hunter2"),
        ("anna@ldap!ci lacks VM.Audit", "anna"),
        ("UPID:x:0001:0002:0003:qmstart:100:anna@pam!ci:", "anna"),
        ("PVEAPIToken=a@pve!b=5f2b1c3e-1111-2222-3333-444455556666", "5f2b1c3e"),
        ("ticket PVE:root@pam:66AA0000::c2lnbmF0dXJl", "c2lnbmF0dXJl"),
        ("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0", "C3NzaC1l"),
        ("SWMTKN-1-abcdef-ghijkl", "abcdef"),
        ("cannot read /home/anna/key", "anna"),
    ],
)
def test_values_with_a_known_pattern_are_replaced_without_being_registered(text: str, private: str) -> None:
    assert private not in Anonymizer().text(text)


@pytest.mark.parametrize(
    "text",
    [
        "lacks VM.Config.Disk; set swarm:os.dns or proxmox.image.url",
        "docker.service failed at 12:30:05, see cloud-init-output.log",
        "Docker 28.5.1 on 6.12.43+deb13-cloud-amd64, pc-i440fx-10.1+pve0",
        "storage local-lvm is not online",
    ],
)
def test_diagnostic_details_are_kept(text: str) -> None:
    names = Anonymizer()
    names.add("storage", ["local-lvm"])
    names.add("network", ["storage"])
    assert names.text(text) == text


def test_the_same_value_gets_the_same_replacement() -> None:
    names = Anonymizer()
    names.add("host", ["Castor", "castor-2"])
    assert names.text("castor-2 10.0.4.30 image-CASTOR 10.0.5.30") == "host-2 net-1.30 image-host-1 net-2.30"
    assert names.text("https://10.0.5.1:8006, https://castor:8006 castor.log") == (
        "https://net-2.1:8006, https://host-1:8006 host-1.log"
    )


def test_a_host_is_replaced_even_if_its_name_is_common_or_looks_like_a_replacement() -> None:
    names = Anonymizer()
    names.add("host", ["pve", "host-1"])
    assert not {"pve", "host-1"} & set(names.text("pve host-1").split())


def test_a_secret_is_removed_also_when_it_is_encoded() -> None:
    names = Anonymizer()
    names.add_secrets(["p@ss word/1"])
    encoded = base64.b64encode(b"p@ss word/1").decode().rstrip("=")
    assert names.text(f"p@ss word/1 p%40ss%20word%2F1 {encoded}") == "(secret) (secret) (secret)"


def test_the_guard_removes_each_line_that_still_has_a_secret() -> None:
    names = Anonymizer()
    names.add_secrets(["first line\nit's the second"])
    assert names.guard("a: 1\nb: 'it''s the second'\nc: 2\n") == f"a: 1\n{WITHHELD}\nc: 2\n"
