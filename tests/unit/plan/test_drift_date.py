"""The date since which a stack has drifted."""

from proxmox_swarm.plan.drift_date import with_drift_date
from proxmox_swarm.plan.model import Change, Impact, Plan
from tests import golden

DRIFTED = Plan("prod", (Change(Impact.CHANGE, "node", ("app-1",), "changed in place"),))


def test_only_a_full_drift_free_check_of_the_same_stack_sets_the_drift_date(tmp_path):
    with_drift_date(Plan("prod", ()), tmp_path, whole=False)
    with_drift_date(Plan("prod", (), refused=("no answer",)), tmp_path, whole=True)
    with_drift_date(Plan("prod", ()), tmp_path / "other", whole=True)
    assert with_drift_date(DRIFTED, tmp_path, whole=True) == DRIFTED
    with_drift_date(Plan("prod", ()), tmp_path, whole=True)
    [warning] = with_drift_date(DRIFTED, tmp_path, whole=True).warnings
    golden.check(warning)
