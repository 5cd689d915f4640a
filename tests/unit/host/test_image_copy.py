"""The decisions of a copy. tests/lab/stacks/deploy/test_build_costs.py runs it against both image stores."""

import hashlib
import io
import json
import tarfile
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandFailed, ConnectionBroke
from proxmox_swarm.common.outage import ATTEMPTS
from proxmox_swarm.host import images
from proxmox_swarm.host.remote import image_copy
from proxmox_swarm.host.ssh import pipe
from proxmox_swarm.host.target import Target

IMAGE = "localhost:0/shop:1"
OVERLAY2 = {"DriverStatus": [["Supports d_type", "true"]], "DockerRootDir": "/"}
CONTAINERD = {"DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]}


def blob(data):
    return image_copy.describe("layer.v1.tar", data), [data]


def test_a_store_that_cannot_be_read_directly_sends_the_missing_layers_of_its_export(monkeypatch, tmp_path):
    layers = [blob(b"base"), blob(b"\x1f\x8bapp"), blob(b"\x1f\x8bapp")]
    export = b"".join(image_copy.archive(IMAGE, b"{}", layers))
    found = json.dumps({"Id": "sha256:1", "RootFS": {"Layers": []}}).encode()
    monkeypatch.setattr(image_copy, "request", lambda _, path: io.BytesIO(export if path.endswith("/get") else found))
    stored = image_copy.open_image({**OVERLAY2, "DockerRootDir": tmp_path}, IMAGE)
    held = {"mediaType": "its own", "digest": "sha256:own", "size": 1}
    sent = b"".join(image_copy.archive(IMAGE, stored.config, [held, stored.layer(1), stored.layer(2)]))
    with tarfile.open(fileobj=io.BytesIO(sent)) as archive:
        files = [(entry.name, archive.extractfile(entry).read()) for entry in archive]
    blobs = [(name, data) for name, data in files if name.startswith("blobs/")]
    assert all(name.endswith(hashlib.sha256(data).hexdigest()) for name, data in blobs)
    *data, manifest = (data for _, data in blobs)
    assert data == [b"\x1f\x8bapp", b"{}"]
    assert json.loads(manifest)["layers"][:2] == [
        held,
        {**layers[1][0], "mediaType": f"{image_copy.OCI}.layer.v1.tar+gzip"},
    ]


@pytest.mark.parametrize("info", [OVERLAY2, CONTAINERD], ids=["overlay2", "containerd"])
def test_a_layer_is_held_only_on_the_same_parents_and_with_its_data(monkeypatch, info):
    local = {"x": ["b", "c", "d"], "y": ["a", "b", "z", "d"], "z": ["a"]}
    answers = {f"/images/{name}/json": {"RootFS": {"Layers": layers}} for name, layers in local.items()}
    monkeypatch.setattr(image_copy, "get", {**answers, "/images/json": [{"Id": name} for name in local]}.get)
    stored = image_copy.Stored(b"", [], {1: ({"digest": "gzip of b"}, [])}.__getitem__)
    monkeypatch.setattr(image_copy, "open_image", lambda _, name: {"y": stored}[name])
    held = [one and one["digest"] for one in image_copy.held_layers(info, ["a", "b", "c", "d"])]
    assert held == (["a", "b", None, None] if info is OVERLAY2 else [None, "gzip of b", None, None])


def test_a_copy_that_would_fill_the_disk_is_not_started(monkeypatch):
    monkeypatch.setattr(image_copy, "get", lambda _: None)
    config = json.dumps({"rootfs": {"diff_ids": ["a"]}}).encode()
    assert image_copy.prepare(OVERLAY2, IMAGE, config, [1]) == [None]
    with pytest.raises(image_copy.Refused):
        image_copy.prepare(OVERLAY2, IMAGE, config, [10**18])


# The messages are those of LoadImage in moby's daemon/containerd/image_exporter.go, in versions 29 and 26.1.
@pytest.mark.parametrize(
    ("message", "creates", "usable"),
    [
        ({"stream": f"Loaded image: {IMAGE}\n"}, True, True),
        ({"stream": f"Loaded image: {IMAGE}\n"}, False, False),
        ({"stream": f"Error unpacking image {IMAGE}: no space left on device\n"}, True, False),
        ({"errorDetail": {"message": "failed to unpack loaded image"}}, True, False),
    ],
)
def test_only_a_usable_image_gets_its_name(monkeypatch, message, creates, usable):
    calls = []

    def request(method, path, body=None):
        calls.append((method, path))
        if "/create" in path and not creates:
            raise image_copy.Refused("content digest not found")
        return io.BytesIO(json.dumps(message if "/load" in path else {"Config": {}}).encode())

    monkeypatch.setattr(image_copy, "request", request)
    if usable:
        image_copy.load(IMAGE, [])
    else:
        with pytest.raises(image_copy.Refused):
            image_copy.load(IMAGE, [])
    assert any("/tag?" in path for _, path in calls) == usable
    assert calls[-1] == ("DELETE", f"/images/{IMAGE}{image_copy.UNCHECKED}")


LOADED, BROKEN, FULL = (0, b"", b""), (1, b"", b"invalid diffID"), (1, b"", b"\nwrite x: no space left on device")
LOST = ConnectionBroke("connecting by SSH")


@pytest.mark.parametrize(
    ("held", "results", "whole", "error"),
    [
        (None, [], [], None),
        ([{"size": 9}, None], [LOADED], [False], None),
        ([{"size": 9}, None], [BROKEN, LOADED], [False, True], None),
        ([{"size": 9}, None], [BROKEN, BROKEN], [False, True], CommandFailed),
        ([{"size": 9}, None], [FULL], [False], images.DiskFull),
        ([{"size": 9}, None], [LOST, LOADED], [False, False], None),
        ([{"size": 9}, None], [LOST] * ATTEMPTS, [False] * ATTEMPTS, ConnectionBroke),
    ],
)
def test_the_whole_image_is_sent_only_after_a_partial_load_has_failed(monkeypatch, held, results, whole, error):
    outcomes, totals = iter(results), []

    def run(*_):
        if isinstance(outcome := next(outcomes), Exception):
            raise outcome
        return (0, b""), outcome

    monkeypatch.setattr(pipe, "pipe", run)
    monkeypatch.setattr(images, "Meter", lambda *args: totals.append(args[-1]) or SimpleNamespace(add=None))
    monkeypatch.setattr(
        images.Source, "_ask", lambda _, __, action, **___: held if action == "prepare" else {"sizes": [9, 1]}
    )
    source, target = (Target(node=name, address="192.0.2.1", user="me", host_key="") for name in "ab")
    if error:
        with pytest.raises(error):
            images.Source(IMAGE, source).copy_to(target)
    else:
        images.Source(IMAGE, source).copy_to(target)
    assert [total == 10 for total in totals] == whole
