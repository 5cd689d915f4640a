"""Since when a stack has drifted."""

from proxmox_swarm.plan.drift_date import dated
from proxmox_swarm.plan.model import Change, Impact, Plan
from tests import golden

DRIFTED = Plan("prod", (Change(Impact.CHANGE, "node", ("app-1",), "changed in place"),))


def test_only_a_whole_look_without_drift_at_the_same_stack_dates_it(tmp_path):
    dated(Plan("prod", ()), tmp_path, whole=False)
    dated(Plan("prod", (), refused=("no answer",)), tmp_path, whole=True)
    dated(Plan("prod", ()), tmp_path / "other", whole=True)
    assert dated(DRIFTED, tmp_path, whole=True) == DRIFTED
    dated(Plan("prod", ()), tmp_path, whole=True)
    [told] = dated(DRIFTED, tmp_path, whole=True).warnings
    golden.check(told)
