"""Make backups now, and prove that they restore."""

from __future__ import annotations

import json
import posixpath
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.data import homes, locations, volume_names
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.transfer.backups import catalog, destination, records, reports, unfinished
from proxmox_swarm.swarm.transfer.backups.agents import SCRIPT, Agent, Agents
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.backups.staging import Staging, lack_of_space
from proxmox_swarm.swarm.transfer.move import data_checks
from proxmox_swarm.swarm.transfer.move.request import START_TIMEOUT, Cluster
from proxmox_swarm.swarm.transfer.volume_data import SSH_DATA, VolumeData


def back_up(cluster: Cluster, agents: Agents, keys: Sequence[str]) -> list[OperationError]:
    """Back up this data, or all data, on all nodes at once. Return the failures. Raises SwarmError."""
    agents.require()
    named = {node: _on_node(cluster, agent, keys) for node, agent in agents.by_node.items()} if keys else {}

    def say(node: str, line: str) -> None:
        for name, one in cluster.nodes.items():  # restic knows the holder of a lock by its node's ID.
            line = line.replace(f" on {one.id} ", f" on {name} ")
        cluster.say(f"{node}: {hints.as_typed(printable(line))}")

    def run(agent: Agent) -> OperationError | None:
        node = agent.host.node
        try:
            agent.run([*SCRIPT, "now", *named.get(node, ())], "backing up", partial(say, node))
        except OperationError as error:
            return error
        return None

    asked = [agent for node, agent in agents.by_node.items() if named.get(node) or not keys]
    failures = [*filter(None, map_parallel(run, asked))]
    needed = {home for service in cluster.before.services for home in homes.holding(service.spec, cluster.homes)}
    for home in cluster.homes:
        if home.node not in agents.by_node and (home.key in keys if keys else home in needed):
            cause = f"the backup service does not run on its home, {home.node}"
            failures.append(SwarmError(f"backing up {home.key}", cause=cause, hint="`proxmox-swarm status` shows why."))
    if keys and not any(named.values()) and not failures:
        hint = "`proxmox-swarm volumes` lists the volumes and paths."
        raise SwarmError(f"backing up {', '.join(keys)}", cause="no node has such data on its disks", hint=hint)
    return failures or _left_out(cluster, agents, asked, named)


def _left_out(
    cluster: Cluster, agents: Agents, asked: Sequence[Agent], named: Mapping[str, Sequence[str]]
) -> list[OperationError]:
    """Return a failure if an entry of BACKUP_VOLUMES matches nothing, or if all data that was asked for is left out."""
    service = agents.service
    if service is None or not (named or reports.variable(service, reports.ONLY)):
        return []

    def read(agent: Agent) -> reports.Report:
        lines: list[str] = []
        agent.run(["cat", reports.FILE.format(service=agent.service)], "reading the backup report", lines.append)
        return reports.read(json.loads(lines[-1]), service)

    found = dict(zip((agent.host.node for agent in asked), map_parallel(read, asked), strict=True))
    by_id = {cluster.nodes[node].id: report for node, report in found.items()}
    entries = [one for node, report in found.items() for one in report.entries if not named or one.key in named[node]]
    setting = f"stacks.{service.spec.stack}.env"
    if not named and (unmatched := reports.unmatched(reports.ONLY, by_id, cluster.before)):
        cause = reports.describe_unmatched(unmatched, service)
        hint = f"Correct {setting}.{reports.ONLY}, and run `proxmox-swarm up`. `proxmox-swarm volumes` lists the names."
    elif entries and all(one.skipped in (reports.EXCLUDED, reports.NOT_MOUNTED) for one in entries):
        cause = f"nothing was saved: {', '.join(sorted({f'{one.key} is {one.skipped}' for one in entries}))}"
        hint = f"Check {setting} and the services' labels: see {manual.page('backups#what-is-saved')}."
    else:
        return []
    return [SwarmError("backing up", cause=printable(cause), hint=hint)]


def start_fresh(cluster: Cluster, agents: Agents, keys: Sequence[str]) -> None:
    """Stop `status` from offering an earlier cluster's backups of this data. Raises OperationError."""
    backups = agents.backups()
    found = sorted({one.key for key in keys for one in catalog.of_key(backups, key)})
    if not found:
        raise SwarmError(f"keeping the present data of {', '.join(keys)}", cause="the repository has no backup of it")
    records.start_fresh(cluster, found)
    cluster.say(
        printable(f"keeping the present data of {', '.join(found)}. Its earlier backups stay in the repository")
    )


def _on_node(cluster: Cluster, agent: Agent, keys: Sequence[str]) -> list[str]:
    """Return the names that the data has on a node, without the copies that are not at their home."""
    host, homed = agent.host, {home.key for home in cluster.homes}
    found = [
        cluster.mount(home.key, host.node).key for home in cluster.homes if home.key in keys and home.node == host.node
    ]
    if (others := [key for key in keys if key not in homed]) and cluster.responding(host.node):
        listed = locations.volumes_on(host) | locations.locate(host, map(Mount.of_key, others))
        present = {mount.key for mount, location in listed.items() if location.exists and location.place.may_be_local}
        found += [name for name in present if any(volume_names.may_expand_to(key, name) for key in others)]
    return sorted(name for name in found if not volume_names.is_template(name))


def verify(cluster: Cluster, agents: Agents, keys: Sequence[str], data: VolumeData = SSH_DATA) -> list[OperationError]:
    """Restore the last backup of each copy into scratch space on its node. Return the failures. Raises OperationError."""
    failures: list[OperationError] = []
    latest = {(backup.key, backup.node): backup for backup in agents.backups() if backup.node in agents.by_node}
    saved = sorted({key for key, _ in latest})
    wanted = [
        latest[key, node]
        for node, agent in agents.by_node.items()
        for key in _on_node(cluster, agent, keys or saved)
        if (key, node) in latest
    ]
    if not wanted:
        raise SwarmError("verifying the backups", cause="the repository has no backup of this data")
    for backup in wanted:
        agent = agents.by_node[backup.node]
        path = data_checks.locate(cluster, backup.key, agent.host)[0]
        if not path.path or data.measure(path).mount_points:  # The data's own disk has no place beside it.
            path = destination.scratch(cluster, agent.host)
        staging = Staging(cluster, agent, backup, path, data)
        try:
            if lack := lack_of_space([(staging, staging.disk())]):
                raise SwarmError(f"verifying the backup of {backup.key}", cause=lack, hint="Free up space.")
            unfinished.record(cluster.swarm, path)
            copy = staging.run(START_TIMEOUT, verify=True)
            records.loaded(cluster, [backup])
            verdict = f"verified {backup}: it loads" if backup.dump else _check_files(agents, agent, backup, copy)
            cluster.say(printable(f"{backup.key}: {hints.as_typed(verdict)}"))
        except OperationError as error:
            failures.append(error)
        finally:
            with suppress(OperationError):  # The record stays for the next restore or `up`.
                unfinished.clear(cluster.swarm, path, data)
    return failures


def _check_files(agents: Agents, agent: Agent, backup: Backup, copy: str) -> str:
    """Check the databases in a copy whose checksums match, and describe the result. Raises OperationError."""
    lines: list[str] = []
    unchecked = ["whether a database that was running during the backup is consistent"] * backup.live
    if agents.service and reports.is_outdated(agents.service):
        unchecked.append("its databases, if it has any, which needs `proxmox-swarm stacks upgrade backup`")
    else:
        agent.run([*SCRIPT, "check", copy], f"checking the databases of {backup.key}", lines.append)
    results: dict[str, list[str]] = {"intact": [], "damaged": [], "unchecked": unchecked}
    for one in map(json.loads, lines):
        is_whole_copy = one["path"] in ("/", f"/{posixpath.basename(copy)}")
        name = backup.key if is_whole_copy else one["path"].removeprefix("/")
        results[one["result"]].append(f"the {one['kind']} database {name} ({one['reason']})")
    if damaged := results["damaged"]:
        raise SwarmError(
            f"verifying {backup} of {backup.key}",
            target=agent.host.node,
            cause=printable(f"its integrity check fails for {'; '.join(damaged)}"),
            hint=f"Check the present data too, and see {manual.page('backups#databases')}.",
        )
    intact = len(results["intact"])
    checked = "the files match their checksums"
    checked += f", and {counted(intact, 'SQLite database is', 'SQLite databases are')} intact" if intact else ""
    if unchecked:
        return f"partly checked {backup}: {checked}. Not checked: {'; '.join(unchecked)}"
    return f"verified {backup}: {checked}"
