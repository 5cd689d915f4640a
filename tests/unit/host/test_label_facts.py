"""Host facts, and the labels that rules derive from them."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from dataclasses import replace

import pytest

from proxmox_swarm.host import script
from proxmox_swarm.host.label_facts import Facts
from proxmox_swarm.host.remote import label_facts as remote

PC = Facts("x86_64", 4, 8 << 30, ["intel", "nvidia", "nvidia"], {"/a": True, "/b": False, "/hung": "no answer"})


def value(rule, facts=PC, last=None):
    return facts.labels({"X": rule}, last or {})["X"]


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({"fact": "architecture"}, "x86_64"),
        ({"fact": "cpus"}, "4"),
        ({"fact": "cpus", "at_least": 4.0}, "true"),
        ({"fact": "cpus", "at_least": 5}, "false"),
        ({"fact": "gpus"}, "3"),
        ({"fact": "gpus", "vendor": "nvidia"}, "2"),
        ({"fact": "gpus", "vendor": "amd", "at_least": 1}, "false"),
        ({"fact": "gpuVendor"}, "nvidia"),
        ({"fact": "data", "path": "/a"}, "true"),
        ({"fact": "data", "path": "/b"}, "false"),
    ],
)
def test_a_rule_derives_the_label_value_from_a_fact(rule, expected):
    assert value(rule) == expected


# 6.3 and 7.3 are what owners report of a Jetson Orin Nano with 8 GB (cranky-cyborg/Jetson-Flash-Manager#1,
# dusty-nv/jetson-containers#342). 3, 6 and 12 are the most that machines of those sizes can report.
@pytest.mark.parametrize(("gib", "steps"), [(3, 0), (3.7, 1), (6, 1), (6.3, 2), (7.3, 2), (12, 2), (13.5, 3)])
def test_memory_counts_by_its_nominal_size(gib, steps):
    facts = replace(PC, memory=int(gib * (1 << 30)))
    found = [value({"fact": "memory", "at_least": size}, facts) for size in (4, 8, 16)]
    assert found == ["true"] * steps + ["false"] * (3 - steps)


def test_an_unknown_path_keeps_its_label():
    rule = {"fact": "data", "path": "/hung"}
    assert (value(rule, last={"X": "true"}), value(rule)) == ("true", "false")
    assert [warning.split()[0] for warning in PC.warnings] == ["/hung"]


@pytest.fixture
def sysfs(tmp_path, monkeypatch):
    monkeypatch.setattr(remote, "SYS", tmp_path)
    return tmp_path


def pci(sysfs, address, kind, ids):
    device = sysfs / "bus/pci/devices" / f"0000:{address}"
    device.mkdir(parents=True)
    for name, number in zip(("class", "vendor", "device"), (kind, *ids.split(":")), strict=True):
        (device / name).write_text(f"0x{number}\n")
    return device


@pytest.mark.parametrize(
    ("kind", "ids", "expected"),
    [
        pytest.param("030000", "10de:2684", ["nvidia"], id="GeForce"),
        pytest.param("030200", "10de:1eb8", ["nvidia"], id="Tesla"),
        pytest.param("040300", "10de:22ba", [], id="HDMI audio"),
        pytest.param("030000", "1002:73bf", ["amd"], id="Radeon"),
        pytest.param("120000", "1002:74a1", ["amd"], id="Instinct"),
        pytest.param("030000", "8086:46d1", ["intel"], id="UHD Graphics"),
        pytest.param("120000", "8086:7d1d", [], id="Intel NPU"),
        pytest.param("030000", "1234:1111", [], id="QEMU VGA"),
        pytest.param("030000", "1af4:1050", [], id="virtio"),
        pytest.param("030000", "1a03:2000", [], id="ASPEED BMC"),
        pytest.param("030000", "102b:0536", [], id="Matrox BMC"),
        pytest.param("030000", "1002:515e", [], id="ES1000"),
    ],
)
def test_pci_gpus_are_detected_by_class_and_id(sysfs, kind, ids, expected):
    pci(sysfs, "01:00.0", kind, ids)
    assert remote.gpus() == expected


def test_cards_count_once_and_not_while_they_are_reserved_for_a_vm(sysfs):
    for address in ("00:02.0", "00:02.1", "03:00.0"):
        pci(sysfs, address, "030000", "8086:46d1")
    (pci(sysfs, "01:00.0", "030000", "10de:2684") / "driver").symlink_to("../../drivers/vfio-pci")
    assert remote.gpus() == ["intel", "intel"]


@pytest.mark.parametrize("gpu", ["nvidia,ga10b\0", "nvidia,tegra210-gm20b\0nvidia,gm20b\0"])
def test_a_jetson_has_its_gpu_in_the_device_tree(sysfs, gpu):
    for name, compatible in (("17000000.gpu", gpu), ("3100000.serial", "nvidia,tegra194-hsuart\0")):
        node = sysfs / "bus/platform/devices" / name / "of_node"
        node.mkdir(parents=True)
        (node / "compatible").write_text(compatible)
    assert remote.gpus() == ["nvidia"]


def run(paths, timeout=30, change=""):
    """Run the program as a host does. Like SSH, return only when its streams are closed."""
    sent = json.loads(script.payload("label_facts", {"paths": list(map(str, paths)), "timeout": timeout}))
    sent["program"] = sent["program"].replace("\nimport json as _json", f"\n{change}\nimport json as _json")
    argv = [sys.executable, *script.ARGV[1:]]
    done = subprocess.run(argv, input=json.dumps(sent), capture_output=True, text=True, timeout=60, check=True)
    return Facts(**json.loads(done.stdout))


def test_a_path_has_data_if_it_is_a_file_or_a_non_empty_folder(tmp_path):
    odd = tmp_path / "ä $(touch x); 'b' *"
    for folder in (odd / "tile", tmp_path / "empty", tmp_path / "disk/lost+found"):
        folder.mkdir(parents=True)
    (tmp_path / "mark").touch()
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "dangling").symlink_to("nowhere")
    (tmp_path / "loop").symlink_to("loop")
    with_data = [odd, tmp_path / "mark", tmp_path / "fifo"]
    without = [tmp_path / name for name in ("empty", "disk", "missing", "mark/below", "dangling", "*")]
    data = dict(run([*with_data, *without, tmp_path / "loop"]).data)
    assert isinstance(data.pop(str(tmp_path / "loop")), str)
    assert data == {str(path): path in with_data for path in [*with_data, *without]}


def test_a_hung_path_does_not_block_other_paths():
    blocking = "has_data = lambda path: path == '/fine' or time.sleep(600)"
    data = run(["/blocks", "/fine"], timeout=0.5, change=blocking).data
    assert data["/fine"] is True and isinstance(data["/blocks"], str)
