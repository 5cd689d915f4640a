"""Build a container image: its layer, configuration and manifest, as the OCI image specification describes them."""

from __future__ import annotations

import hashlib
import json
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from proxmox_swarm.common import atomic
from proxmox_swarm.lab.registry import programs
from proxmox_swarm.lab.registry.declaration import Declaration, Image
from proxmox_swarm.lab.registry.layer import Layer
from proxmox_swarm.lab.registry.packages import Packages, control, status

Report = Callable[[str], None]

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
CONFIG = "application/vnd.oci.image.config.v1+json"
#: Layers are not compressed: every node would have to decompress them, and transfers inside the lab are fast.
LAYER = "application/vnd.oci.image.layer.v1.tar"


@dataclass(frozen=True)
class Built:
    """An image in the cache. The manifest, configuration and layers are blobs, named by their hex SHA-256 digest."""

    manifest: str
    config: str
    layers: Sequence[dict[str, Any]]
    """The layers' descriptors, as the manifest lists them."""
    packages: Mapping[str, str]
    """The dpkg control paragraph of each installed package, by package name."""

    def blobs(self) -> list[str]:
        """Return the digests of the configuration and the layers."""
        return [self.config, *(layer["digest"].removeprefix("sha256:") for layer in self.layers)]


class Blobs:
    """A folder of files that are named by the hex SHA-256 digest of their content."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        folder.mkdir(parents=True, exist_ok=True)

    def path(self, digest: str) -> Path:
        """Return the path of the blob with this digest."""
        return self._folder / digest

    def write(self, content: bytes) -> str:
        """Store ``content`` as a blob and return its digest."""
        digest = hashlib.sha256(content).hexdigest()
        atomic.write(self.path(digest), content, mode=0o644, durable=False)
        return digest

    def move_in(self, digest: str, file: Path) -> None:
        """Move ``file`` into the folder as the blob with this digest."""
        file.replace(self.path(digest))


def build(image: Image, parent: Built | None, blobs: Blobs, packages: Packages, work: Path, report: Report) -> Built:
    """Build an image on top of ``parent``, with temporary files in ``work``. Raises `BuildError`."""
    declared = image.declared
    inherited = parent.packages if parent else {}
    archives = packages.fetch(declared.packages, image.without, inherited) if declared.packages else []
    installed = {**inherited, **control(archives)}
    program_files = [programs.fetch(name, program, work, report) for name, program in declared.programs.items()]
    layer = _layer(image, archives, program_files, installed, blobs, work / "layer")
    layers = (*(parent.layers if parent else ()), layer)
    config = blobs.write(_json(_config(declared, layers)))
    manifest = {
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": {"mediaType": CONFIG, "digest": f"sha256:{config}", "size": blobs.path(config).stat().st_size},
        "layers": list(layers),
    }
    return Built(blobs.write(_json(manifest)), config, layers, installed)


def _layer(
    image: Image,
    archives: list[Path],
    program_files: list[Path],
    installed: Mapping[str, str],
    blobs: Blobs,
    scratch: Path,
) -> dict[str, Any]:
    declared = image.declared
    with scratch.open("wb") as file:
        hashed = _Digest(file)
        layer = Layer(hashed, image.users, declared.drop)
        if image.files.is_dir():
            layer.tree(image.files)
        for program in program_files:
            layer.file(f"usr/local/bin/{program.name}", program)
        for path, owner in declared.directories.items():
            layer.directory(path, owner)
        for target, names in declared.links.items():
            for name in names:
                layer.link(str(Path(target).parent / name), target)
        layer.text("etc/passwd", _passwd(image.users))
        layer.text("etc/group", "root:x:0:\n" + "".join(f"{name}:x:{id_}:\n" for name, id_ in image.users.items()))
        layer.text("var/lib/dpkg/status", status(installed.values()))
        for archive in archives:
            layer.package(archive)
        layer.close()
    digest = hashed.hex()
    blobs.move_in(digest, scratch)
    return {"mediaType": LAYER, "digest": f"sha256:{digest}", "size": blobs.path(digest).stat().st_size}


def _passwd(users: Mapping[str, int]) -> str:
    return "root:x:0:0:root:/root:/bin/sh\n" + "".join(
        f"{name}:x:{id_}:{id_}::/nonexistent:/usr/sbin/nologin\n" for name, id_ in users.items()
    )


def _config(declared: Declaration, layers: Sequence[dict[str, Any]]) -> dict[str, Any]:
    second = 10**9
    config: dict[str, Any] = {
        "Env": [f"{name}={value}" for name, value in {"PATH": PATH, **declared.env}.items()],
        "Entrypoint": declared.entrypoint or None,
        "Cmd": declared.cmd or None,
        "ExposedPorts": {port if "/" in port else f"{port}/tcp": {} for port in declared.ports},
        "Volumes": {path: {} for path in declared.volumes},
        "User": declared.user,
        "WorkingDir": declared.workdir,
        "StopSignal": declared.stop_signal,
    }
    if check := declared.healthcheck:
        config["Healthcheck"] = {
            "Test": check.test,
            "Interval": int(check.interval * second),
            "Timeout": int(check.timeout * second),
        }
    architecture = subprocess.run(["dpkg", "--print-architecture"], capture_output=True, text=True, check=True).stdout
    return {
        "architecture": architecture.strip(),
        "os": "linux",
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [layer["digest"] for layer in layers]},
    }


def _json(value: object) -> bytes:
    return json.dumps(value, sort_keys=True).encode()


class _Digest:
    """A writer that hashes the data that it passes to ``out``."""

    def __init__(self, out: Any) -> None:
        self._out = out
        self._sum = hashlib.sha256()

    def write(self, block: bytes) -> int:
        self._sum.update(block)
        self._out.write(block)
        return len(block)

    def flush(self) -> None:
        self._out.flush()

    def hex(self) -> str:
        return self._sum.hexdigest()
