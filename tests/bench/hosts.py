"""Three running hosts to a served page, compared with Ansible. See docs/contributing/benchmarks.md."""

from __future__ import annotations

import argparse
import asyncio
import shlex
import shutil
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from importlib import resources
from pathlib import Path

from proxmox_swarm.lab import Lab
from proxmox_swarm.project import new_project
from tests.bench import bare, outcome, peer, peers
from tests.lab.hosts.fleet import Fleet
from tests.lab.hosts.workstation import NGINX, Workstation
from tests.lab.support import LabShell

ROWS = {
    "served": ("three running hosts to a served page", "Ansible", 0.5),
    "ended": ("the same, until the commands have ended", "Ansible", 0.5),
}
ADDRESSES = {"anton": "192.168.4.101", "ida": "192.168.4.102", "otto": "192.168.4.103"}
HOSTS = [
    bare.Host(name=name, vm_id=0, address=address, role="manager", labels={}, nics=[])
    for name, address in ADDRESSES.items()
]
WEB = Path("stacks/web")
#: Prints the page at each of the given addresses, as soon as it is served there.
PAGES = """
import sys, time, urllib.request
limit = time.monotonic() + 180
for address in sys.argv[1:]:
    while time.monotonic() < limit:
        try:
            print(urllib.request.urlopen(f"http://{address}:8080", timeout=2).read().decode(), end="")
            break
        except OSError:
            time.sleep(0.1)
"""


def main(args: argparse.Namespace) -> None:
    """Three running hosts to a served page, against Ansible."""
    peer.install()
    product_times: peers.Times = defaultdict(list)
    peer_times: peers.Times = defaultdict(list)
    work = Path(tempfile.mkdtemp(prefix="proxmox-swarm-bench-", dir="/var/tmp"))
    try:
        fleet = Fleet(LabShell(work / "lab"), work / "unused")
        for number in range(1, args.rounds + 1):
            for side, prepare in ((product_times, _prepare_product), (peer_times, _prepare_ansible)):
                for row, seconds in _measure(fleet, work / f"{prepare.__name__}-{number}", prepare).items():
                    side[row].append(seconds)
            last = ", ".join(f"{row} {product_times[row][-1]:.2f}/{peer_times[row][-1]:.2f} s" for row in ROWS)
            print(f"   round {number} of {args.rounds}: {last}", flush=True)
    finally:
        Lab(work / "lab").down()
        shutil.rmtree(work)
    print(f"\n{peers.table(product_times, peer_times, ROWS)}\n\nrounds: {args.rounds}; median (lowest to highest)")


def _measure(fleet: Fleet, folder: Path, prepare: Callable[[Workstation], Callable[[], object]]) -> dict[str, float]:
    """The seconds of each row, on new hosts. ``prepare`` returns the work that is timed."""
    user = Workstation(fleet, folder)
    fleet.add(ADDRESSES)
    pins = (f"{address} {fleet.hosts[name]['hostKey']}\n" for name, address in ADDRESSES.items())
    (user.home / ".ssh" / "known_hosts").write_text("".join(pins))
    work = prepare(user)
    started = time.monotonic()
    with ThreadPoolExecutor() as threads:
        visit = shlex.join(["python", "-c", PAGES, *ADDRESSES.values()])
        visitor = threads.submit(lambda: (user.run(visit).stdout, time.monotonic() - started))
        work()
        ended = time.monotonic() - started
        pages, served = visitor.result()
    assert pages == (new_project.FILES / WEB / "site" / "index.html").read_text() * len(HOSTS), pages
    outcome.assert_swarm(fleet.ssh(HOSTS[0]["name"], outcome.NODES), HOSTS)
    for name in ADDRESSES:
        fleet.hosts.remove(name)
    return {"served": served, "ended": ended}


def _use_lab_registry(user: Workstation) -> None:
    compose = user.project / WEB / "compose.yaml"
    text = compose.read_text()
    assert NGINX in text
    compose.write_text(text.replace(NGINX, peers.IMAGE))


def _prepare_product(user: Workstation) -> Callable[[], object]:
    def work() -> None:
        user.run("proxmox-swarm new")
        _use_lab_registry(user)
        user.run(shlex.join(["proxmox-swarm", "hosts", "add", *(f"pi@{address}" for address in ADDRESSES.values())]))
        user.run("proxmox-swarm up --yes --stack prod")

    return work


def _prepare_ansible(user: Workstation) -> Callable[[], object]:
    shutil.copytree(new_project.FILES / WEB, user.project / WEB)
    _use_lab_registry(user)
    keys, config = user.home / ".ssh", user.home / "ssh_config"
    config.write_text(bare.ssh_config("pi", keys / "id_ed25519", keys / "known_hosts"))
    sdk, place = Path(str(resources.files("docker"))), Path("/", bare.SDK)
    install = f"sudo tar -x -C {place.parent} && sudo python3 -m compileall -q {place}"
    for address in ADDRESSES.values():
        user.run(f"tar -c -C {sdk.parent} --exclude __pycache__ docker | ssh -F {config} {address} '{install}'")
    ansible = peer.Ansible(user.home.parent, HOSTS, config, inside=user.lab.command([]))
    options = ("--skip-tags", "boot", "--extra-vars", f"stack={user.project / WEB}")
    return lambda: asyncio.run(ansible.play("web.yaml", *options))
