"""Ansible with community.docker, the peer that `make bench` compares with. Its playbooks are in ansible/."""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import yaml

from proxmox_swarm.toolchain import store
from tests.bench import bare, outcome
from tests.lab.support import ROOT

PLAYBOOKS = Path(__file__).with_name("ansible")
PINNED = ROOT / "requirements" / "ansible.txt"


def install() -> Path:
    """Return the Python of Ansible's own environment in the cache, which is installed if it is missing."""
    digest = hashlib.sha256(f"{sys.base_prefix} {sys.version}".encode() + PINNED.read_bytes())
    name = f"ansible-{digest.hexdigest()[:16]}"

    def fill(folder: Path) -> None:
        print("installing Ansible (about a minute)", flush=True)
        subprocess.run([sys.executable, "-m", "venv", folder], check=True)
        python = folder / "bin" / "python"
        # Only what a run imports is compiled: the other collections would take minutes.
        options = ["--quiet", "--disable-pip-version-check", "--no-compile", "--require-hashes"]
        subprocess.run([python, "-m", "pip", "install", *options, "-r", PINNED], check=True)
        (packages,) = folder.glob("lib/python*/site-packages")
        used = [entry for entry in packages.iterdir() if entry.is_dir() and entry.name != "ansible_collections"]
        used.append(packages / "ansible_collections" / "community" / "docker" / "plugins")
        subprocess.run([python, "-m", "compileall", "-q", "-x", "ansible_test", *used], check=True)

    if not (found := store.entry(name)):
        with store.locked(print):
            found = store.entry(name) or store.add(name, fill)
    return found / "bin" / "python"


class Ansible:
    """Runs playbooks on some hosts, which are in the groups `managers` and `workers`."""

    def __init__(self, work: Path, hosts: Sequence[bare.Host], ssh_config: Path, inside: Sequence[str] = ()) -> None:
        """``inside`` is the command that runs another one in the hosts' network."""
        self._inside = inside
        self._python, self._inventory = install(), work / "inventory.yaml"
        groups = {
            f"{role}s": {
                "hosts": {
                    h["name"]: {"ansible_host": h["address"], "labels": h["labels"]} for h in hosts if h["role"] == role
                }
            }
            for role in ("manager", "worker")
        }
        self._inventory.write_text(yaml.safe_dump(groups))
        self._environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")},
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_CONFIG": str(PLAYBOOKS / "ansible.cfg"),
            "ANSIBLE_HOME": str(work / "home"),
            "ANSIBLE_SSH_CONTROL_PATH_DIR": str(work / "cp"),
            "ANSIBLE_SSH_COMMON_ARGS": f"-F {ssh_config}",
        }

    async def play(self, playbook: str, *options: str) -> int:
        """Run a playbook and return the number of changes that it reports."""
        command = [self._python, "-m", "ansible", "playbook", "-i", self._inventory, PLAYBOOKS / playbook, *options]
        command = [*self._inside, *command]
        done = await asyncio.to_thread(
            subprocess.run, command, env=self._environment, stdin=subprocess.DEVNULL, capture_output=True, text=True
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return sum(int(count) for count in re.findall(r" changed=(\d+)", done.stdout))


def measure(work: Path, hosts: Sequence[bare.Host]) -> dict[str, float]:
    """Seconds from switching the machines on to a labelled swarm (``first``), and of a second run (``unchanged``)."""
    found: dict[str, float] = bare.isolated("tests.bench.peer", work, hosts)
    return found


async def _measure(work: Path, hosts: Sequence[bare.Host]) -> dict[str, float]:
    async with bare.site(work, hosts) as site:
        ansible = Ansible(work, hosts, site.ssh_config)
        manager = next(host["address"] for host in hosts if host["role"] == "manager")
        started = time.monotonic()
        await site.start()
        assert await ansible.play("swarm.yaml") >= len(hosts)
        first = time.monotonic() - started
        outcome.assert_swarm(await site.ssh(manager, outcome.NODES), hosts)

        started = time.monotonic()
        assert await ansible.play("swarm.yaml", "--skip-tags", "boot") == 0
        unchanged = time.monotonic() - started
        outcome.assert_swarm(await site.ssh(manager, outcome.NODES), hosts)
    return {"first": first, "unchanged": unchanged}


if __name__ == "__main__":
    print(json.dumps(asyncio.run(_measure(Path(sys.argv[1]), json.loads(sys.argv[2])))))
