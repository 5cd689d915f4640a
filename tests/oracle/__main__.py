"""`make test-compose`: compare generated projects, or those below a folder, with Docker Compose."""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from collections import Counter
from pathlib import Path

from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.compose.sources import FILE_NAMES
from tests.oracle import generate
from tests.oracle.compare import compare

NODES = [DeclaredNode(f"node-{number}", "manager", "active", {}, 4, 16, adopted=False) for number in (1, 2, 3)]


def results(options):
    if options.folder:
        root = Path(options.folder).resolve()
        for folder in sorted({file.parent for name in FILE_NAMES for file in root.rglob(name)}):
            yield folder.relative_to(root), compare(folder, root, NODES)
        return
    for seed in range(options.seed, options.seed + options.cases):
        with tempfile.TemporaryDirectory() as folder:
            generate.write(seed, Path(folder))
            yield f"seed {seed}", compare(Path(folder), Path(folder))


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.oracle", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first case")
    parser.add_argument("--cases", type=int, default=2000)
    parser.add_argument("--folder", default="", help="compare the projects below this folder instead")
    outcomes, warnings = Counter(), []
    for name, result in results(parser.parse_args()):
        outcomes[result.outcome] += 1
        warnings += [len(result.stack.warnings)] if result.stack else []
        for detail in result.details:
            print(f"{result.outcome:8} {name}: {detail}", flush=True)
    print(", ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common()))
    print(f"median number of warnings: {statistics.median(warnings or [0]):g}")
    return 1 if outcomes["misread"] or not warnings else 0


if __name__ == "__main__":
    sys.exit(main())
