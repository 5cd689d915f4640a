"""The report of `doctor` is written even if every check fails, and contains no private data."""

from __future__ import annotations

import pytest
import yaml

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox.api.client import ProxmoxError
from proxmox_swarm.selftest import report


@pytest.fixture(autouse=True)
def no_api(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_, **__):
        raise ProxmoxError("no endpoint answered")

    monkeypatch.setattr(report, "open_client", refuse)
    monkeypatch.setattr(report.facts.Shell, "run", refuse)


def test_the_report_names_the_problem_and_contains_no_private_data(project, monkeypatch) -> None:
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", "anna@pve!ci=s3cr3t-value")
    monkeypatch.setenv("PULUMI_BACKEND_URL", "postgres://state:hunter2@db/state")
    problem = f"refused s3cr3t-value of anna, hunter2 at 192.168.4.30\nfor docker-app-1 on tank in {project}"
    file = report.write_doctor_report("prod", project, [Finding("SSH to pve01"), Finding("SSH to pve02", problem)])
    text = file.read_text()
    private = ("s3cr3t", "anna", "hunter2", "192.168", "docker-app", "pve0", "tank", str(project))
    assert [word for word in private if word in text] == [] and file.stat().st_mode & 0o777 == 0o600
    read = yaml.safe_load(text)
    assert read["result"] == "failed" and "host-1" in read["checks"][0] and "host-2: refused" in read["checks"][1][0]


def test_the_guard_covers_fields_that_are_not_anonymized(project, monkeypatch) -> None:
    monkeypatch.setenv("PROXMOX_VE_PASSWORD", "hunter2")
    monkeypatch.setattr(report.facts, "workstation", lambda: {"python": "hunter2", "openssl": "3"})
    assert yaml.safe_load(report.write_doctor_report("prod", project, []).read_text())["workstation"] == {
        "openssl": "3"
    }


def test_settings_that_cannot_be_read_are_not_quoted(project) -> None:
    (project / "Pulumi.prod.yaml").write_text("config:\n  swarm:proxmox: {hosts: castor}\n")
    text = report.write_doctor_report("prod", project, [], ValueError("hosts: castor")).read_text()
    assert "castor" not in text and yaml.safe_load(text)["result"] == "failed"


def test_files_that_the_environment_names_are_replaced(project, tmp_path, monkeypatch) -> None:
    (key := tmp_path / "acme-key").touch()
    monkeypatch.setenv("PROXMOX_SWARM_SSH_KEY", str(key))
    assert "acme" not in report.write_doctor_report("prod", project, [Finding("SSH", f"refuses {key}")]).read_text()
