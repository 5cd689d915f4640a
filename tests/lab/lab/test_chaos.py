"""Three rounds of `make chaos`. The seed is fixed, so that a commit's result can be repeated."""

from __future__ import annotations

import re
from pathlib import Path

from tests.lab.support import ROOT, LabShell

#: With this seed, the first rounds change managers and rebuild one, each with a different kind of fault.
SEED = "s2976"
ROUNDS = 3


def test_a_short_chaos_run_passes_and_prints_a_summary(tmp_path: Path) -> None:
    site = LabShell(tmp_path / "unused", ROOT)
    output = site.run("make", "--silent", "chaos", f"ROUNDS={ROUNDS}", f"SEED={SEED}", timeout=1800).stdout
    assert f"seed {SEED}: {ROUNDS} rounds, all passed; worst time to converge " in output, output
    assert len(re.findall(r"^round +\d+ ", output, re.MULTILINE)) == ROUNDS, output
