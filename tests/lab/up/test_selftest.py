"""`selftest` passes as a new user runs it: from the wheel, after `new` and `setup`. It leaves everything as it was."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest
import yaml

from proxmox_swarm.lab import Lab
from tests.lab.lab.test_setup import Workstation
from tests.lab.support import LabShell
from tests.lab.up.selftest_runs import SELFTEST_TIMEOUT, assert_anonymous, selftest, unchanged_lab

lab = pytest.fixture(unchanged_lab)
CAP_SYS_RESOURCE = 1 << 24


def set_up(workstation: Workstation, lab: Lab, answers: Path) -> None:
    values = {
        "host": "192.168.2.11",
        "password": (lab.paths.secrets / "root-password").read_text().strip(),
        "image": yaml.safe_load(lab.paths.settings.read_text())["proxmox"]["image"],
        "workers": 0,
        "vlan": 4,
        "subnet": "192.168.4.0/24",
        "gateway": "192.168.4.1",
    }
    answers.touch(0o600)
    answers.write_text(yaml.safe_dump(values))
    workstation.exec("proxmox-swarm", "new")
    first_attempt = workstation.exec("proxmox-swarm", "setup", "--answers", str(answers), check=False)
    answers.write_text(
        yaml.safe_dump({**values, "fingerprint": re.findall(r"fingerprint: (\S+)`", first_attempt.stderr)[0]})
    )
    workstation.exec("proxmox-swarm", "setup", "--answers", str(answers))


def files(*folders: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for folder in folders for path in folder.rglob("*") if path.is_file()}


def assert_passed(lab: Lab, report: str, rebuilt: str) -> None:
    capabilities = int(re.findall(r"CapBnd:\s*(\w+)", Path("/proc/self/status").read_text())[0], 16)
    assert {step["step"]: step["result"] for step in yaml.safe_load(report)["steps"]} == {
        **dict.fromkeys(("checks", "first boot", "nodes", "service", "overlay", "unchanged up", "resize"), "passed"),
        **dict.fromkeys(("cold start", "rebuild", "removal", "destroy", "clean-up"), "passed"),
        "routing mesh": "passed" if Path("/proc/net/ip_vs").exists() else "skipped",
        "larger disk": "passed" if capabilities & CAP_SYS_RESOURCE else "skipped",
    }
    assert rebuilt in next(step["detail"] for step in yaml.safe_load(report)["steps"] if step["step"] == "rebuild")
    starts = [e["id"] for e in lab.record() if e.get("event") == "task-start" and e["type"] == "qmstart"][-6:]
    assert sorted(Counter(starts).values()) == [2, 4]  # first boot and cold start; one node also resize and rebuild


def test_selftest_passes_and_writes_only_an_anonymized_report(site: LabShell, lab: Lab, tmp_path: Path) -> None:
    workstation = Workstation(site, tmp_path)
    set_up(workstation, lab, tmp_path / "answers.yaml")
    settings = workstation.project / "Pulumi.prod.yaml"
    settings.write_text(settings.read_text().replace("count: 3", "count: 1"))
    before = files(workstation.home, workstation.project)

    print(workstation.exec("proxmox-swarm", "selftest", "--stack", "prod", "--yes", timeout=SELFTEST_TIMEOUT).stdout)

    after = files(workstation.home, workstation.project)
    [file] = [path for path, content in after.items() if content and before.get(path) != content]
    assert before.keys() <= after.keys() and file.stat().st_mode & 0o777 == 0o600
    assert_anonymous(lab, report := file.read_text())
    token = re.findall(r"API_TOKEN=.*=([\w-]+)", (workstation.home / ".config/proxmox-swarm/prod.env").read_text())[0]
    assert token not in report and str(tmp_path) not in report
    assert_passed(lab, report, rebuilt="selftest-1")


@pytest.mark.long
def test_selftest_rebuilds_the_worker_if_the_stack_has_three_managers(site: LabShell, lab: Lab, tmp_path: Path) -> None:
    with selftest(site, tmp_path / "run") as run:
        run.end(0)
    assert_passed(lab, run.file.read_text(), rebuilt="selftest-2")
