"""`proxmox-swarm setup` on common cluster layouts: each gets working settings or an explanation."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab.pve.core import Hardware
from proxmox_swarm.lab.pve.faults import Fault
from proxmox_swarm.lab.pve.storage.storages import Definition
from proxmox_swarm.lab.pve.vms.properties import TIB
from proxmox_swarm.proxmox import survey
from proxmox_swarm.setup import network
from tests import golden
from tests.unit.lab.pve.support import GIB, Topology
from tests.unit.setup.workstation import Machine

#: The content types of `local` after installation.
DEFAULT_CONTENT = ("iso", "vztmpl", "backup")
#: Use the hosts' network: omit the answers that `setup` can detect.
HOST_NETWORK = {"subnet": None, "gateway": None}


#: The expected output of `setup`: a literal command or setting, or the names in one line of a message.
ExpectedOutput = list[str | tuple[str, ...]]


def check_output(output: str, expected_output: ExpectedOutput) -> None:
    for expected in expected_output:
        if isinstance(expected, str):
            assert expected in output
        else:
            golden.check_lines(output, *expected)


def host(number: int = 11, free: int = 60, **bridge: Any) -> Hardware:
    """A host with one bridge and ``free`` GiB of free memory."""
    address = {"cidr": f"192.168.1.{number}/24", "gateway": "192.168.1.1"}
    vmbr0 = {"iface": "vmbr0", "type": "bridge", "method": "static", "active": 1, "priority": 3, **address, **bridge}
    return Hardware(
        network=[{key: value for key, value in vmbr0.items() if value is not None}],
        memory={"total": 128 * GIB, "used": (128 - free) * GIB},
    )


def hosts(count: int, **more: Any) -> dict[str, Hardware | None]:
    return {f"pve{number}": host(10 + number, **more) for number in range(1, count + 1)}


def storages(names: Mapping[str, Any], /, **definitions: tuple[str, tuple[str, ...]]) -> list[Definition]:
    """Storages that all hosts have; ``_`` in a name is ``-``."""
    return [Definition(name.replace("_", "-"), *what, tuple(names)) for name, what in definitions.items()]


def usage(*names: str, free: int = 0) -> dict[str, int]:
    """The usage of a storage that has ``free`` GiB left on these hosts."""
    return dict.fromkeys(names, 2 * TIB - free * GIB)


LOCAL = ("dir", DEFAULT_CONTENT)
LVM = ("lvmthin", ("images", "rootdir"))
ZFS = ("zfspool", ("images", "rootdir"))
ONE, TWO, THREE = hosts(1), hosts(2), hosts(3)

CLUSTERS: dict[str, tuple[Topology, dict[str, Any], list[str], ExpectedOutput]] = {
    "one host": (
        Topology(ONE, storages(ONE, local=LOCAL, local_lvm=LVM)),
        {},
        [
            "pve1: local-lvm, local",
            "manager: 1 of 4 GiB on pve1",
            "worker: 1 of 16 GiB on pve1",
            "192.168.1.30 on vmbr0",
        ],
        [("manager", "pve1"), "pvesm set local --content backup,import,iso,snippets,vztmpl"],
    ),
    "two hosts": (
        Topology(TWO, storages(TWO, local=LOCAL, local_zfs=ZFS)),
        {},
        [
            *("pve1: local-zfs, local", "pve2: local-zfs, local", "manager: 1 of 4 GiB on pve1"),
            *("worker: 2 of 16 GiB on pve1 pve2", "192.168.1.30 on vmbr0"),
        ],
        [("manager", "pve1")],
    ),
    "a directory alone": (
        Topology(THREE, storages(THREE, local=LOCAL)),
        {"workers": 0},
        ["pve1: local, local", "pve2: local, local", "pve3: local, local", "manager: 3 of 4 GiB on pve1 pve2 pve3"],
        ["pvesm set local --content backup,images,import,iso,snippets,vztmpl"],
    ),
    "Ceph": (
        Topology(
            THREE,
            storages(
                THREE,
                local=LOCAL,
                cephfs=("cephfs", (*DEFAULT_CONTENT, "snippets", "import")),
                ceph_vm=("rbd", ("images",)),
            ),
        ),
        {"workers": 0},
        ["pve1: ceph-vm, local", "pve2: ceph-vm, local", "pve3: ceph-vm, local"],
        [],
    ),
    "Ceph, and local is full": (
        Topology(
            THREE,
            [
                Definition("local", "dir", DEFAULT_CONTENT, tuple(THREE), usage(*THREE)),
                *storages(THREE, cephfs=("cephfs", DEFAULT_CONTENT), ceph_vm=("rbd", ("images",))),
            ],
        ),
        {"workers": 0},
        ["pve1: ceph-vm, cephfs", "pve2: ceph-vm, cephfs", "pve3: ceph-vm, cephfs"],
        ["pvesm set cephfs --content"],
    ),
    "a file server with more room than the hosts' own disks": (
        Topology(
            THREE,
            [
                *storages(THREE, local=LOCAL, nas=("nfs", ("images", "backup"))),
                Definition("local-lvm", *LVM, tuple(THREE), usage(*THREE, free=200)),
            ],
        ),
        {"workers": 0},
        ["pve1: local-lvm, local", "pve2: local-lvm, local", "pve3: local-lvm, local"],
        [],
    ),
    "disks on a file server alone": (
        Topology(THREE, storages(THREE, local=LOCAL, nas=("nfs", ("images",)), san=("iscsi", ("images",)))),
        {"workers": 0},
        ["pve1: nas, local", "pve2: nas, local", "pve3: nas, local"],
        [],
    ),
    "a full storage, and others on some hosts only": (
        Topology(
            THREE,
            [
                *storages(THREE, local=LOCAL),
                Definition("fast.ssd_1", "zfspool", ("images",), ("pve1", "pve3")),
                Definition("local-lvm", *LVM, tuple(THREE), usage("pve1", "pve3")),
            ],
        ),
        {"workers": 0},
        ["pve1: fast.ssd_1, local", "pve2: local-lvm, local", "pve3: fast.ssd_1, local"],
        [],
    ),
    "one of four hosts has no room": (
        Topology(
            (four := hosts(4)),
            [
                *storages(four, local=LOCAL),
                Definition("local-lvm", "lvm", ("images",), tuple(four), usage("pve2", free=3)),
            ],
        ),
        {"workers": 0},
        ["pve1: local-lvm, local", "pve2: local, local", "manager: 3 of 4 GiB on pve1 pve2 pve3"],
        [],
    ),
    "hosts of different size": (
        Topology(
            (mixed := {"big": host(11, 100), "nuc": host(12, 8), "old": host(13, 2), "pi": host(14, 40)}),
            storages(mixed, local=LOCAL, local_lvm=LVM),
        ),
        {},
        ["manager: 3 of 4 GiB on big nuc pi", "worker: 2 of 16 GiB on big pi"],
        [("old", "2.0 GiB")],
    ),
    "more workers than there is memory for": (
        Topology((small := hosts(1, free=8)), storages(small, local=LOCAL, local_lvm=LVM)),
        {"workers": 4},
        ["worker: 4 of 2 GiB on pve1"],
        [("pve1", "8 GiB", "12")],
    ),
    "no memory free on any host": (
        Topology((tight := hosts(3, free=1)), storages(tight, local=LOCAL, local_lvm=LVM)),
        {},
        ["manager: 3 of 2 GiB on pve1 pve2 pve3"],
        [("pve2", "1 GiB", "2")],
    ),
    "Btrfs, where the installer turns `local` off": (
        Topology(ONE, storages(ONE, local_btrfs=("btrfs", ("iso", "vztmpl", "images", "rootdir")))),
        {"workers": 0},
        ["pve1: local-btrfs, local-btrfs"],
        ["pvesm set local-btrfs --content images,import,iso,rootdir,snippets,vztmpl"],
    ),
    "names that a file could take for something else": (
        Topology(
            (odd := {"1e3": host(11), "no": host(12), "Worker-1": host(13)}),
            storages(odd, local=LOCAL, a1=ZFS),
        ),
        {},
        ["1e3: a1, local", "Worker-1: a1, local", "no: a1, local", "swarm-manager: 3 of 4 GiB on 1e3 Worker-1 no"],
        ["'1e3': {", "'no': {"],
    ),
    "hosts on a VLAN of their own": (
        Topology(
            {
                "pve1": Hardware(
                    [
                        {"iface": "vmbr0", "type": "bridge", "method": "manual", "bridge_vlan_aware": 1, "priority": 3},
                        {
                            "iface": "vmbr0.7",
                            "type": "vlan",
                            "vlan-raw-device": "vmbr0",
                            "vlan-id": 7,
                            "cidr": "10.201.7.11/24",
                            "gateway": "10.201.7.1",
                            "method": "static",
                            "priority": 4,
                        },
                    ]
                )
            },
            storages(ONE, local=LOCAL, local_lvm=LVM),
        ),
        {"workers": 0},
        ["10.201.7.30 on vmbr0 tag 7"],
        ["addressPool: 10.101.0.0/16"],
    ),
    "a LAN that has all of 10.0.0.0/8": (
        Topology({"pve1": host(cidr="10.3.2.1/8", gateway="10.0.0.1")}, storages(ONE, local=LOCAL, local_lvm=LVM)),
        {"workers": 0},
        ["10.0.0.30 on vmbr0"],
        ["addressPool: 172.31.0.0/16"],
    ),
    "IPv6 beside IPv4": (
        Topology(ONE, storages(ONE, local=LOCAL, local_lvm=LVM), {"pve1": "fd00::11"}),
        {"workers": 0},
        ["192.168.1.30 on vmbr0", "ssh fd00::11"],
        ["https://[fd00::11]:8006"],
    ),
    "IPv6 alone": (
        Topology(
            {"pve1": host(cidr=None, gateway=None, cidr6="fd00::11/64", gateway6="fd00::1")},
            storages(ONE, local=LOCAL, local_lvm=LVM),
            {"pve1": "fd00::11"},
        ),
        {"workers": 0, "subnet": "192.168.4.0/24", "gateway": "192.168.4.1"},
        ["192.168.4.30 on vmbr0", "ssh fd00::11"],
        ["https://[fd00::11]:8006"],
    ),
}


def summary(settings: Any) -> list[str]:
    """Summarize the settings in the format of ``CLUSTERS``."""
    lines = [f"{name}: {found.datastore}, {found.images}" for name, found in settings.proxmox.hosts.items()]
    pools: dict[str, list[Any]] = {}
    for node in settings.nodes.values():
        pools.setdefault(node.pool, []).append(node)
    for pool, nodes in pools.items():
        on = " ".join(sorted({node.host for node in nodes}))
        lines.append(f"{pool}: {len(nodes)} of {nodes[0].memory:g} GiB on {on}")
    nic = settings.managers[0].nics[0]
    lines.append(f"{nic.address} on {nic.bridge}" + (f" tag {nic.vlan}" if nic.vlan else ""))
    return [*lines, f"ssh {settings.proxmox.hosts[settings.managers[0].host].ssh[0]}"]


@pytest.mark.parametrize(("topology", "answers", "proposed", "expected_output"), CLUSTERS.values(), ids=CLUSTERS)
def test_each_kind_of_cluster_gets_settings_that_fit_it(
    topology: Topology,
    answers: dict[str, Any],
    proposed: list[str],
    expected_output: ExpectedOutput,
    run_on_workstation: Any,
) -> None:
    async def scenario(machine: Machine) -> None:
        done = await machine.setup(**{**HOST_NETWORK, **answers})
        assert done.exit_code == 0, f"{done.output}{done.exception}"
        found = summary(machine.settings())
        assert [line for line in proposed if line not in found] == [], found
        check_output(done.output, expected_output)
        assert await machine.findings(machine.saved_variables()["PROXMOX_VE_API_TOKEN"]) == {}

    run_on_workstation(scenario, topology)


def off(*names: str, kind: Any = "host-down") -> list[Fault]:
    return [Fault(kind, host=name) for name in names]


LVM_THREE = storages(THREE, local=LOCAL, local_lvm=LVM)
VLAN_AWARE = hosts(3, bridge_vlan_aware=1)
#: Clusters with a problem: whether settings are still written, and the expected output.
PROBLEMS: dict[str, tuple[Topology, list[Fault], dict[str, Any], bool, ExpectedOutput]] = {
    "a host is off": (
        Topology(THREE, LVM_THREE),
        off("pve3"),
        {},
        True,
        [("pve3",), ("manager", "pve1"), "rename Pulumi.prod.yaml"],
    ),
    "a host's API is dead": (
        Topology(THREE, LVM_THREE),
        off("pve2", kind="api-down"),
        {},
        True,
        [("pve2", "GET nodes/pve2/storage", "No route to host")],
    ),
    "no majority of the hosts": (
        Topology(TWO, storages(TWO, local=LOCAL, local_lvm=LVM)),
        off("pve2"),
        {},
        True,
        [("quorum", "pvecm status")],
    ),
    "every storage is full": (
        Topology(
            ONE,
            [
                Definition("local", "dir", DEFAULT_CONTENT, ("pve1",), usage("pve1", free=5)),
                *storages(ONE, san=("iscsi", ("images",))),
            ],
        ),
        [],
        {},
        False,
        [("pve1", "20 GiB", "local", "5 GiB"), ("node",)],
    ),
    "no file storage": (
        Topology(ONE, storages(ONE, tank=ZFS)),
        [],
        {},
        False,
        [("pve1", "1 GiB"), "pvesm set local --disable 0"],
    ),
    "no common bridge": (
        Topology({"pve1": host(11), "pve2": host(12, iface="vmbr1")}, storages(TWO, local=LOCAL, local_lvm=LVM)),
        [],
        {},
        False,
        [("pve1", "vmbr0", "pve2", "vmbr1")],
    ),
    "a VLAN on a plain bridge without a port": (
        Topology({**VLAN_AWARE, "pve2": host(12)}, LVM_THREE),
        [],
        {"vlan": 4, "subnet": "192.168.4.0/24", "gateway": "192.168.4.1"},
        False,
        [("vmbr0", "pve2", "ifreload -a"), "`bridge-vlan-aware yes`", "`bridge-vids 2-4094`"],
    ),
    "an address that a host has": (
        Topology(THREE, LVM_THREE),
        [],
        {"firstAddress": 8},
        False,
        [("192.168.1.11", "6", "pve1")],
    ),
    "a network with too few addresses": (
        Topology({"pve1": host(cidr="192.168.1.2/29")}, storages(ONE, local=LOCAL, local_lvm=LVM)),
        [],
        {"workers": 5},
        False,
        [("192.168.1.0/29", "6", "workers")],
    ),
    "an unknown bridge": (
        Topology(THREE, LVM_THREE),
        [],
        {"bridge": "vmbr1"},
        False,
        [("bridge", "vmbr1", "vmbr0")],
    ),
}


@pytest.mark.parametrize(
    ("topology", "faults", "answers", "is_written", "expected_output"), PROBLEMS.values(), ids=PROBLEMS
)
def test_cluster_problems_are_reported_with_a_fix(
    topology: Topology,
    faults: list[Fault],
    answers: dict[str, Any],
    is_written: bool,
    expected_output: ExpectedOutput,
    run_on_workstation: Any,
) -> None:
    async def scenario(machine: Machine) -> None:
        for fault in faults:
            machine.api.pve.faults.add(fault)
        done = await machine.setup(**{**HOST_NETWORK, **answers})
        text = f"{done.output}{done.exception}"
        check_output(text, expected_output)
        assert (machine.folder / "Pulumi.prod.yaml").exists() == is_written
        assert is_written or machine.api.pve.state.access.get("users", {}) == {}

    run_on_workstation(scenario, topology)


def test_addresses_in_use_are_skipped(run_on_workstation: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """A printer or a NAS is not in the guest list of Proxmox VE."""
    in_use = {"192.168.1.32", "192.168.1.40"}
    monkeypatch.setattr(
        network, "responding_addresses", lambda asked: [address for address in asked if address in in_use]
    )

    async def scenario(machine: Machine) -> None:
        await machine.setup(**HOST_NETWORK)
        assert [node.address for node in machine.settings().nodes.values()] == [f"192.168.1.{n}" for n in range(33, 39)]

    run_on_workstation(scenario, Topology(THREE, LVM_THREE))


def test_a_firewall_that_responds_on_every_address_is_reported(
    run_on_workstation: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(network, "responding_addresses", lambda asked: asked)

    async def scenario(machine: Machine) -> None:
        done = await machine.setup(**HOST_NETWORK)
        golden.check(str(done.exception), "22")

    run_on_workstation(scenario, Topology(THREE, LVM_THREE))


def test_a_self_signed_certificate_is_added_to_the_bundle(run_on_workstation: Any) -> None:
    """A CA-signed certificate is not added: its CA may be withdrawn, and not every library would accept it."""
    own, signed = (
        {
            "filename": "pveproxy-ssl.pem",
            "san": ["127.0.0.1"],
            "subject": "/CN=a",
            "issuer": issuer,
            "pem": f"PEM {issuer}",
        }
        for issuer in ("/CN=a", "/CN=b")
    )
    hardware = {
        "pve1": dataclasses.replace(host(11), certificates=[own]),
        "pve2": dataclasses.replace(host(12), certificates=[signed]),
    }

    async def scenario(machine: Machine) -> None:
        await machine.setup(**HOST_NETWORK)
        bundle = await asyncio.to_thread(Path(machine.saved_variables()["SSL_CERT_FILE"]).read_text)
        authority = machine.api.pve.certificates["pve-root-ca.pem"].strip()
        assert [bundle.count(pem) for pem in (authority, "PEM /CN=a", "PEM /CN=b")] == [1, 1, 0]

    run_on_workstation(scenario, Topology(hardware, storages(TWO, local=LOCAL, local_lvm=LVM)))


@pytest.mark.parametrize(
    ("names", "first"),
    [
        (["localhost", "127.0.0.1", "pve1", "pve1.home.lan"], "pve1.home.lan"),
        (["cluster.home.lan", "PVE1.home.lan"], "pve1.home.lan"),
        (["*.home.lan"], "pve1.home.lan"),
    ],
)
def test_the_certificate_name_that_matches_the_host_is_tried_first(names: list[str], first: str) -> None:
    assert survey._certificate_names("pve1", [{"filename": "pveproxy-ssl.pem", "san": names}])[0] == first
