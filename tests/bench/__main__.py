"""`make bench`: measure the product's overhead as ratios within one run, because machines are shared and noisy.

`make bench WHAT=calls` runs one benchmark, and `make bench WHAT="calls previews"` runs several.
"""

from __future__ import annotations

import argparse

from tests.bench import backups, calls, deployments, hosts, joins, offline, peers, previews, remote, rolling

BENCHES = {
    "peers": peers.main,
    "hosts": hosts.main,
    "change": deployments.one_change,
    "requests": deployments.failed_requests,
    "backups": backups.round_trip,
    "probes": backups.probes,
    "calls": calls.main,
    "previews": previews.main,
    "joins": joins.main,
    "rolling": rolling.main,
    "offline": offline.main,
    "remote": remote.main,
}
#: Former benchmarks that are now rows of a table.
ALIASES = {"up": "peers", "unchanged": "peers", "deploy": "peers"}


def main() -> None:
    """Run the named benchmarks, or all of them."""
    parser = argparse.ArgumentParser(prog="make bench", description=__doc__)
    parser.add_argument("what", nargs="*", help=f"of {', '.join(BENCHES)} (default: all)")
    parser.add_argument("--rounds", type=int, default=3, help="how often each is measured")
    parser.add_argument("--workers", type=int, default=25, help="how many workers `joins` lets join")
    parser.add_argument("--nodes", type=int, default=7, choices=range(1, 8), help="how many nodes `peers` has")
    args = parser.parse_args()
    names = dict.fromkeys(ALIASES.get(name, name) for name in args.what or BENCHES)
    if unknown := set(names) - set(BENCHES):  # `choices` of Python 3.11 rejects an empty list
        parser.error(f"no such benchmark: {', '.join(sorted(unknown))}; there are {', '.join(BENCHES)}")
    for name in names:
        print(f"-- {name}: {(BENCHES[name].__doc__ or '').splitlines()[0]}", flush=True)
        BENCHES[name](args)


if __name__ == "__main__":
    main()
