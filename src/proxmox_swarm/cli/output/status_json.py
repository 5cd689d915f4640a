"""The status of a swarm as JSON, for ``status`` and ``up``."""

from __future__ import annotations

from typing import Any

from proxmox_swarm.cli.output.json_output import EXIT_UNKNOWN
from proxmox_swarm.cli.output.next_step import data_as_json
from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.status.report import NodeStatus, Status

EXIT = {"whole": 0, "degraded": 1, "no-quorum": 2, "unknown": EXIT_UNKNOWN}
#: The printed name of each verdict. The JSON key ``verdict`` keeps "whole", because existing programs read it.
HEALTH = {"whole": "healthy", "degraded": "degraded", "no-quorum": "no-quorum", "unknown": "unknown"}


def as_data(status: Status, stack: str, step: str) -> dict[str, Any]:
    """Return the status as JSON data. docs/reference.md lists the keys."""
    quorum = status.quorum
    return {
        "health": HEALTH[status.verdict],
        "verdict": status.verdict,
        "exit": EXIT[status.verdict],
        "summary": status.summary,
        "next": step,
        "stack": stack,
        "clusterId": status.cluster_id,
        "quorum": None
        if quorum is None
        else {
            "managers": quorum.managers,
            "reachable": quorum.reachable,
            "needed": majority(quorum.managers),
            "margin": quorum.margin,
            "leader": status.leader,
        },
        "caRotation": status.ca_rotation,
        "nodes": [_node(node) for node in status.nodes],
        "services": None if status.services is None else [_service(one, stack, status) for one in status.services],
        "uneven": list(status.uneven),
        "problems": [{"kind": p.kind, "subject": p.subject, "text": p.text} for p in status.problems],
        "notes": list(status.notes),
        "warnings": list(status.warnings),
        "stacksDown": list(status.down),
        "seconds": round(status.took, 1),
    }


def _node(node: NodeStatus) -> dict[str, Any]:
    entry, certificate = node.entry, node.certificate
    return {
        "name": node.name,
        "address": node.address,
        "hostname": entry.hostname if entry else None,
        "architecture": (entry.architecture or None) if entry else None,
        "host": (node.declared.host or None) if node.declared else None,
        "vmId": node.declared.vm_id if node.declared else None,
        "declared": node.declared is not None,
        "id": entry.id if entry else None,
        "role": node.role,
        "verdict": node.verdict,
        "detail": node.detail,
        "state": entry.state if entry else None,
        "availability": entry.availability if entry else None,
        "leader": entry.is_leader if entry else None,
        "reachability": (entry.reachability or None) if entry else None,
        "engine": node.engine or None,
        "engineVersion": entry.engine_version if entry else None,
        "machine": node.power or None,
        "drainedByHand": node.drain_reason,
        "labels": node.labels,
        "certificate": None
        if certificate is None
        else {"secondsLeft": round(certificate.left), "expired": certificate.expired, "overdue": certificate.overdue},
        "disks": [{"path": d.path, "size": d.size, "free": d.free, "mounted": d.mounted} for d in node.disks],
    }


def _service(service: ServiceStatus, stack: str, status: Status) -> dict[str, Any]:
    return {
        "name": service.name,
        "id": service.service_id or None,
        "mode": service.mode,
        "running": service.running,
        "wanted": service.wanted,
        "completed": service.completed if service.is_job else None,
        "whole": service.healthy,
        "reason": service.reason,
        "note": service.note,
        "rolledBack": service.rolled_back,
        "data": data_as_json(service.data, stack, status),
    }
