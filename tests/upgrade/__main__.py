"""``make test-upgrade``: deploy a lab with the released code, then upgrade to the current code in the same folder.

Like `git pull` and `make up`, this keeps the environment, settings, state and running lab. Everything is removed
afterwards. ``--from`` chooses one release (default: each in turn). ``--keep`` leaves the folder with everything running.

There are two parts, each with its own lab: `cluster` is in this module, and `backups` in :mod:`backups`. ``--part``
chooses one.

Before the first `up` of the current code, `deploy` changes one Docker stack.

Released labs name disks as Proxmox VE 8.4 does and the current lab as version 9 does, so the final lab restart is a
cold start after an upgrade of the hosts.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from tests.upgrade import backups, database
from tests.upgrade.compare import ADDED, unintended
from tests.upgrade.released import EARLY, RELEASES, WITHOUT_HOMES, Unavailable, unpack
from tests.upgrade.site import Failed, ReleasedProject

#: Excluded from one run, with the released flag.
EXCLUDED_NODE = "swarmpit-mgmt"
#: A node with a data disk, and a file in one of its volumes.
WITH_DISK = "192.168.4.40"
FILE = "$(docker volume inspect upgrade --format '{{.Mountpoint}}')/file"
BY_ID = "scsi-0QEMU_QEMU_HARDDISK_"
#: The Docker stack that `deploy` changes, and its service.
PAGE, PAGE_SERVICE = "page", "page_web"


def changed(before: Mapping[str, dict[str, Any]], after: Mapping[str, dict[str, Any]]) -> dict[str, list[str]]:
    """Return the resources that differ between two states, grouped by operation."""

    def named(urns: set[str]) -> list[str]:
        return sorted(" ".join(urn.split("::")[-2:]).rpartition("$")[2] for urn in urns)

    both = before.keys() & after.keys()
    replaced = {urn for urn in both if any(before[urn].get(key) != after[urn].get(key) for key in ("id", "created"))}
    updated = {urn for urn in both - replaced if before[urn].get("inputs") != after[urn].get("inputs")}
    return {
        "replaced": named(replaced),
        "made": named(after.keys() - before.keys()),
        "removed": named(before.keys() - after.keys()),
        "updated": named(updated),
    }


def restarted(before: Mapping[str, str], after: Mapping[str, str]) -> list[str]:
    """Return the objects that were restarted, stopped or added."""
    return sorted(name for name in before.keys() | after.keys() if before.get(name) != after.get(name))


def declare(site: ReleasedProject, edition: str) -> None:
    """Add the database, and a stateless Docker stack whose service has this edition in a variable."""
    web = {"image": "nginx:1.30.7-alpine", "environment": {"EDITION": edition}, "deploy": {"endpoint_mode": "dnsrr"}}
    (site.project / "page.json").write_text(json.dumps({"services": {"web": web}}))
    database.declare(site.project, {PAGE: {"file": "page.json"}})


def check_deploy(site: ReleasedProject, running: Mapping[str, str]) -> None:
    """Check that `deploy` works on the release's state, and restarts only its own service. Raises Failed."""
    site.step("proxmox-swarm", "deploy", PAGE, "--stack", "lab", "--yes")
    tasks = f"$(docker service ps -q --filter desired-state=running {PAGE_SERVICE})"
    found = site.ssh(
        site.manager(), f"docker inspect {tasks} --format '{{{{.Status.State}}}} {{{{.Spec.ContainerSpec.Env}}}}'"
    )
    if found.split() != ["running", "[EDITION=current]"]:
        raise Failed(f"`deploy` did not update the task of {PAGE_SERVICE}: {found!r}")
    if others := [name for name in restarted(running, site.running()) if PAGE_SERVICE not in name]:
        raise Failed(f"`deploy {PAGE}` restarted {', '.join(others)}")
    site.report(f"`deploy` updated only {PAGE_SERVICE}, before the first `up`")


def bring_up(site: ReleasedProject) -> None:
    """Deploy a lab with the released code."""
    declare(site, "released")
    site.step("make", "--silent", "up", *([] if site.revision in EARLY else ["PVE=8.4"]))


def check_volume(site: ReleasedProject, disk: str) -> None:
    """Check that the data disk has this name and holds the volume's file. Raises Failed."""
    script = f"ls /dev/disk/by-id && cat {FILE} && findmnt -no FSROOT --target {FILE}"
    found = site.eventually(lambda: site.ssh(WITH_DISK, script)).split()
    if found != (expected := [BY_ID + disk, "kept", "/docker-volumes"]):
        raise Failed(f"data disk and volume of {WITH_DISK}: expected {expected}, found {found}")
    site.report(f"the volume still has its file, on {BY_ID}{disk}")


def plan_errors(site: ReleasedProject, homes: Mapping[str, str]) -> Iterator[str]:
    """Yield each new home that the plan omits, and the changes that it must not announce."""
    changes = json.loads(site.step("proxmox-swarm", "plan", "--stack", "lab", "--format", "json"))["changes"]
    for change in changes:
        site.report(f"  {change['impact']}: {change['kind']} {', '.join(change['names'])}: {change['words']}")
    for service, node in homes.items():
        entries = [change["words"] for change in changes if service in change["names"]]
        if not any(node in words and database.VOLUMES[service] in words for words in entries):
            yield f"does not list {node} as the home of {service}"
    disrupted = {name for c in changes if c["impact"] in ("data", "down", "restart") for name in c["names"]}
    if disrupted - ({"storage_dump"} if site.revision in EARLY else set()):
        yield f"announces a loss or restart of {sorted(disrupted)}"
    if site.revision not in WITHOUT_HOMES and changes:
        yield f"lists changes to {sorted(name for change in changes for name in change['names'])}"


def oversized(resources: Mapping[str, dict[str, Any]]) -> Iterator[str]:
    """Yield each service that still records the login of every node, or depends on the resources of every node."""
    for resource in resources.values():
        if resource["type"].endswith(":Service"):
            of_nodes = [urn for urn in resource["dependencies"] if ":Member::" in urn or ":FirstBoot::" in urn]
            if {"managers", "nodes"} & {*resource["inputs"]} or "nodes" in resource["outputs"] or len(of_nodes) > 3:
                yield resource["id"]


def check_row(site: ReleasedProject, home: str) -> None:
    """Check that the database runs on its home, with the row from before the upgrade. Raises Failed."""
    found = site.eventually(lambda: site.ssh(site.nodes[home]["address"], database.query("SELECT * FROM orders")))
    if found.split() != ["kept"]:
        raise Failed(f"{database.SERVICE} on {home} has lost its row: {found!r}")
    site.report(f"{database.SERVICE} has its row, on {home}")


def check_outage(site: ReleasedProject, home: str) -> None:
    """Check that the database waits while its node is down. Raises Failed."""
    tasks = f"docker service ps --no-trunc --filter desired-state=running {database.SERVICE}"
    site.ssh(site.nodes[home]["address"], "systemctl stop docker.socket docker")
    site.eventually(lambda: site.ssh(site.manager(home), f"{tasks}; {tasks} | grep -q 'Pending.*no suitable node'"))
    site.report(f"{database.SERVICE} waits for {home}")
    site.ssh(site.nodes[home]["address"], "systemctl start docker")
    check_row(site, home)


def take_over(site: ReleasedProject) -> str:
    """Deploy a lab, upgrade it to the current code and return a summary. Raises Failed."""
    bring_up(site)
    site.ssh(WITH_DISK, f"docker volume create upgrade && echo kept > {FILE} && sync")
    check_volume(site, "data-4700")
    resources, running = site.state(), site.running()
    site.report(f"{site.revision} runs: {len(resources)} resources, {_format_counts(running)}")

    specs = site.specs()
    tasks = dict(name.removeprefix("task ").split("@") for name in running if name.startswith("task "))
    home, gets_homes = tasks[f"{database.SERVICE}.1"], site.revision in WITHOUT_HOMES
    homes = {service: tasks[f"{service}.1"] for service in database.VOLUMES if gets_homes}
    site.ssh(site.nodes[home]["address"], database.query("CREATE TABLE orders AS SELECT 'kept' AS item"))

    site.pull()
    declare(site, "current")
    site.report("pulled")
    site.step("make", "--silent", "venv")
    check_deploy(site, running)
    running, specs["service"][PAGE_SERVICE] = site.running(), site.specs()["service"][PAGE_SERVICE]
    wrong_plan = list(plan_errors(site, homes))
    site.step("make", "--silent", "up")
    found = changed(resources, now := site.state())
    restarts = restarted(running, upgraded := site.running())
    # These services get a new version for their constraint. Their specs, tasks and containers are still compared.
    restarts = [name for name in restarts if name.removeprefix("service ") not in homes]
    wrong_specs = database.wrong_specs(specs, site.specs(), homes)
    site.report(
        "; ".join(f"{len(names)} {category}" for category, names in found.items()) + f"; {len(restarts)} restarted"
    )
    for category, names in {**found, "restarted": restarts, "spec": wrong_specs}.items():
        for name in names:
            site.report(f"  {category}: {name}")

    if "What=/dev/disk/by-uuid/" not in (unit := site.ssh(WITH_DISK, "systemctl cat var-lib-data.mount")):
        raise Failed(f"one `up` did not convert the mount unit of {WITH_DISK}:\n{unit}")

    # Inputs still differ, because a refresh records a VM as its provider reads it.
    second = site.step("make", "--silent", "up")
    site.step("proxmox-swarm", "preview", "--stack", "lab", "--expect-no-changes")
    site.step("make", "--silent", "up", f"LEAVE={EXCLUDED_NODE}")
    site.step(
        "proxmox-swarm", "around", "--stack", "lab", "--leave", EXCLUDED_NODE, "--", "preview", "--non-interactive"
    )
    later_restarts = restarted(upgraded, site.running())
    site.step("proxmox-swarm", "status")
    check_outage(site, home)

    # The released daemon is still running. The new daemon must work with the old one's folder.
    site.step("lab", "down")
    site.step("lab", "up", "--pve", "9")
    check_volume(site, "drive-scsi1")  # before `up` could repair anything
    site.step("make", "--silent", "up")
    site.eventually(lambda: site.step("proxmox-swarm", "status"))
    check_row(site, home)
    started = changed(now, site.state())
    site.step("make", "--silent", "down")

    created = [name for name in found["made"] if name.split()[0].rpartition(":")[2] not in ADDED]
    unexpected = unintended if site.revision in EARLY else list
    wrong = {
        "the plan": wrong_plan,
        "changed besides names and homes": unexpected(wrong_specs),
        "replaced, made or removed": unexpected(found["replaced"]) + created + found["removed"],
        "restarted": unexpected(restarts) or later_restarts,
        "still recorded with all nodes": list(oversized(now)),
        "changed by the second run": [] if "no change" in second else [second],
        "replaced after a restart of the lab": started["replaced"] + started["made"] + started["removed"],
    }
    if any(wrong.values()):
        raise Failed("\n".join(f"{category}: {', '.join(names)}" for category, names in wrong.items() if names))
    exception = " except storage_dump and its script" if site.revision in EARLY else ""
    return (
        f"{site.revision} taken over: nothing replaced or restarted{exception}, "
        f"{len(found['updated'])} updated, `deploy` before the first `up`, second run without changes"
    )


def _format_counts(running: Mapping[str, str]) -> str:
    kinds = [name.split()[0] for name in running]
    return ", ".join(f"{kinds.count(kind)} {kind}s" for kind in dict.fromkeys(kinds))


#: The releases and the test of each part.
PARTS = {"backups": (backups.RELEASES, backups.restore_after_upgrade), "cluster": (RELEASES, take_over)}


def main() -> int:
    """Run the upgrade tests and return the exit status."""
    parser = argparse.ArgumentParser(prog="make test-upgrade", description=__doc__)
    parser.add_argument("--keep", action="store_true", help="leave everything as it is at the end")
    parser.add_argument("--from", dest="release", choices=RELEASES, help="the release to start from (default: each)")
    parser.add_argument("--part", choices=PARTS, help="the part to run (default: each)")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("error: the lab needs root to create machines and networks")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the cleanup runs
    chosen = [
        (release, test)
        for release in RELEASES
        for part, (releases, test) in PARTS.items()
        if release in releases and options.release in (None, release) and options.part in (None, part)
    ]
    if not chosen:
        parser.error(f"the part {options.part} does not apply to {options.release}")
    return max(upgrade(release, test, keep=options.keep) for release, test in chosen)


def upgrade(release: str, test: Callable[[ReleasedProject], str], *, keep: bool) -> int:
    """Run one part for one release and return the exit status."""
    folder = Path(tempfile.mkdtemp(prefix="proxmox-swarm-upgrade-", dir="/var/tmp"))
    site = ReleasedProject(folder, release)
    try:
        unpack(site.project, site.revision)
        site.step("make", "--silent", "venv")
        print(test(site))
    except Unavailable as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    except Failed as error:
        site.report(f"error: {error}")
        return 1
    finally:
        if keep:
            print(f"kept: {folder}; PROXMOX_SWARM_LAB={site.lab}")
        else:
            site.tear_down()
            shutil.rmtree(folder)
    return 0


if __name__ == "__main__":
    sys.exit(main())
