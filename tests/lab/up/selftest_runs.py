"""Run `selftest` in a lab, and check that every run leaves an anonymized report and an unchanged lab."""

from __future__ import annotations

import ipaddress
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from proxmox_swarm.lab import Lab
from proxmox_swarm.lab.network import HOSTS
from tests.lab.support import ALL_NODES, LabShell, until

SELFTEST_TIMEOUT = 1500


class Run:
    """A `selftest --yes` that runs in the background."""

    def __init__(self, site: LabShell, folder: Path, *words: str) -> None:
        folder.mkdir()
        self.site, self.log, self.file = site, folder / "output", folder / "report.yaml"
        self.process = site.start(
            "proxmox-swarm", "selftest", "--yes", "--report", str(self.file), *words, log=self.log
        )

    def wait_for(self, check: Callable[[], Any], description: str) -> None:
        until(lambda: check() or self.process.poll() is not None, SELFTEST_TIMEOUT, description)
        assert self.process.poll() is None, self.log.read_text()

    def wait_for_vm(self) -> None:
        lab = Lab(self.site.folder)
        self.wait_for(lambda: any(m["status"] == "running" for m in lab.status()["machines"]), "a running VM")

    def end(self, status: int) -> dict[str, dict[str, Any]]:
        """Wait for the exit status, check that the report is anonymized, and return the report's steps."""
        assert self.process.wait(SELFTEST_TIMEOUT) == status, self.log.read_text()
        print(self.log.read_text(), self.file.read_text())
        assert self.file.stat().st_mode & 0o777 == 0o600
        assert_anonymous(Lab(self.site.folder), self.file.read_text())
        return {step["step"]: step for step in yaml.safe_load(self.file.read_text())["steps"]}


def assert_anonymous(lab: Lab, report: str) -> None:
    """Assert that a report contains none of the lab's secrets, names or addresses."""
    files = [path for path in lab.paths.secrets.rglob("*") if path.is_file()]
    secrets = {line for path in files for line in path.read_text(errors="replace").split() if len(line) > 15}
    token = lab.paths.token.read_text().strip()
    secrets |= {token.partition("=")[2], token.partition("=")[0], lab.paths.passphrase.read_text().strip()}
    names = {*HOSTS, *ALL_NODES, "apt-cacher", "tank", str(lab.paths.root)}
    assert not (found := [word for word in secrets | names if word in report]), found
    addresses = map(ipaddress.ip_address, re.findall(r"(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?!\d)", report))
    assert [address for address in addresses if not address.is_loopback] == []
    assert not re.search(r"(?i)(?:[0-9a-f]{2}:){5}[0-9a-f]{2}", report)


def contents(lab: Lab) -> dict[str, Any]:
    """Return everything that a selftest could leave behind or change, in Proxmox VE and on the workstation."""
    paths = lab.paths
    selftest_folder = paths.home / ".local" / "state" / "proxmox-swarm" / "selftest"
    storage = paths.root / "storage"  # the lab empties its .trash in the background
    return {
        "machines": lab.status()["machines"],
        "storage": sorted(path for path in storage.glob("[!.]*/**/*") if path.is_file()),
        "state": sorted(paths.state.rglob("*")),
        "known hosts": paths.known_hosts.read_text(),
        "folders": [path for path in (*selftest_folder.glob("*"), *paths.run.glob("selftest*")) if path.is_dir()],
        "processes": subprocess.run(["pgrep", "-f", str(selftest_folder)], capture_output=True, check=False).stdout,
    }


def unchanged_lab(site: LabShell) -> Iterator[Lab]:
    """The lab, which each test has to leave as it found it."""
    lab = Lab(site.folder)
    lab.up()
    before = contents(lab)
    yield lab
    lab.faults.clear()
    changed = {name: (before[name], now) for name, now in contents(lab).items() if now != before[name]}
    assert not changed, changed


@contextmanager
def selftest(site: LabShell, folder: Path, *words: str) -> Iterator[Run]:
    run = Run(site, folder, *words)
    try:
        yield run
    finally:
        run.process.terminate()
        run.process.wait(SELFTEST_TIMEOUT)


def failed(steps: dict[str, dict[str, Any]]) -> dict[str, str]:
    return {name: str(step["detail"]) for name, step in steps.items() if step["result"] == "failed"}
