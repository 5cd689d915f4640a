"""Count the Engine API requests that are needed to add a worker."""

from __future__ import annotations

import argparse
import os
import tempfile
from collections import Counter

from tests.unit.swarm.membership.test_calls import MAX_CALL_RATIO, calls_to_add_a_worker


def main(_: argparse.Namespace) -> None:
    """Engine calls to add one worker to 7 and to 30 nodes.

    Counted, not timed: the real domain code runs against fake engines (tests/unit/swarm/fake/world.py). Each call
    corresponds to one HTTP request to a real engine.
    """
    with tempfile.TemporaryDirectory() as folder:
        os.environ["PROXMOX_SWARM_LOCKS"] = folder  # a separate lock folder
        found = {nodes: calls_to_add_a_worker(nodes) for nodes in (7, 30)}
    for nodes, calls in found.items():
        methods = Counter(method for _, method in calls)
        print(f"   {nodes:2} nodes: {len(calls)} calls ({', '.join(f'{m} {n}' for m, n in sorted(methods.items()))})")
    print(f"30/7 {len(found[30]) / len(found[7]):.2f} (aim {MAX_CALL_RATIO})")
