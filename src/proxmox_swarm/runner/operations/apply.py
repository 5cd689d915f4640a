"""Run ``pulumi up``, continue after failed services, and explain a failure."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from contextlib import suppress

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.common.steps import BOARD, progress_line
from proxmox_swarm.runner import engine
from proxmox_swarm.runner.backend_errors import BackendError, DamagedState
from proxmox_swarm.runner.inline_refresh import InlineRefresh
from proxmox_swarm.runner.known_hosts import pin
from proxmox_swarm.runner.lab_kernel import virtual_ip_warning
from proxmox_swarm.runner.lock import Locked
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.run import Run
from proxmox_swarm.runner.scope import (
    failed_workloads,
)
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Urn


def apply(
    run: Run, settings: Settings, excluded: Exclusions, options: Sequence[str], inline: InlineRefresh | None = None
) -> None:
    """Run ``pulumi up``. The error of a failed run names the services that are down."""
    run.stack.require_unchanged()
    progress = Progress(settings, run.say, warned=run.warned)
    try:
        with BOARD.phase("apply", "applying the settings to the cluster"):
            _up_skipping_failed_workloads(run, progress, excluded, options, inline)
    except (Locked, BackendError, DamagedState):  # no service is at fault
        raise
    except CommandError as error:
        down = []
        with suppress(CommandError, OSError):  # the first error is the one to report
            after = run.stack.state()
            down = failed_workloads.down_services(run.state, after, progress.steps, progress.failed_urns)
            pin(after.known_hosts)  # the operator will log in to the nodes next
            if warning := virtual_ip_warning(run.stack.name, after, progress.failed_urns):
                run.say(warning)
        if down:
            raise CommandError(f"{error}\nDown now: {', '.join(down)}") from error
        raise
    if not progress.changed:
        run.say(progress_line("up", "no change", time.monotonic() - progress.started))


def _up_skipping_failed_workloads(
    run: Run, progress: Progress, excluded: Exclusions, options: Sequence[str], inline: InlineRefresh | None = None
) -> None:
    """Run ``pulumi up``, and repeat it without each service or network that fails. Any other failure is raised."""
    failure: CommandError | None = None
    exclude_options: list[str] = []
    while True:
        failed_before = set(progress.failed_urns)
        try:
            _pulumi_up(run, progress, excluded, [*exclude_options, *options], inline if failure is None else None)
        except (Locked, BackendError, DamagedState) as error:
            # A new attempt would run a failed job again.
            raise error if failure is None else CommandError(f"{failure}\n{error}") from None
        except CommandError as error:
            failure, new = error, progress.failed_urns - failed_before
            if not failed_workloads.can_continue(new, [*excluded.options, *options]):
                raise
            names = ", ".join(sorted(Urn(urn).name for urn in progress.failed_urns))
            progress.say(
                progress_line(
                    "continue", f"with the resources that do not depend on {names}", time.monotonic() - progress.started
                )
            )
            exclude_options = failed_workloads.options(progress.failed_urns)
            continue
        if failure is not None:
            if removals := failed_workloads.removals(progress.failed_urns, run.stack.state()):
                with suppress(Locked):  # the next run removes them
                    _pulumi_up(run, progress, excluded, [*removals, *options])
            raise failure
        return


def _pulumi_up(
    run: Run, progress: Progress, excluded: Exclusions, options: Sequence[str], inline: InlineRefresh | None = None
) -> None:
    """Run ``pulumi up`` and follow its events."""
    args = ("up", "--yes", "--skip-preview", *excluded.options, *options)
    result = (inline or engine).run(run.stack, run.record, args, progress)
    if result.code != 0:
        # Errors were printed as they happened. Show the CLI's own output only if it failed without reporting one.
        show_output = (result.code > 0 and not progress.errors) or os.environ.get("PROXMOX_SWARM_DEBUG")
        raise CommandError(
            _failure_message(run.stack, result.code, progress, excluded), result.output if show_output else ""
        )


def _failure_message(stack: Stack, code: int, progress: Progress, excluded: Exclusions) -> str:
    run = RunOptions.of(stack.environment)
    deployed = run.stacks[-1] if run.deploy_scope and run.stacks else ""
    again = hints.command(stack.name, "deploy", deployed) if deployed else hints.up(stack.name, excluded.requested)
    if code < 0:
        return f"pulumi was killed by signal {-code}. No manual cleanup is needed: run `{again}` again"
    where = f" at {', '.join(sorted(progress.failed))}" if progress.failed else ""
    message = f"pulumi up failed{where}. Fix the cause and run `{again}` again"
    nodes = sorted(
        n for n, operation in progress.failed.items() if operation == "update" and n in progress.settings.nodes
    )
    without = hints.up(stack.name, [*excluded.requested, *nodes])
    return f"{message}. To continue without {', '.join(nodes)}, run `{without}`" if nodes else message
