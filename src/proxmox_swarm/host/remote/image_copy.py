"""Copy an image to another node, without the layers that the other node has.

``args``: the ``image``, and one of these as ``action``.

- ``describe``, on the source. Result: the image's ``config``, and the ``sizes`` of its layers.
- ``prepare``, on the target, with that result. Result: the layers that the node has (``held``), or None if it now has the
  image because no layer was missing.
- ``send``, on the source, with ``held``. Writes an archive for ``docker load`` to stdout. ``whole`` uses ``docker save``.
- ``receive``, on the target. Loads the archive that follows the arguments on stdin.

Both image stores load an archive that lacks layers. A graph driver does not open a layer whose chain it has (moby 26.1
image/tarexport/load.go). containerd's store needs the layer under the digest of its own blob, which may be compressed
differently. With any other digest it runs the image but cannot export it (moby 26.1 daemon/containerd/image_exporter.go).

``docker save`` reads every layer, so the layers are read from the store where possible. The target verifies their digests.
"""

from __future__ import annotations

import base64
import errno
import gzip
import hashlib
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, Any, NamedTuple

SOCKET = "/var/run/docker.sock"
CHUNK = 1 << 18
OCI = "application/vnd.oci.image"
#: An image has this suffix until it is known to work. The next deployment removes an image that was left with it.
UNCHECKED = "-unchecked"
#: The OCI descriptor of a blob: ``mediaType``, ``digest`` and ``size``.
Descriptor = dict[str, Any]
Blob = tuple[Descriptor, Iterable[bytes]]


class Refused(Exception):
    """The engine returned an error."""


class Stored(NamedTuple):
    """An image on this node. ``layer`` opens a layer by its position, and raises LookupError if the store lacks its data."""

    config: bytes
    sizes: list[int]
    layer: Callable[[int], Blob]


def request(method: str, path: str, body: Any = None) -> http.client.HTTPResponse:
    """Send JSON or the chunks of an archive to the engine. Raises Refused."""
    connection = http.client.HTTPConnection("docker")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(SOCKET)
    is_json = isinstance(body, dict)
    with suppress(ConnectionError):  # An engine that stops reading gives the reason in its response.
        kind = "application/json" if is_json else "application/x-tar"
        connection.request(method, path, json.dumps(body) if is_json else body, {"Content-Type": kind})
    response = connection.getresponse()
    if response.status >= 400:
        raise Refused(json.load(response)["message"])
    return response


def get(path: str) -> Any:
    """Return an object of the engine, or None if it does not exist."""
    with suppress(Refused):
        return json.load(request("GET", path))
    return None


def delete(path: str) -> None:
    """Remove an object of the engine, if it exists."""
    with suppress(Refused):
        request("DELETE", path).read()


def describe(kind: str, data: bytes) -> Descriptor:
    """Return the descriptor of a small blob."""
    return {"mediaType": f"{OCI}.{kind}", "digest": f"sha256:{hashlib.sha256(data).hexdigest()}", "size": len(data)}


def chunks(file: IO[bytes] | None) -> Iterator[bytes]:
    """Yield the content of a file, and close it."""
    assert file is not None  # noqa: S101
    with file:
        yield from iter(partial(file.read, CHUNK), b"")


def uses_containerd(info: dict[str, Any]) -> bool:
    """Return whether the engine uses containerd's image store."""
    return ["driver-type", "io.containerd.snapshotter.v1"] in (info["DriverStatus"] or ())


def in_overlay2(info: dict[str, Any], image: dict[str, Any]) -> Stored:
    """Open an image as moby's layer/filestore.go stores it. tar-split records a layer's archive without the files' data."""
    root, folders, chain = Path(info["DockerRootDir"]), [], ""
    for diff in (diffs := image["RootFS"]["Layers"]):
        chain = f"sha256:{hashlib.sha256(f'{chain} {diff}'.encode()).hexdigest()}" if chain else diff
        folders.append(root / "image/overlay2/layerdb" / chain.replace(":", "/"))

    def parts(folder: Path) -> Iterator[tuple[int, bytes | Path]]:
        files = root / "overlay2" / (folder / "cache-id").read_text() / "diff"
        with gzip.open(folder / "tar-split.json.gz") as lines:
            for entry in map(json.loads, lines):
                if entry["type"] == 2:
                    yield len(raw := base64.b64decode(entry["payload"] or "")), raw
                elif entry.get("size"):
                    name = base64.b64decode(entry["name_raw"]) if entry.get("name_raw") else entry["name"].encode()
                    if not (path := (files / os.fsdecode(name).lstrip("/")).resolve()).is_relative_to(files.resolve()):
                        raise LookupError(f"{path} is outside its layer")
                    yield entry["size"], path

    def layer(index: int) -> Blob:
        found = list(parts(folders[index]))
        data = (chunk for _, part in found for chunk in (chunks(part.open("rb")) if isinstance(part, Path) else [part]))
        return {
            "mediaType": f"{OCI}.layer.v1.tar",
            "digest": diffs[index],
            "size": sum(size for size, _ in found),
        }, data

    config = (root / "image/overlay2/imagedb/content" / image["Id"].replace(":", "/")).read_bytes()
    return Stored(config, [int((folder / "size").read_text()) for folder in folders], layer)


def in_containerd(info: dict[str, Any], image: dict[str, Any]) -> Stored:
    """Open an image in containerd's content store. Its ID is the digest of a manifest or of an index."""
    own = info.get("Containerd") or {}  # since Docker Engine 28
    address = own.get("Address") or "/run/containerd/containerd.sock"
    ctr = ["ctr", "--address", address, "--namespace", own.get("Namespaces", {}).get("Containers", "moby"), "content"]
    present = set(subprocess.check_output([*ctr, "ls", "--quiet"], stderr=subprocess.DEVNULL, text=True).split())

    def read(digest: str) -> Iterator[bytes]:
        with subprocess.Popen([*ctr, "get", digest], stdout=subprocess.PIPE) as process:
            yield from chunks(process.stdout)

    def layer(index: int) -> Blob:
        if (found := manifest["layers"][index])["digest"] not in present:
            raise LookupError(f"containerd lacks the blob {found['digest']}")
        return {key: found[key] for key in ("mediaType", "digest", "size")}, read(found["digest"])

    waiting = [image["Id"]]
    while True:
        manifest = json.loads(b"".join(read(waiting.pop(0))))
        waiting += [one["digest"] for one in manifest.get("manifests", ()) if one["digest"] in present]
        if "config" in manifest and manifest["config"]["digest"] in present:
            config = b"".join(read(manifest["config"]["digest"]))
            if layers_of(config) == image["RootFS"]["Layers"]:
                return Stored(config, [one["size"] for one in manifest["layers"]], layer)


def in_export(image: dict[str, Any]) -> Stored:
    """Open an image through ``docker save``, which works with every store."""
    spool = tempfile.TemporaryFile(dir="/var/tmp")  # noqa: SIM115 - read until the program exits
    shutil.copyfileobj(request("GET", f"/images/{image['Id']}/get"), spool, CHUNK)
    spool.seek(0)
    archive = tarfile.open(fileobj=spool)  # noqa: SIM115
    manifest = json.loads(b"".join(chunks(archive.extractfile("manifest.json"))))[0]

    def layer(index: int) -> Blob:
        digest, size, ending = hashlib.sha256(), 0, ""
        for chunk in chunks(archive.extractfile(name := manifest["Layers"][index])):
            ending = ending if size else {b"\x1f\x8b": "+gzip", b"\x28\xb5": "+zstd"}.get(chunk[:2], "")
            digest.update(chunk)
            size += len(chunk)
        found = {"mediaType": f"{OCI}.layer.v1.tar{ending}", "digest": f"sha256:{digest.hexdigest()}", "size": size}
        return found, chunks(archive.extractfile(name))

    config = b"".join(chunks(archive.extractfile(manifest["Config"])))
    return Stored(config, [archive.getmember(name).size for name in manifest["Layers"]], layer)


def open_image(info: dict[str, Any], name: str) -> Stored:
    """Open an image in the cheapest way that its store allows. Raises Refused."""
    image = json.load(request("GET", f"/images/{name}/json"))
    with suppress(OSError, LookupError, ValueError, subprocess.CalledProcessError):
        return (in_containerd if uses_containerd(info) else in_overlay2)(info, image)
    return in_export(image)


def layers_of(config: bytes) -> list[str]:
    """Return the digests of an image's uncompressed layers."""
    return list(json.loads(config).get("rootfs", {}).get("diff_ids") or ())


def held_layers(info: dict[str, Any], wanted: list[str]) -> list[Descriptor | None]:
    """Return this node's descriptor for each of these layers, or None for a layer that must be sent."""
    donor, count = "", 0
    for listed in get("/images/json") or ():
        layers = (get(f"/images/{listed['Id']}/json") or {}).get("RootFS", {}).get("Layers") or []
        if (shared := len(os.path.commonprefix([layers, wanted]))) > count:  # noqa: RUF071 - these are lists
            donor, count = listed["Id"], shared
    held: list[Descriptor | None] = [None] * len(wanted)
    if not uses_containerd(info):  # A graph driver reads only the names of the layers.
        held[:count] = [{"mediaType": f"{OCI}.layer.v1.tar", "digest": diff, "size": 0} for diff in wanted[:count]]
    elif count:
        with suppress(Refused, LookupError, OSError):
            stored = open_image(info, donor)
            for index in range(count):
                with suppress(LookupError):
                    held[index] = stored.layer(index)[0]
    return held


def archive(name: str, config: bytes, layers: Iterable[Descriptor | Blob]) -> Iterator[bytes]:
    """Yield an archive in the formats of both stores. A layer that is given as a descriptor is left out.

    The manifests come last, so that an interrupted stream is not an image.
    """

    def path(blob: Descriptor) -> str:
        return f"blobs/{blob['digest'].replace(':', '/')}"

    def member(name: str, size: int, data: Iterable[bytes]) -> Iterator[bytes]:
        header = tarfile.TarInfo(name)
        header.size = size
        yield header.tobuf()
        yield from data
        yield bytes(-size % tarfile.BLOCKSIZE)

    listed: list[Descriptor] = []
    sent = set()
    for layer in layers:
        listed.append(layer if isinstance(layer, dict) else layer[0])
        if not isinstance(layer, dict) and layer[0]["digest"] not in sent:
            sent.add(layer[0]["digest"])
            yield from member(path(layer[0]), layer[0]["size"], layer[1])
    settings = describe("config.v1+json", config)
    manifest = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": settings, "layers": listed}
    top = describe("manifest.v1+json", text := json.dumps(manifest, sort_keys=True).encode())
    documents = {
        "index.json": {"schemaVersion": 2, "manifests": [{**top, "annotations": {"io.containerd.image.name": name}}]},
        "manifest.json": [{"Config": path(settings), "RepoTags": [name], "Layers": [*map(path, listed)]}],
        "oci-layout": {"imageLayoutVersion": "1.0.0"},
    }
    files = {
        path(settings): config,
        path(top): text,
        **{key: json.dumps(one).encode() for key, one in documents.items()},
    }
    for key, data in files.items():
        yield from member(key, len(data), [data])
    yield bytes(2 * tarfile.BLOCKSIZE)


def load(image: str, data: Iterable[bytes]) -> None:
    """Load an archive, and give its image the name ``image`` once a container can be created from it. Raises Refused."""
    unchecked, container = image + UNCHECKED, f"proxmox-swarm-check-{hashlib.sha256(image.encode()).hexdigest()[:12]}"
    try:
        for message in map(json.loads, request("POST", "/images/load?quiet=1", data)):
            # containerd's store reports a failure to unpack as progress (moby 29 daemon/containerd/image_exporter.go).
            if "errorDetail" in message or message.get("stream", "").startswith("Error"):
                raise Refused(message.get("stream") or message["errorDetail"]["message"])
        volumes = json.load(request("GET", f"/images/{unchecked}/json"))["Config"].get("Volumes") or ()
        # A tmpfs keeps the engine from creating the image's volumes and copying files into them.
        options = {"NetworkMode": "none", "Tmpfs": {path: "" for path in volumes if path.startswith("/")}}
        delete(f"/containers/{container}?v=1")
        request(
            "POST", f"/containers/create?name={container}", {"Image": unchecked, "Cmd": ["-"], "HostConfig": options}
        )
        repository, _, tag = image.rpartition(":")
        request("POST", f"/images/{unchecked}/tag?repo={repository}&tag={tag}")
    finally:
        delete(f"/containers/{container}?v=1")
        delete(f"/images/{unchecked}")


def prepare(info: dict[str, Any], image: str, config: bytes, sizes: list[int]) -> list[Descriptor | None] | None:
    """Return the layers that the node has, or None if it has the image. Raises Refused."""
    if get(f"/images/{image}/json"):
        return None
    held = held_layers(info, layers_of(config))
    if all(held):
        with suppress(Refused):
            return load(image, archive(image + UNCHECKED, config, filter(None, held)))  # type: ignore[func-returns-value]
        return [None] * len(held)
    disk, needed = os.statvfs(info["DockerRootDir"]), sum(size for index, size in enumerate(sizes) if not held[index])
    # A load that fills the disk would also stop a manager's Raft log. containerd has a folder of its own.
    if (free := disk.f_bfree * disk.f_frsize) < needed and not uses_containerd(info):
        raise Refused(
            f"{os.strerror(errno.ENOSPC)}: {info['DockerRootDir']} has {free // 10**6} of {needed // 10**6 + 1} MB"
        )
    return held


def send(info: dict[str, Any], image: str, held: list[Descriptor | None], *, whole: bool) -> None:
    """Write the archive to stdout."""
    stored = in_export(json.load(request("GET", f"/images/{image}/json"))) if whole else open_image(info, image)
    layers = (found or stored.layer(index) for index, found in enumerate(held))
    with open(sys.stdout.fileno(), "wb", CHUNK, closefd=False) as output:
        output.writelines(archive(image + UNCHECKED, stored.config, layers))


def keep_writing() -> None:
    """Write empty lines. sshd notices a lost client only when it has something to send, and then ends stdin."""
    with suppress(OSError):
        while True:
            time.sleep(5)
            os.write(2, b"\n")


def protect_from_pruning(path: str, former: str, current: str) -> None:
    """Replace the prune unit of earlier releases, which would remove built images."""
    with suppress(FileNotFoundError):
        if Path(path).read_text() == former:
            Path(f"{path}.new").write_text(current)
            Path(f"{path}.new").replace(path)
            subprocess.run(["systemctl", "daemon-reload"], check=True)


def main(args: dict[str, Any]) -> Any:
    """Run one action."""
    action, image = args["action"], args["image"]
    try:
        if action == "receive":
            threading.Thread(target=keep_writing, daemon=True).start()
            return load(image, chunks(sys.stdin.buffer))
        info = json.load(request("GET", "/info"))
        if action == "send":
            return send(info, image, args["held"], whole=args["whole"])
        protect_from_pruning(*args["prune_unit"])
        if action == "prepare":
            return prepare(info, image, args["config"].encode(), args["sizes"])
        stored = open_image(info, image)
        return {"config": stored.config.decode(), "sizes": stored.sizes}
    except BrokenPipeError:
        return None  # The reader has ended, and reports why.
    except (Refused, OSError, LookupError, http.client.HTTPException) as error:
        raise SystemExit(str(error).strip()) from None
