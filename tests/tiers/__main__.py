"""`make test-changed`, `test-lab`, `test-vms` and `test-all`. Each skips what has passed with the same source."""

from __future__ import annotations

import argparse
import os
import signal
import subprocess
import sys
import time

from tests.tiers import frozen, parts, results, schedule
from tests.tiers.results import ROOT

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.tiers", description=__doc__)
    parser.add_argument("tier", choices=["changed", "lab", "vms", "all"])
    parser.add_argument("--base", default="", help="the commit to compare with; default: upstream's, else HEAD")
    parser.add_argument("--commit", default="", help="run in a frozen copy of this commit, not in the checkout")
    parser.add_argument("--only", default="", help="run only the parts that have one of these words in their name")
    parser.add_argument("--labs", type=int, default=2, help="how many labs run at the same time")
    parser.add_argument("--list", action="store_true", help="print what would run")
    options = parser.parse_args()
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    # Make would pass this run's variables to the make commands of the tests.
    for name in ("MAKEFLAGS", "MFLAGS", "MAKEOVERRIDES"):
        os.environ.pop(name, None)
    try:
        return run_frozen(options.commit) if options.commit else run(options)
    except subprocess.CalledProcessError as error:
        sys.exit(f"error: `{' '.join(map(str, error.cmd))}` failed. {(error.stderr or '').strip()}")
    except KeyboardInterrupt:
        return 130


def run_frozen(revision):
    """Repeat this command in a copy of a commit, so that the list of parts comes from that commit too."""
    commit = results.git("rev-parse", "--verify", f"{revision}^{{commit}}").strip()
    print(f"Testing a copy of {commit[:12]}. To resume after further commits, add COMMIT={commit[:12]}", flush=True)
    if results.changed_files("HEAD"):
        print("warning: uncommitted changes are not tested", flush=True)
    with frozen.copy_of(commit) as copy:
        command = [sys.executable, "-m", "tests.tiers", *sys.argv[1:], "--commit="]
        environment = {**os.environ, "PATH": os.environ["PATH"].replace(f"{ROOT}/.venv/", f"{copy}/.venv/")}
        runner = subprocess.Popen(command, cwd=copy, env=environment, start_new_session=True)
        for number in STOP_SIGNALS:
            signal.signal(number, lambda *_: os.killpg(runner.pid, signal.SIGINT))
        return runner.wait()


def run(options):
    selected = for_changes(options.base) if options.tier == "changed" else parts.of_tier(options.tier)
    try:
        selected = parts.named(selected, options.only.split())
    except LookupError as error:
        sys.exit(f"error: no part has {error} in its name. To list the parts, use LIST=1 without ONLY")
    record = results.record_file().resolve()
    remaining = selected - results.passed(record)
    if options.tier == "changed":  # so that a fix for one module does not start the whole run again
        remaining -= results.still_passed(parts.concerning)
    timings = results.timings(record)
    queue = parts.in_order(remaining, timings)
    print(f"{len(queue)} of {len(selected)} parts to run; what passes is recorded in {record}", flush=True)
    for part in queue:
        print(f"  {part}" + (f" ({timings[part]} s last time)" if part in timings else ""), flush=True)
    if options.list or not queue:
        return 0

    started = time.monotonic()
    prepare()
    schedule.run({part: parts.command(part) for part in queue}, record, options.labs, parts.exclusive())
    minutes = (time.monotonic() - started) / 60
    failed = sorted(remaining - results.passed(record))
    print(f"\n{len(selected) - len(failed)} of {len(selected)} parts passed; this run took {minutes:.0f} min")
    if failed:
        print("Not passed (the same command runs only these):", *(f"  {part}" for part in failed), sep="\n")
    return 1 if failed else 0


def prepare():
    engine = [] if os.environ.get("PROXMOX_SWARM_LAB_ENGINE") == "debian" else ["--build-engine"]
    subprocess.run(["make", "--silent", "venv"], cwd=ROOT, check=True)
    subprocess.run([ROOT / ".venv/bin/proxmox-swarm", "prepare", *engine], cwd=ROOT, check=True)


def for_changes(base):
    changed = results.changed_files(base or default_base())
    return {part for path in changed for part in parts.concerning(path)} & parts.of_tier("all")


def default_base():
    try:
        return results.git("merge-base", "HEAD", "@{upstream}").strip()
    except subprocess.CalledProcessError:
        return "HEAD"


if __name__ == "__main__":
    sys.exit(main())
