"""A system update includes the packages that apt lists, but never the engine."""

from __future__ import annotations

from pathlib import Path
from subprocess import CompletedProcess

import pytest

from proxmox_swarm.host.remote import system_update
from proxmox_swarm.host.remote.shared import apt, manager, packages

#: A simulated upgrade on Debian 13, with installed and new packages from several origins.
SIMULATED = """\
Reading package lists...
Inst libssl3t64 [3.5.1-1] (3.5.1-1+deb13u1 Debian-Security:13/stable-security [amd64]) []
Inst openssl [3.5.1-1] (3.5.1-1+deb13u1 Debian-Security:13/stable-security [amd64])
Inst linux-image-6.12.48+deb13-amd64 (6.12.48-1 Debian-Security:13/stable-security [amd64])
Inst linux-image-amd64 [6.12.43-1] (6.12.48-1 Debian-Security:13/stable-security [amd64])
Inst tzdata [2025a-1] (2025b-4+deb13u1 Debian:13.1/stable [all])
Inst docker.io [26.1.5+dfsg1-9] (26.1.5+dfsg1-9+b9 Debian:13.1/stable [amd64])
Inst containerd [1.7.24~ds1-6] (1.7.24~ds1-6+b4 Debian:13.1/stable [amd64])
Inst runc [1.1.15+ds1-2] (1.1.15+ds1-2+b4 Debian-Security:13/stable-security [amd64])
Conf libssl3t64 (3.5.1-1+deb13u1 Debian-Security:13/stable-security [amd64])
"""
#: In the form of Ubuntu 24.04, which has a security update in two pockets.
NOBLE = """\
Inst libc6 [2.39-0ubuntu8.3] (2.39-0ubuntu8.4 Ubuntu:24.04/noble-updates, Ubuntu:24.04/noble-security [amd64]) []
Inst cloud-init [24.3.1-0ubuntu0~24.04.2] (24.4-0ubuntu1~24.04.2 Ubuntu:24.04/noble-updates [all])
Inst containerd.io [1.7.24-1] (1.7.25-1 Docker CE:noble [amd64])
"""


def upgradable(
    monkeypatch: pytest.MonkeyPatch, system: str, simulated: str, *, security: bool
) -> dict[str, tuple[str, str]]:
    monkeypatch.setattr(packages, "release", lambda: {"ID": system})
    monkeypatch.setattr(manager, "run", lambda *argv, **_: CompletedProcess(argv, 0, simulated, ""))
    return system_update.main({"install": False, "security": security, "timeout": 5})["packages"]


def test_ubuntu_security_updates_are_selected_by_pocket(monkeypatch: pytest.MonkeyPatch) -> None:
    assert [*upgradable(monkeypatch, "ubuntu", NOBLE, security=True)] == ["libc6"]
    assert [*upgradable(monkeypatch, "ubuntu", NOBLE, security=False)] == ["libc6", "cloud-init"]


@pytest.mark.parametrize(("security", "besides"), [(False, ["tzdata"]), (True, [])])
def test_an_update_excludes_the_engine_and_can_be_limited_to_security_updates(
    security: bool, besides: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    found = upgradable(monkeypatch, "debian", SIMULATED, security=security)
    assert [*found] == ["libssl3t64", "openssl", "linux-image-amd64", *besides]
    assert found["openssl"] == (
        "3.5.1-1",
        "3.5.1-1+deb13u1",
    )


@pytest.mark.parametrize(
    ("kernels", "needs_reboot"),
    [
        (["6.12.9+deb13-amd64"], False),
        (["6.12.9+deb13-amd64", "6.12.48+deb13-amd64"], True),
        (["6.12.9+deb13-amd64", "6.12.48+deb13-cloud-amd64"], True),
        (["6.12.9+deb13-amd64", "6.1.99+deb12-amd64"], False),
        ([], False),
    ],
)
def test_a_newer_kernel_requires_a_reboot(
    kernels: list[str], needs_reboot: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(apt, "BOOT", tmp_path)
    monkeypatch.setattr(apt, "REBOOT", tmp_path / "reboot-required")
    monkeypatch.setattr(apt.platform, "release", lambda: "6.12.9+deb13-amd64")
    for kernel in kernels:
        (tmp_path / f"vmlinuz-{kernel}").touch()
    assert apt.Apt({}, 5).waits_for_reboot() == needs_reboot
    (tmp_path / "reboot-required").touch()
    assert apt.Apt({}, 5).waits_for_reboot()
