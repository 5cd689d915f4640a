"""The parts of the slow tiers. A part is a pytest module, named by its path, or a make target."""

from __future__ import annotations

import re

from tests.tiers import areas
from tests.tiers.results import ROOT
from tests.upgrade.released import RELEASES

WITHOUT_LAB = {"quick": ["test-quick"], "python-3.15": ["test-python"]}
UPGRADES = {f"{areas.UPGRADE}-{release}": ["test-upgrade", f"FROM={release}"] for release in RELEASES}
TARGETS = {**WITHOUT_LAB, **UPGRADES}


def of_tier(tier):
    """Return the parts of `lab`, `vms` or `all`."""
    emulated = areas.vm_modules() | areas.expand(areas.FULL_KERNEL)
    contracts = {module for module in areas.expand("contract/*") if _has_mark(module, "slow|end_to_end")}
    native = {*TARGETS, *contracts, *areas.lab_modules()} - emulated
    return {"lab": native, "vms": emulated, "all": native | emulated}[tier]


def concerning(path):
    """Return the parts that a change of a file calls for."""
    return {part for name in areas.concerning(path) for part in (UPGRADES if name == areas.UPGRADE else [name])}


def named(parts, words):
    """Return the parts that have one of the words in their name. Raises LookupError for a word that matches none."""
    for word in words:
        if not any(word in part for part in parts):
            raise LookupError(word)
    return {part for part in parts if not words or any(word in part for word in words)}


def in_order(parts, timings):
    """Sort parts longest first, so that no lab runs alone at the end. A part without a timing may be the longest.

    Parts that run alone are at the ends of the queue. In its middle, they would wait for every running lab to finish.
    """

    def length(part):
        return timings.get(part, float("inf")), part in TARGETS or _has_mark(part, "long")

    emulated, alone = of_tier("vms"), exclusive()

    def phase(part):
        return part != "quick", part not in WITHOUT_LAB, part in emulated, part not in alone

    return sorted(sorted(sorted(parts), key=length, reverse=True), key=phase)


def exclusive():
    """Return the parts that need all processors."""
    # Traefik has 2 s to notice a replaced task, which it misses if other labs keep the processors busy.
    count_requests = {"tests/lab/stacks/deploy/test_requests.py", "tests/lab/tutorial/test_tutorial.py"}
    return {*WITHOUT_LAB, *of_tier("vms"), *count_requests}


def command(part):
    """Return the command that runs a part in the repository's root."""
    if part in TARGETS:
        return ["make", "--no-print-directory", *TARGETS[part]]
    return [str(ROOT / ".venv/bin/python"), "-m", "pytest", "--verbose", "--fail-on-skip", part]


def _has_mark(module, marks):
    return bool(re.search(rf"pytest\.mark\.({marks})\b", (ROOT / module).read_text()))
