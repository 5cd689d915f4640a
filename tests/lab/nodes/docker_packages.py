"""Runs on a node: repackages its engine like Docker's repository, and serves it. Arguments: folder, then versions.

The packages have the names and paths of Docker's packages, and contain the installed binaries. The version string in
each binary is replaced by one of the same length. A version prefixed with `!` gets a dockerd that does not start.
"""

import hashlib
import re
import shutil
import subprocess
import sys
from pathlib import Path

REPOSITORY = Path(sys.argv[1])
REPOSITORY.mkdir()
INSTALLED_VERSION = re.search(
    r"version (\S+),", subprocess.run(["dockerd", "--version"], capture_output=True, text=True).stdout
)[1]
BROKEN = """#!/bin/sh
case "$*" in --version) echo "Docker version {0}, build x"; exit;; esac
echo "failed to start daemon: this is no engine" >&2; exit 1
"""
UNITS = "docker.service docker.socket"
START = """#!/bin/sh
set -e
for unit in {units}; do deb-systemd-helper unmask $unit; done >/dev/null
systemctl daemon-reload
systemctl enable --quiet {units}
systemctl restart {units} || true
"""


def package(name, version, files, fields="", units=""):
    tree = REPOSITORY / "tree"
    control = f"Package: {name}\nVersion: {version}\nArchitecture: amd64\nMaintainer: a <a@example.org>\n{fields}"
    (tree / "DEBIAN").mkdir(parents=True)
    (tree / "DEBIAN/control").write_text(f"{control}Description: a\n")
    for path, content in files.items():
        target = tree / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content)
        target.chmod(0o644 if path.startswith("etc") or path.endswith(("service", "socket")) else 0o755)
    if units:
        (tree / "DEBIAN/postinst").write_text(START.format(units=units))
        (tree / "DEBIAN/postinst").chmod(0o755)
    (tree / "DEBIAN/conffiles").write_text("".join(f"/{path}\n" for path in files if path.startswith("etc")))
    file = REPOSITORY / f"{name}_{version.replace(':', '_')}.deb"
    subprocess.run(["dpkg-deb", "-Znone", "--build", "--root-owner-group", tree, file], check=True, capture_output=True)
    shutil.rmtree(tree)
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    with (REPOSITORY / "Packages").open("a") as index:
        index.write(
            f"{control}Filename: ./{file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\nDescription: a\n\n"
        )


def read_binaries(*paths):
    return {path.replace("sbin", "bin"): Path("/", path).read_bytes() for path in paths}


unit = Path("/usr/lib/systemd/system")
runtime = read_binaries("usr/bin/ctr", "usr/bin/containerd", "usr/bin/containerd-shim-runc-v2", "usr/sbin/runc")
runtime["usr/lib/systemd/system/containerd.service"] = (unit / "containerd.service").read_bytes()
relations = "Provides: containerd, runc\nConflicts: containerd, runc\nReplaces: containerd, runc\n"
package("containerd.io", "2.2.0-1~debian.13~trixie", runtime, relations, "containerd.service")
engine = read_binaries("usr/sbin/dockerd", "usr/sbin/docker-proxy", "usr/bin/docker-init")
client = read_binaries("usr/bin/docker")
for name in UNITS.split():
    engine[f"usr/lib/systemd/system/{name}"] = (unit / name).read_bytes().replace(b"/usr/sbin/", b"/usr/bin/")
for wanted in sys.argv[2:]:
    version = wanted.removeprefix("!")
    patched_version = version + INSTALLED_VERSION[len(version) :]
    assert len(patched_version) == len(INSTALLED_VERSION)
    package_version = f"5:{version}-1~debian.13~trixie"
    files = {
        path: content.replace(INSTALLED_VERSION.encode(), patched_version.encode()) for path, content in engine.items()
    }
    files["etc/default/docker"] = f"# of {version}\n".encode()
    if wanted != version:
        files["usr/bin/dockerd"] = BROKEN.format(version).encode()
    needs = "Depends: docker-ce-cli, containerd.io\nConflicts: docker.io\nReplaces: docker.io\n"
    package("docker-ce", package_version, files, needs, UNITS)
    files = {
        path: content.replace(INSTALLED_VERSION.encode(), patched_version.encode()) for path, content in client.items()
    }
    package("docker-ce-cli", package_version, files, "Conflicts: docker-cli\nReplaces: docker-cli\n")
serve = ["python3", "-m", "http.server", "--directory", str(REPOSITORY), "8099"]
subprocess.run(["systemd-run", "--quiet", "--unit=packages", *serve], check=True)
