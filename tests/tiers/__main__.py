"""`make test-changed` and `make test-all`. Both skip what has passed with the same source, so both can resume."""

from __future__ import annotations

import argparse
import re
import subprocess
import sys
import time

from tests.tiers import areas, results
from tests.tiers.results import ROOT

#: The parts that are make targets, not pytest modules.
TARGETS = {
    "quick": ["test-quick"],
    "python-3.13": ["test-python"],
    areas.UPGRADE: ["test-upgrade"],
    "chaos": ["chaos", "ROUNDS=5"],
}


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.tiers", description=__doc__)
    parser.add_argument("tier", choices=["changed", "all"])
    parser.add_argument("--base", default="", help="the commit to compare with; default: upstream's, else HEAD")
    parser.add_argument("--labs", default="2", help="how many labs run at the same time")
    parser.add_argument("--list", action="store_true", help="print what would run")
    options = parser.parse_args()

    parts = everything() if options.tier == "all" else for_changes(options.base)
    record = results.record_file()
    remaining = parts - results.passed(record)
    if options.tier == "changed":  # so that a fix for one module does not start the whole run again
        remaining -= results.still_passed(areas.concerning)
    print(f"{len(remaining)} of {len(parts)} parts to run; what passes is recorded in {record.relative_to(ROOT)}")
    print(*(f"  {part}" for part in sorted(remaining)), sep="\n", flush=True)
    if options.list or not remaining:
        return 0

    started = time.monotonic()
    run(remaining, record, options.labs)
    minutes = (time.monotonic() - started) / 60
    failed = sorted(remaining - results.passed(record))
    print(f"\n{len(parts) - len(failed)} of {len(parts)} parts passed; this run took {minutes:.0f} min")
    if failed:
        print("Not passed (the same command runs only these):", *(f"  {part}" for part in failed), sep="\n")
    return 1 if failed else 0


def everything():
    return {*TARGETS, *slow_contract_modules(), *areas.lab_modules(), *areas.vm_modules()}


def slow_contract_modules():
    """The contract modules that `make test-quick` leaves out, in whole or in part."""
    marker = re.compile(r"pytest\.mark\.(slow|end_to_end)")
    return {module for module in areas.expand("contract/*") if marker.search((ROOT / module).read_text())}


def for_changes(base):
    try:
        changed = results.changed_files(base or default_base())
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: the changes since {base or 'HEAD'} cannot be listed: {error.stderr.strip()}")
    return {part for path in changed for part in areas.concerning(path)} & everything()


def default_base():
    try:
        return results.git("merge-base", "HEAD", "@{upstream}").strip()
    except subprocess.CalledProcessError:
        return "HEAD"


def run(parts, record, labs):
    """Run all parts, the quick ones first. A failure does not stop the others."""

    def make(part):
        if part in parts and subprocess.call(["make", "--no-print-directory", *TARGETS[part]], cwd=ROOT) == 0:
            results.add(record, part)

    def pytest(modules, processes):
        if modules:
            parallel = ["--numprocesses", processes, "--dist", "loadfile", "--no-loadscope-reorder"]
            command = [sys.executable, "-m", "pytest", *parallel, f"--record-passed={record}", *sorted(modules)]
            subprocess.call(command, cwd=ROOT)

    if subprocess.call([sys.executable, "-m", "proxmox_swarm.cli.main", "prepare", "--build-engine"], cwd=ROOT) != 0:
        return
    make("quick")
    make("python-3.13")
    emulated = areas.vm_modules() | areas.expand(areas.FULL_KERNEL)
    pytest(parts - set(TARGETS) - emulated, labs)
    make(areas.UPGRADE)
    make("chaos")
    pytest(parts & emulated, "1")  # an emulated VM needs all processors


if __name__ == "__main__":
    sys.exit(main())
