"""``deploy``: refresh, preview and apply the resources of some Docker stacks. See ``state.deploy_scope``."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.runner import engine
from proxmox_swarm.runner.inline_refresh import Drifted, InlineRefresh
from proxmox_swarm.runner.operations.apply import apply
from proxmox_swarm.runner.operations.confirmation import run_silent_preview
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.run import Run
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.secret_values import with_secret_values
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.deploy_scope import DeployScope
from proxmox_swarm.state.resource import Json

#: Shows a preview. It raises an exception unless the run may continue.
Review = Callable[[Run, Json], None]


def deploy(
    run: Run,
    settings: Settings,
    specs: Mapping[str, StackSpec],
    variables: Mapping[str, Mapping[str, str]],
    review: Review | None,
) -> None:
    """Bring these Docker stacks to their declared state. Raises CommandError."""
    if not (run.state.outputs.cluster_id and run.state.named(Kind.WORKLOADS)):
        raise CommandError(hints.not_up_yet(run.stack.name))
    scope = replace(DeployScope.of(settings, specs, run.state), variables=variables)
    file = run.record.with_name("deploy-scope")
    _require_settled(run, settings, scope)
    options = replace(RunOptions.of(run.stack.environment), stacks=tuple(specs), deploy_scope=str(file))
    run = replace(run, stack=with_secret_values(run.stack, scope.narrow(settings), run.say).with_options(options))

    def attempt(inline: InlineRefresh | None) -> None:
        scope.write(file)
        if review is not None:
            review(run, run_silent_preview(run, settings, scope.options, (inline or engine).run))
            inline = _inline_refresh(run, scope) if inline and inline.changes_secrets else None
        apply(run, settings, Exclusions(), scope.options, inline)

    if run.state.pending:
        _refresh(run, scope)
    if scope.removed and scope.drop_ordering(run.state.copy()):
        run.stack.edit(scope.drop_ordering)
    try:
        attempt(None if run.state.pending else _inline_refresh(run, scope))
    except Drifted as drift:
        if not drift.stored:
            _refresh(run, scope)
        attempt(None)
    finally:
        file.unlink(missing_ok=True)


def _require_settled(run: Run, settings: Settings, scope: DeployScope) -> None:
    """Refuse what only a whole `up` can do safely."""
    up = hints.up(run.stack.name)
    unfinished = [*run.state.pending, *(resource for resource in run.state.resources if resource.pending_replacement)]
    if others := sorted({resource.name for resource in unfinished if resource.urn not in scope.targets}):
        raise CommandError(f"an earlier run did not finish changing {', '.join(others)}. Run `{up}` first")
    for name in scope.stacks:
        former = settings.stacks[name].renamed_from
        prefixes = {other: other for other in run.state.named(Kind.STACK)}  # An older state has no Volumes.
        prefixes |= {other: record.prefix for other, record in run.state.volumes.items()}
        if any(other != name and prefix == former for other, prefix in prefixes.items()):
            raise CommandError(f"{name} replaces stack {former}, which `deploy` cannot remove. Run `{up}`")


def _inline_refresh(run: Run, scope: DeployScope) -> InlineRefresh | None:
    records = [resource.record for resource in run.state.resources if resource.urn in scope.targets]
    return InlineRefresh(State({"resources": records}), ResourceSteps(run.say), lambda: None) if records else None


def _refresh(run: Run, scope: DeployScope) -> None:
    args = ("refresh", "--yes", "--skip-preview", "--clear-pending-creates", *scope.options)
    with BOARD.phase("refresh", "reading the services"):
        result = engine.run(run.stack, run.record, args, ResourceSteps(run.say))
    if result.code != 0:
        raise run.stack.failed("refresh", result.output)
