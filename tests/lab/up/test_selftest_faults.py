"""`selftest` names the cause of each injected fault, and cleans up however it ends."""

from __future__ import annotations

import re
import signal
from pathlib import Path

import pytest
import yaml

from proxmox_swarm.lab import Lab
from tests.lab.project import Project
from tests.lab.support import LabShell
from tests.lab.up.selftest_runs import assert_anonymous, failed, selftest, unchanged_lab

pytestmark = pytest.mark.long
lab = pytest.fixture(unchanged_lab)


def test_a_killed_run_is_cleaned_up_by_the_next_and_sigterm_cleans_up(site: LabShell, lab: Lab, tmp_path: Path) -> None:
    with selftest(site, tmp_path / "killed", "--nodes", "1") as killed:
        killed.wait_for_vm()
        killed.process.kill()
    left = {machine["vmid"] for machine in lab.status()["machines"]}
    assert left
    with selftest(site, tmp_path / "run", "--nodes", "1") as run:
        run.wait_for(lambda: not left & {machine["vmid"] for machine in lab.status()["machines"]}, "the removal")
        run.wait_for(lambda: lab.status()["machines"], "a new VM")
        run.process.terminate()
        steps = run.end(-signal.SIGTERM)
    assert (steps["first boot"]["result"], steps["clean-up"]["result"]) == ("interrupted", "passed")


def test_dropped_large_packets_and_a_host_out_of_memory_are_both_reported(
    site: LabShell, lab: Lab, tmp_path: Path
) -> None:
    project = Project(site.folder, tmp_path / "project")
    project.declare(deadlines={"boot": "2m", "join": "45s"})  # both faults are reported when a deadline has passed
    with selftest(project, tmp_path / "run") as run:
        run.wait_for(lambda: re.search(r"(?m)^passed +first boot", run.log.read_text()), "the first boot")
        worker = next(machine for machine in lab.status()["machines"] if machine["name"] == "selftest-2")
        site.exec("ip", "link", "set", f"tap{worker['vmid']}i0", "mtu", "1400")
        lab.faults.add("fail", "qmstart", count=99, message="cannot set up guest memory: Cannot allocate memory")
        steps = run.end(1)
    assert list(failed(steps)) == ["overlay", "resize"]
    assert "mtu" in failed(steps)["overlay"] and "Cannot allocate memory" in failed(steps)["resize"]


def test_a_refused_ssh_key_is_reported_before_anything_is_created(site: LabShell, lab: Lab, tmp_path: Path) -> None:
    lab.faults.add("ssh-refused", host="pve02")
    before = len(lab.record())
    with selftest(site, tmp_path / "run") as run:
        steps = run.end(1)
    assert list(failed(steps)) == ["checks"] and "SSH" in failed(steps)["checks"] and "pve02" in run.log.read_text()
    assert not [entry for entry in lab.record()[before:] if entry.get("event") == "task-start"]
    done = site.run("proxmox-swarm", "doctor", "--report", check=False)
    report = Path(re.findall(r"/\S+/reports/doctor-\S+\.yaml", done.stdout)[0]).read_text()
    assert_anonymous(lab, report)
    assert [line for line in yaml.safe_load(report)["checks"] if "WRONG" in line and "SSH" in line]


def test_a_failed_download_is_reported(site: LabShell, lab: Lab, tmp_path: Path) -> None:
    lab.faults.add(
        "fail", "download", "pve02", count=9, message="write to /var/lib/vz on pve02: No space left on device"
    )
    with selftest(site, tmp_path / "run") as run:
        steps = run.end(1)
    assert list(failed(steps)) == ["first boot"] and "No space left" in failed(steps)["first boot"]


def test_a_vm_that_does_not_start_is_reported_and_kept_on_request(site: LabShell, lab: Lab, tmp_path: Path) -> None:
    lab.faults.add("fail", "qmstart", count=99, message="KVM virtualisation configured, but not available")
    with selftest(site, tmp_path / "run", "--keep", "--nodes", "1") as run:
        steps = run.end(1)
    assert list(failed(steps)) == ["first boot"] and "KVM virtualisation" in failed(steps)["first boot"]
    assert "KVM virtualisation" in str(yaml.safe_load(run.file.read_text())["failed tasks"])
    assert len(lab.status()["machines"]) == 2
    assert "--clean" in site.run("proxmox-swarm", "selftest", "--yes", check=False).stderr
    site.run("proxmox-swarm", "selftest", "--clean")
