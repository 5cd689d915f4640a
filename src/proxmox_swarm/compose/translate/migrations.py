"""Turn each service that another one waits for with ``service_completed_successfully`` into a job."""

from __future__ import annotations

from proxmox_swarm.compose import start_order
from proxmox_swarm.compose.document import Scalar, Table
from proxmox_swarm.compose.translate.translation import Translation


def translate(tree: Table, work: Translation) -> Table:
    """Return the file with its migrations as jobs, and record in ``work`` those that must not be retried."""
    jobs, awaited = {}, start_order.migrations(tree)
    for name, service in tree.tables("services"):
        if name not in awaited:
            continue
        deploy = service.table("deploy")
        policy = deploy.table("restart_policy")
        if not service.text("restart").startswith("on-failure") and (
            not policy.entries or policy.text("condition") == "none"
        ):
            work.run_once.add(f"{work.report.stack}_{name}")
        if (mode := deploy.text("mode") or "replicated").endswith("-job"):
            continue
        work.report.note(service.place, f"{name}: becomes a job, because another service waits for it to complete")
        deploy = deploy.without("update_config", "rollback_config").updated(
            {"mode": Scalar(f"{mode}-job", deploy.place)}
        )
        # A swarm stops an unhealthy task, and a migration often inherits the health check of a server's image.
        job = service.updated({"deploy": deploy, "healthcheck": Table.of(service.place, disable="true")})
        jobs[name] = job if service.text("restart").startswith("on-failure") else job.without("restart")
    return tree.with_tables("services", jobs)
