"""daemon.json as settings declare it: the keys that dockerd has, and values that exclude each other."""

from __future__ import annotations

import re
from typing import Any

import pytest

from proxmox_swarm.settings import daemon
from proxmox_swarm.settings.daemon import keys
from proxmox_swarm.settings.errors import render
from tests import golden


def problems(declared: dict[str, Any]) -> list[str]:
    return [f"{render(p.path)}: {p.why}; {p.accepted} {p.hint}" for p in daemon.check(declared)]


def test_the_key_table_has_no_split_names() -> None:
    """A name split by a line break would be refused as misspelled, and each half would be accepted as a key."""
    names = {*keys.TYPES, *keys.FORBIDDEN_KEYS}
    assert not [name for name in names if not re.fullmatch(r"[a-z0-9]+(-[a-z0-9]+)*", name)]
    assert not {"proxy", "mode", "ips", "namespace", "default-advertise-addr"} & names
    assert not set(keys.TYPES) & set(keys.FORBIDDEN_KEYS)


@pytest.mark.parametrize(
    "declared",
    [
        {"host-gateway-ips": ["192.168.4.1"]},
        {"userland-proxy": False},
        {"default-ipc-mode": "private", "default-shm-size": "128M", "default-stop-timeout": 30},
        {"min-api-version": "1.40", "nri-opts": {"enable": True}, "proxies": {"http-proxy": "http://proxy:3128"}},
        {"features": {"containerd-snapshotter": True}},
        {"features": {"containerd-snapshotter": True}, "storage-driver": "overlayfs"},
        {"features": {"containerd-snapshotter": False}, "storage-driver": "overlay2"},
        {"features": {"buildkit": True}, "storage-driver": "overlay2", "userns-remap": "default"},
        {"features": {"containerd-snapshotter": True}, "userns-remap": ""},
        {"icc": False, "ip6tables": False},
        {"bridge": "br0"},
    ],
    ids=str,
)
def test_a_valid_daemon_json_is_accepted(declared: dict[str, Any]) -> None:
    assert problems(declared) == []


@pytest.mark.parametrize(
    ("declared", "key", "names"),
    [
        ({"userland-proxy": "false"}, "userland-proxy", []),
        ({"default-shm-size": 67108864}, "default-shm-size", []),
        ({"features": {"buildkit": "true"}}, "features.buildkit", []),
        ({"containerd": "/run/containerd/containerd.sock"}, "containerd", []),
        ({"default-init": "tini"}, "default-init", []),
        ({"resolv-conf": "/etc/resolv.conf"}, "resolv-conf", []),
        (
            {"features": {"containerd-snapshotter": True}, "storage-driver": "overlay2"},
            "storage-driver",
            ["storage-driver", "overlayfs"],
        ),
        (
            {"features": {"containerd-snapshotter": False}, "storage-driver": "overlayfs"},
            "storage-driver",
            ["storage-driver", "overlay2"],
        ),
        ({"features": {"containerd-snapshotter": True}, "userns-remap": "default"}, "userns-remap", []),
        ({"features": {"embedded-containerd": True}, "cri-containerd": True}, "cri-containerd", []),
        (
            {"host-gateway-ip": "10.0.0.1", "host-gateway-ips": ["10.0.0.1"]},
            "host-gateway-ip",
            ["host-gateway-ips"],
        ),
        ({"bridge": "br0", "bip": "172.26.0.1/16"}, "bip", ["bridge", "bip"]),
        ({"bridge": "br0", "bip6": "fd00::1/64"}, "bip6", ["bridge", "bip6"]),
        ({"icc": False, "ipv6": True, "ip6tables": False}, "ip6tables", ["icc"]),
        (
            {"firewall-backend": "nftables", "features": {"swarm-nftables": True}},
            "firewall-backend",
            [],
        ),
    ],
    ids=str,
)
def test_a_daemon_json_that_dockerd_rejects_is_refused_with_a_suggested_fix(
    declared: dict[str, Any], key: str, names: list[str]
) -> None:
    (problem,) = problems(declared)
    assert problem.startswith(f"docker.daemon.{key}: ")
    golden.check(problem, *names)


def test_the_containerd_image_store_omits_the_default_storage_driver() -> None:
    assert daemon.merged({})["storage-driver"] == "overlay2"
    assert daemon.merged({"features": {"containerd-snapshotter": False}})["storage-driver"] == "overlay2"
    wanted = {"features": {"containerd-snapshotter": True}}
    assert "storage-driver" not in daemon.merged(wanted)
    assert daemon.merged({**wanted, "storage-driver": "native"})["storage-driver"] == "native"
