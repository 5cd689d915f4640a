"""Install Docker Engine from Docker's repository, or change its version, and hold the packages at that version.

``args``: the engine ``version``, such as 29.8.2 (None: the newest), ``key_url``, ``repository``, ``fingerprints`` by
package format, ``key`` (a mirror's key, trusted instead of the fingerprints), ``timeout``, and ``step``, which is one of:

- ``look``: inspect the engine. Result: dockerd's ``version`` (None if it is not installed), its ``package``, and ``complete``
  (false after an interrupted installation). If Docker's package is installed in a version other than the declared one,
  ``offered`` lists the available versions.
- ``repository``: rewrite the repository, if the engine is from Docker's packages. Result: empty.
- ``fetch``: download the packages while the engine keeps running. Result: empty.
- ``install`` (the default): install the packages; ``fetched`` means that they are already downloaded. daemon.json is
  already written, so dockerd starts only once. On a ``shared`` host, the additions are recorded for ``host_claim``.
  Result: dockerd's ``version``.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
import socket
import subprocess
import time
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages, undo
from proxmox_swarm.host.remote.shared.commands import run
from proxmox_swarm.host.remote.shared.dnf import Dnf
from proxmox_swarm.host.remote.shared.engine import dockerd, is_responding
from proxmox_swarm.host.remote.shared.manager import PackageManager, dns_advice
from proxmox_swarm.host.remote.shared.polling import attempts

PACKAGES = ("docker-ce", "docker-ce-cli", "containerd.io")
#: Kernel modules that dockerd and swarm networks need. On RHEL 10 and its rebuilds, the first two are in an extra package.
MODULES = ("br_netfilter", "xt_addrtype", "ip_vs", "vxlan")
#: This file exists for the whole installation, so that the next run detects and repeats an interrupted one.
UNFINISHED = Path("/var/lib/proxmox-swarm/docker-install-unfinished")
BEGIN = "-----BEGIN PGP PUBLIC KEY BLOCK-----"
CLOUD_INIT = Path("/usr/bin/cloud-init")


def output_of(*argv: str, timeout: float) -> str:
    """Run a command and return its stdout, whatever its exit code. Raises SystemExit on timeout."""
    try:
        return run(*argv, timeout=timeout).stdout
    except subprocess.TimeoutExpired:
        raise SystemExit(
            f"{' '.join(argv[:3])} is still running: raise the boot deadline, or check what it is waiting for"
        ) from None


def primary_fingerprints(armored: str) -> list[str]:
    """Return the primary keys' fingerprints in an armored OpenPGP block (RFC 4880, 4.2 and 12.2, version 4 keys)."""
    body = armored.split(BEGIN, 1)[-1].split("-----END", 1)[0]
    lines = body.strip().splitlines()
    if "" in [line.strip() for line in lines]:
        lines = lines[[line.strip() for line in lines].index("") + 1 :]
    try:
        data = base64.b64decode("".join(line.strip() for line in lines if not line.startswith("=")))
    except binascii.Error:
        return []
    found = []
    while data:
        tag = data[0]
        if tag & 0x40:
            kind, first = tag & 0x3F, data[1]
            if first < 192:
                start, length = 2, first
            elif first < 224:
                start, length = 3, ((first - 192) << 8) + data[2] + 192
            else:
                start, length = 6, int.from_bytes(data[2:6], "big")
        else:
            kind, size = (tag >> 2) & 0x0F, 1 << (tag & 3)
            start, length = 1 + size, int.from_bytes(data[1 : 1 + size], "big")
        packet = data[start : start + length]
        if kind == 6 and packet[:1] == b"\x04":
            found.append(
                hashlib.sha1(b"\x99" + len(packet).to_bytes(2, "big") + packet).hexdigest().upper()  # noqa: S324
            )
        data = data[start + length :]
    return found


def repository_name(manager: PackageManager) -> str:
    """Return the repository name that Docker's instructions use, so that a host does not get the repository twice."""
    return "docker-ce" if isinstance(manager, Dnf) else "docker"


def pinned_key(url: str, pinned: str) -> str:
    """Download Docker's key and check it against its fingerprint."""
    try:
        with urllib.request.urlopen(url, timeout=30) as response:  # noqa: S310
            armored: str = response.read().decode("ascii", errors="replace")
    except OSError as error:
        advice = "Check that the node can reach this URL, or set a mirror in docker.repository"
        if isinstance(getattr(error, "reason", None), socket.gaierror):
            advice = dns_advice(urllib.parse.urlsplit(url).hostname or url)
        raise SystemExit(f"the key of Docker's repository cannot be read from {url}: {error}. {advice}") from None
    # Check every block, because the package manager would trust all keys in the file.
    found = [key for block in armored.split(BEGIN)[1:] for key in primary_fingerprints(block) or ["unreadable"]]
    if found != [pinned]:
        raise SystemExit(
            f"the key at {url} was not installed: expected only the fingerprint {pinned}, found "
            f"{', '.join(found) or 'no key'}. For a mirror that signs with its own key, set docker.repository.key"
        )
    return armored


def add_repository(manager: PackageManager, args: dict[str, Any]) -> None:
    """Write the repository and its key: the declared key, or else Docker's."""
    distribution = "rhel" if isinstance(manager, Dnf) else manager.system["ID"]
    url, key_url = (args[name].format(distribution=distribution) for name in ("repository", "key_url"))
    armored = args.get("key") or pinned_key(key_url, args["fingerprints"][manager.format])
    manager.add_repository(repository_name(manager), url, "stable", armored)


def package_specs(manager: PackageManager, version: str | None) -> list[str]:
    """Return the packages to install: the engine and CLI in ``version``, and containerd as the engine requires it."""
    if not version:
        return list(PACKAGES)
    engines = manager.offered(PACKAGES[0])
    match = engines.get(version)
    if match is None:
        available = ", ".join(list(engines)[:8]) or "none"
        raise SystemExit(
            f"there is no {PACKAGES[0]} {version} for {packages.system_name()} in Docker's repository; "
            f"available: {available}" + (f". {dns_advice(manager.unresolved)}" if manager.unresolved else "")
        )
    return [f"{PACKAGES[0]}{match}", f"{PACKAGES[1]}{match}", *PACKAGES[2:]]


def service(verb: str) -> str:
    """Run ``systemctl VERB docker.service`` and return its output, whatever its exit code."""
    return output_of("systemctl", verb, "docker.service", timeout=120).strip()


def wait_for_dockerd(end: float) -> None:
    """Wait until dockerd responds. Raises SystemExit with its log if the unit fails or the deadline ``end`` passes."""
    for _ in attempts(end - time.monotonic(), 0.1):
        if is_responding():
            return
        if service("is-active") == "failed":
            break
    log = output_of("journalctl", "-u", "docker.service", "-n", "30", "--no-pager", "-o", "cat", timeout=30)
    reasons = [line for line in log.splitlines() if "failed to start daemon" in line or "level=fatal" in line]
    raise SystemExit(
        f"{log}\nDocker is installed but does not start: {(reasons or ['see journalctl -u docker'])[-1]}. "
        "If the reason is in daemon.json, correct docker.daemon. Then run `up` again"
    )


def update_lists(manager: PackageManager, args: dict[str, Any]) -> None:
    """Refresh the package lists. Add Docker's repository if it is missing, as it may be if the image included Docker."""
    manager.refresh()
    # An offline mirror also offers no packages, and must not be replaced by Docker's official repository.
    if not manager.offered(PACKAGES[0]) and not manager.repository_file(repository_name(manager)).exists():
        add_repository(manager, args)
        manager.refresh()


def version_of(program: str) -> str:
    """Return the version that dockerd reports, without the distribution's suffix."""
    done = run(program, "--version", timeout=30)
    if done.returncode != 0:
        raise SystemExit(f"{program} --version: {(done.stderr or done.stdout).strip()}")
    return re.split("[^0-9.]", done.stdout.split()[2])[0]


def look(manager: PackageManager | None, args: dict[str, Any]) -> dict[str, Any]:
    """Return the installed engine and, if it has the wrong version, the available versions."""
    program = dockerd()
    found: dict[str, Any] = {"version": None, "package": [], "complete": not UNFINISHED.exists(), "offered": []}
    if program is None:
        return found
    found |= {"version": version_of(program), "package": manager.owner(program) if manager else []}
    if manager and found["package"][:1] == [PACKAGES[0]] and found["version"] != args["version"]:
        update_lists(manager, args)
        found["offered"] = list(manager.offered(PACKAGES[0]))
    return found


def fetch(manager: PackageManager, args: dict[str, Any]) -> dict[str, Any]:
    """Download the packages in advance, so that a network failure occurs while the engine is still running."""
    program = dockerd()
    if program and (package := manager.owner(program))[:1] != [PACKAGES[0]]:
        raise SystemExit(
            f"the installed engine is from {' '.join(package) or 'no package'}, not from Docker's repository"
        )
    update_lists(manager, args)
    manager.install(package_specs(manager, args["version"]), replace=True, download_only=True)
    return {}


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Run the requested ``step``."""
    manager = packages.find(args["timeout"])
    step = args.get("step", "install")
    if step == "look":
        return look(manager, args)
    if step == "repository":
        if manager and (program := dockerd()) and manager.owner(program)[:1] == [PACKAGES[0]]:
            add_repository(manager, args)
        return {}
    if manager is None or not manager.has_docker_packages:
        raise SystemExit(
            f"Docker can be installed only on {packages.SUPPORTED}, not on {packages.system_name()}: use an image that "
            "includes Docker"
        )
    return fetch(manager, args) if step == "fetch" else install(manager, args)


def install(manager: PackageManager, args: dict[str, Any]) -> dict[str, Any]:
    """Wait for other installations to finish, install Docker, and wait until dockerd responds."""
    end = time.monotonic() + args["timeout"]
    interrupted, present = UNFINISHED.exists(), dockerd() is not None
    UNFINISHED.parent.mkdir(parents=True, exist_ok=True)
    UNFINISHED.touch()
    if CLOUD_INIT.exists():
        # cloud-init also installs packages at the first boot. Wait for it, but ignore whether it fails.
        output_of("cloud-init", "status", "--wait", timeout=args["timeout"])
    if args.get("shared"):
        name = repository_name(manager)
        undo.begin(undo.ENGINE, [])
        with undo.changing(undo.ENGINE, [manager.repository_file(name), manager.key_file(name)]):
            add_repository(manager, args)
    elif not args.get("fetched"):
        add_repository(manager, args)
    if interrupted:
        manager.repair()
    if not args.get("fetched"):
        manager.refresh()
        if isinstance(manager, Dnf):
            manager.need_modules(MODULES)
    names = package_specs(manager, args["version"])
    if args.get("shared"):
        added = PACKAGES if isinstance(manager, Dnf) else manager.would_add(names)
        with undo.notes(undo.HOST) as notes:
            notes["engine"] = list(dict.fromkeys([*notes.get("engine", ()), *added]))
    manager.install(names, replace=True)
    # An unattended upgrade would restart every engine of the cluster on the same night.
    manager.hold(PACKAGES)
    if isinstance(manager, Dnf):
        service("enable")  # rpm packages do not enable their services
    if present or service("is-active") != "active":
        # A dockerd that is still running from an earlier attempt may have loaded a different daemon.json.
        service("reset-failed")
        service("restart")
    wait_for_dockerd(end)
    UNFINISHED.unlink()
    return {"version": version_of(dockerd() or "dockerd")}
