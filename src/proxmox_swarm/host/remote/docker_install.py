"""Install Docker from its own repository, and keep it at its version; or another version there.

``args``: ``version`` of the engine such as 29.8.2 (None: the newest), ``key_url``, ``repository``, ``fingerprints``
by package format, ``key`` (a mirror's own, trusted in place of those), ``timeout``, and ``step``, which is one of:

- ``look``: what is there. Result: ``version`` of dockerd (None: there is none), the ``package`` it is from, ``whole`` (no
  installation was cut short), and of Docker's own where it is another version than is wanted, the versions ``offered``.
- ``repository``: rewrite the repository of an engine that is from Docker's packages. Result: empty.
- ``fetch``: have the packages on the disk, with the engine at work. Result: empty.
- ``install``, or none: install. ``fetched`` says that the packages are there. Result: ``version`` of dockerd. daemon.json is
  in place already: dockerd starts with it once. On a ``shared`` host, what is added is recorded for ``host_claim``.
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
from proxmox_swarm.host.remote.shared.engine import answers, dockerd
from proxmox_swarm.host.remote.shared.manager import PackageManager, dns_advice

PACKAGES = ("docker-ce", "docker-ce-cli", "containerd.io")
#: Of what dockerd and a swarm's networks load. Release 10 of Red Hat's relatives has the first two in a package of their own.
MODULES = ("br_netfilter", "xt_addrtype", "ip_vs", "vxlan")
#: There from before the first package to after the last check: an installation that a kill cut short is gone through again.
UNFINISHED = Path("/var/lib/proxmox-swarm/docker-install-unfinished")
BEGIN = "-----BEGIN PGP PUBLIC KEY BLOCK-----"
CLOUD_INIT = Path("/usr/bin/cloud-init")


def said(*argv: str, timeout: float) -> str:
    """What a program says, however it ends."""
    try:
        return run(*argv, timeout=timeout).stdout
    except subprocess.TimeoutExpired:
        raise SystemExit(
            f"{' '.join(argv[:3])} is still running: raise the boot deadline, or check what it is waiting for"
        ) from None


def primary_fingerprints(armored: str) -> list[str]:
    """Fingerprints of the primary keys in an armored OpenPGP block (RFC 4880, 4.2 and 12.2, version 4 keys)."""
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
    """The name in Docker's own instructions, so that a host which followed them does not get the repository twice."""
    return "docker-ce" if isinstance(manager, Dnf) else "docker"


def pinned_key(url: str, pinned: str) -> str:
    """Download Docker's key and check it against its fingerprint."""
    try:
        with urllib.request.urlopen(url, timeout=30) as answer:  # noqa: S310
            armored: str = answer.read().decode("ascii", errors="replace")
    except OSError as error:
        advice = "Check the node's route to it, or name a mirror in swarm:docker.repository"
        if isinstance(getattr(error, "reason", None), socket.gaierror):
            advice = dns_advice(urllib.parse.urlsplit(url).hostname or url)
        raise SystemExit(f"the key of Docker's repository cannot be read from {url}: {error}. {advice}") from None
    # The package manager would trust every block of the file.
    found = [key for block in armored.split(BEGIN)[1:] for key in primary_fingerprints(block) or ["unreadable"]]
    if found != [pinned]:
        raise SystemExit(
            f"the key at {url} is {found or 'unreadable'}, not {pinned}. It was not installed. For a mirror that signs with "
            "its own key, set swarm:docker.repository.key"
        )
    return armored


def add_repository(manager: PackageManager, args: dict[str, Any]) -> None:
    """Write the repository and its key: the declared key, or else Docker's."""
    distribution = "rhel" if isinstance(manager, Dnf) else manager.system["ID"]
    url, key_url = (args[name].format(distribution=distribution) for name in ("repository", "key_url"))
    armored = args.get("key") or pinned_key(key_url, args["fingerprints"][manager.format])
    manager.add_repository(repository_name(manager), url, "stable", armored)


def chosen(manager: PackageManager, version: str | None) -> list[str]:
    """What is asked for: engine and client of one version; containerd as the engine's package wants it."""
    if not version:
        return list(PACKAGES)
    engines = manager.offered(PACKAGES[0])
    match = engines.get(version)
    if match is None:
        known = ", ".join(list(engines)[:8]) or "none"
        raise SystemExit(
            f"there is no {PACKAGES[0]} {version} for {packages.system_name()} in Docker's repository; "
            f"available: {known}" + (f". {dns_advice(manager.unresolved)}" if manager.unresolved else "")
        )
    return [f"{PACKAGES[0]}{match}", f"{PACKAGES[1]}{match}", *PACKAGES[2:]]


def service(verb: str) -> str:
    """What systemctl says of dockerd, whether it likes it or not."""
    return said("systemctl", verb, "docker.service", timeout=120).strip()


def wait_for_dockerd(end: float) -> None:
    """Wait until dockerd answers. Once systemd has given up on it, or time is over, fail with its log."""
    while not answers():
        if service("is-active") == "failed" or time.monotonic() > end:
            log = said("journalctl", "-u", "docker.service", "-n", "30", "--no-pager", "-o", "cat", timeout=30)
            reasons = [line for line in log.splitlines() if "failed to start daemon" in line or "level=fatal" in line]
            raise SystemExit(
                f"{log}\nDocker is installed but does not start: {(reasons or ['see journalctl -u docker'])[-1]}. "
                "If the reason is in daemon.json, correct swarm:docker.daemon. Then run `up` again"
            )
        time.sleep(0.1)


def update_lists(manager: PackageManager, args: dict[str, Any]) -> None:
    """Hear what there is now. An engine that came with the image may have come without a repository."""
    manager.refresh()
    # A mirror that is offline offers nothing either, and must not be replaced by Docker's own repository.
    if not manager.offered(PACKAGES[0]) and not manager.repository_file(repository_name(manager)).exists():
        add_repository(manager, args)
        manager.refresh()


def version_of(program: str) -> str:
    """The version that dockerd tells, without what a distribution adds to it."""
    done = run(program, "--version", timeout=30)
    if done.returncode != 0:
        raise SystemExit(f"{program} --version: {(done.stderr or done.stdout).strip()}")
    return re.split("[^0-9.]", done.stdout.split()[2])[0]


def look(manager: PackageManager | None, args: dict[str, Any]) -> dict[str, Any]:
    """What engine there is, and what else there could be."""
    program = dockerd()
    found: dict[str, Any] = {"version": None, "package": [], "whole": not UNFINISHED.exists(), "offered": []}
    if program is None:
        return found
    found |= {"version": version_of(program), "package": manager.owner(program) if manager else []}
    if manager and found["package"][:1] == [PACKAGES[0]] and found["version"] != args["version"]:
        update_lists(manager, args)
        found["offered"] = list(manager.offered(PACKAGES[0]))
    return found


def fetch(manager: PackageManager, args: dict[str, Any]) -> dict[str, Any]:
    """Have the packages on the disk: what can fail for want of a network fails while the engine is at work."""
    program = dockerd()
    if program and (package := manager.owner(program))[:1] != [PACKAGES[0]]:
        raise SystemExit(f"its engine is from {' '.join(package) or 'no package'}, not from Docker's repository")
    update_lists(manager, args)
    manager.install(chosen(manager, args["version"]), replace=True, download_only=True)
    return {}


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Do the step that is asked for."""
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
            f"Docker is installed on {packages.SUPPORTED}, not on {packages.system_name()}: use an image that includes Docker"
        )
    return fetch(manager, args) if step == "fetch" else install(manager, args)


def install(manager: PackageManager, args: dict[str, Any]) -> dict[str, Any]:
    """Install, waiting for whoever else is installing, and wait until dockerd answers."""
    end = time.monotonic() + args["timeout"]
    again, present = UNFINISHED.exists(), dockerd() is not None
    UNFINISHED.parent.mkdir(parents=True, exist_ok=True)
    UNFINISHED.touch()
    if CLOUD_INIT.exists():
        # First boot installs packages too; its own failure is not ours to judge.
        said("cloud-init", "status", "--wait", timeout=args["timeout"])
    if args.get("shared"):
        name = repository_name(manager)
        undo.begin(undo.ENGINE, [])
        with undo.changing(undo.ENGINE, [manager.repository_file(name), manager.key_file(name)]):
            add_repository(manager, args)
    elif not args.get("fetched"):
        add_repository(manager, args)
    if again:
        manager.repair()
    if not args.get("fetched"):
        manager.refresh()
        if isinstance(manager, Dnf):
            manager.need_modules(MODULES)
    names = chosen(manager, args["version"])
    if args.get("shared"):
        added = PACKAGES if isinstance(manager, Dnf) else manager.would_add(names)
        with undo.notes(undo.HOST) as notes:
            notes["engine"] = list(dict.fromkeys([*notes.get("engine", ()), *added]))
    manager.install(names, replace=True)
    # An unattended upgrade would restart every engine of the cluster on the same night.
    manager.hold(PACKAGES)
    if isinstance(manager, Dnf):
        service("enable")  # an rpm package leaves that to whoever installs it
    if present or service("is-active") != "active":
        # One that runs from an earlier try may have begun with another daemon.json.
        service("reset-failed")
        service("restart")
    wait_for_dockerd(end)
    UNFINISHED.unlink()
    return {"version": version_of(dockerd() or "dockerd")}
