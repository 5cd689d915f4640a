"""``preview``: show what ``up`` would change, without changing nodes or the state."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.runner import machines, reachability, sessions, state_updates
from proxmox_swarm.runner.declared import current_settings
from proxmox_swarm.runner.environment import has_proxmox_credentials, pulumi_home
from proxmox_swarm.runner.run import Say, say_excluded
from proxmox_swarm.runner.scope import exclusions, protection, rebuilds, renamed_host, renamed_nodes
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state import State
from proxmox_swarm.state.marker import with_recorded
from proxmox_swarm.state.protection import removals
from proxmox_swarm.state.renamed_hosts import Move
from proxmox_swarm.toolchain import keep_no_logs


@dataclass
class Refresh:
    """A request to refresh before the preview. :func:`preview` fills in the fields for the plan."""

    #: why the refresh was skipped; empty if it ran
    obstacle: str = ""
    #: the new name of each renamed node, by old name
    renamed: dict[str, str] = field(default_factory=dict)


def preview(
    stack: Stack,
    say: Say,
    *,
    exclude: Sequence[str] = (),
    options: Sequence[str] = (),
    output: IO[bytes] | None = None,
    refresh: Refresh | None = None,
) -> int:
    """Run ``pulumi preview`` with ``options`` on a stack that has a state, and return Pulumi's exit status.

    Pulumi writes to ``output``, or to the terminal. With ``refresh``, the state is first refreshed in memory if possible.

    The nodes in ``exclude`` and the resources on offline Proxmox VE hosts are excluded. Raises CommandError if the
    settings require a change to an excluded node that cannot be postponed.
    """
    settings = current_settings(stack)
    excluded, state = Exclusions(), stack.state().copy()
    settings = with_recorded(settings, state)
    renamed = renamed_nodes.pending_renames(settings, state)
    renamed_nodes.record_renames(state, renamed)
    moved: dict[str, Move] = {}
    obstacle, locked_holders = "", []
    has_vms = bool(settings.vms or state.proxmox_hosts)
    if not has_vms and not has_key(stack.environment):
        obstacle = reachability.NO_KEY
    elif not has_vms or has_proxmox_credentials(stack.environment):
        try:
            moved = renamed_host.moved_nodes(settings, state)
            renamed_host.record_moves(state, moved)
            excluded = exclusions.find(settings, state)
            locked_holders = machines.locked_disk_holders(settings, state) if refresh else []
        except machines.ProxmoxError as error:
            obstacle = reachability.NO_PROXMOX
            say(f"note: assuming that all Proxmox VE hosts are online, because the API request failed: {error}")
    else:
        obstacle = reachability.NO_CREDENTIALS
        stack = Stack(stack.name, stack.project, {**stack.environment, **machines.PLACEHOLDER_CREDENTIALS})
    excluded = exclusions.with_requested(settings, state, excluded, exclude)
    exclusions.require_excludable(settings, state, excluded)
    say_excluded(excluded, say)
    nodes = [node for node in state.booted if node.node not in excluded.all_nodes] if refresh and not obstacle else []
    down = reachability.unreachable(nodes)
    if nodes and len(down) == len(nodes):
        obstacle, down = reachability.NO_LOGIN, []
    run = RunOptions.of(stack.environment)
    # Like `up`, put unreachable nodes first. In another order, the quorum check may reject the plan.
    run = replace(run, first=tuple(dict.fromkeys([*run.first, *down])), excluded=excluded.all_nodes, prepared=True)
    stack = stack.with_options(run)
    if protected := removals(settings, state):
        protection.require_no_option(stack.name, state, ", ".join(protected))
        say(
            f"note: protected {', '.join(protected)} would be deleted. `up` asks you to type each name, "
            "unless you pass --remove"
        )

    endpoint: Callable[[State], bool] | None = None
    if refresh is not None:
        refresh.obstacle, refresh.renamed = obstacle, renamed
        if not obstacle:
            endpoint = state_updates.use_working_endpoint(settings, state)
            options = [*options, "--refresh", *exclusions.options_for(locked_holders)]

    def prepare(deployment: State) -> bool:
        """Apply the state edits that `up` makes before it starts Pulumi. Returns whether anything changed."""
        return (
            renamed_nodes.record_renames(deployment, renamed)
            | (endpoint is not None and endpoint(deployment))
            | renamed_host.record_moves(deployment, moved)
            | exclusions.drop_ordering(deployment, excluded)
            | rebuilds.roll_back(settings, deployment, excluded.all_nodes, [])
            | protection.remove_protection(deployment, protected)
        )

    with _temporary_copy(stack, prepare) if prepare(state) else nullcontext(stack) as previewed:
        args = ["pulumi", "preview", "--stack", stack.name, *excluded.options, *options]
        return sessions.run(args, previewed.project, previewed.environment, stdout=output).returncode


@contextmanager
def _temporary_copy(stack: Stack, change: Callable[[State], bool]) -> Iterator[Stack]:
    """Yield a temporary copy of the stack, with ``change`` applied to its state."""
    text = stack.run("stack", "export")
    state = State.from_export(text)
    change(state)
    with tempfile.TemporaryDirectory() as folder:
        backend, home = Path(folder) / "state", Path(folder) / "home"
        backend.mkdir()
        home.mkdir()
        (home / "plugins").symlink_to(pulumi_home(stack.environment) / "plugins")
        keep_no_logs(home)
        # Use a separate PULUMI_HOME, because creating a stack also selects it.
        overrides = {"PULUMI_BACKEND_URL": f"file://{backend}", "PULUMI_HOME": str(home)}
        copy = Stack(stack.name, stack.project, {**stack.environment, **overrides})
        copy.create_without_salt()
        copy.replace_state({**json.loads(text), "deployment": state.deployment})
        yield copy
