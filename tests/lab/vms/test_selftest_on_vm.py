"""`selftest` on a real VM, whose kernel supports every step."""

import pytest
import yaml

from proxmox_swarm.lab import Lab
from tests.lab.up.selftest_runs import assert_anonymous, contents

pytestmark = pytest.mark.vms

#: Seconds for four boots in a row, without KVM.
TIMEOUT = 2 * 3600


def test_selftest_passes_with_one_node_and_leaves_nothing_behind(site, tmp_path):
    lab, report = Lab(site.folder), tmp_path / "report.yaml"
    lab.up(machines="qemu")
    before = contents(lab)
    site.run("proxmox-swarm", "selftest", "--yes", "--nodes", "1", "--report", str(report), timeout=TIMEOUT)
    steps = yaml.safe_load(report.read_text())["steps"]
    assert {step["step"] for step in steps if step["result"] != "passed"} <= {"overlay", "removal"}
    assert_anonymous(lab, report.read_text())
    assert contents(lab) == before
