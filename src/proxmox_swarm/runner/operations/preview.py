"""``preview``: what ``up`` would change. Touches neither nodes nor state."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO

from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.runner import machines, reachability, sessions, state_updates
from proxmox_swarm.runner.environment import has_proxmox_credentials, pulumi_home
from proxmox_swarm.runner.run import Say, say_excluded
from proxmox_swarm.runner.scope import exclusions, protection, rebuilds, renamed_host, renamed_nodes
from proxmox_swarm.runner.scope.exclusions import Exclusions
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.runner.state import Json, booted_nodes, recorded_hosts
from proxmox_swarm.settings.run_options import RunOptions
from proxmox_swarm.toolchain import keep_no_logs


@dataclass
class Refresh:
    """Requests a refresh before the preview, and receives its outcome for the plan."""

    #: why there was no refresh
    obstacle: str = ""
    #: the new names of renamed nodes, by their old ones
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
    """Preview a stack that has a state, with further ``options`` for ``pulumi preview``; returns Pulumi's exit status.

    What Pulumi prints goes to ``output``, else to the person. With ``refresh`` it refreshes in memory first, if it can.

    What is on Proxmox VE hosts that are away is excluded, and so are nodes to ``exclude``. Raises CommandError when the
    settings ask for something that cannot be done meanwhile.
    """
    settings = read_settings(stack.project, stack.name)
    excluded, state = Exclusions(), stack.deployment()
    renamed = renamed_nodes.pending(settings, state)
    renamed_nodes.record_renames(state, renamed)
    followed: dict[str, tuple[str, str]] = {}
    obstacle, busy = "", []
    has_vms = bool(settings.vms or recorded_hosts(state))
    if not has_vms and not has_key(stack.environment):
        obstacle = reachability.NO_KEY
    elif not has_vms or has_proxmox_credentials(stack.environment):
        try:
            followed = renamed_host.moved_nodes(settings, state)
            renamed_host.record_moves(state, followed)
            excluded = exclusions.find(settings, state)
            busy = machines.locked_disk_holders(settings, state) if refresh else []
        except machines.ProxmoxError as error:
            obstacle = reachability.NO_PROXMOX
            say(f"note: every host is taken for one that is there, as Proxmox VE cannot be asked: {error}")
    else:
        obstacle = reachability.NO_CREDENTIALS
        stack = Stack(stack.name, stack.project, {**stack.environment, **machines.PLACEHOLDER_CREDENTIALS})
    excluded = exclusions.with_requested(settings, state, excluded, exclude)
    exclusions.require_excludable(settings, state, excluded)
    say_excluded(excluded, say)
    nodes = (
        [node for node in booted_nodes(state) if node.node not in excluded.all_nodes]
        if refresh and not obstacle
        else []
    )
    down = reachability.unreachable(nodes)
    if nodes and len(down) == len(nodes):
        obstacle, down = reachability.NO_LOGIN, []
    run = RunOptions.of(stack.environment)
    # As `up` does, take nodes that are down first: in another order the quorum check may refuse.
    run = replace(run, first=tuple(dict.fromkeys([*run.first, *down])), excluded=excluded.all_nodes, prepared=True)
    stack = stack.with_options(run)
    if going := protection.protected(settings, state):
        say(f"note: {', '.join(going)} would be deleted, and is protected: `up` asks for the name, or wants --remove")

    endpoint: Callable[[Json], bool] | None = None
    if refresh is not None:
        refresh.obstacle, refresh.renamed = obstacle, renamed
        if not obstacle:
            endpoint = state_updates.use_working_endpoint(settings, state)
            options = [*options, "--refresh", *exclusions.options_for(busy)]

    def prepare(deployment: Json) -> bool:
        """What `up` changes in the state before it starts Pulumi."""
        return (
            renamed_nodes.record_renames(deployment, renamed)
            | (endpoint is not None and endpoint(deployment))
            | renamed_host.record_moves(deployment, followed)
            | exclusions.drop_ordering(deployment, excluded)
            | rebuilds.roll_back(settings, deployment, excluded.all_nodes, [])
            | protection.lift(deployment, going)
        )

    with _temporary_copy(stack, prepare) if prepare(state) else nullcontext(stack) as used:
        words = ["pulumi", "preview", "--stack", stack.name, *excluded.options, *options]
        return sessions.run(words, used.project, used.environment, stdout=output).returncode


@contextmanager
def _temporary_copy(stack: Stack, change: Callable[[Json], bool]) -> Iterator[Stack]:
    """A temporary copy of the stack with a changed state."""
    exported: Json = json.loads(stack.run("stack", "export"))
    change(exported.get("deployment") or {})
    with tempfile.TemporaryDirectory() as folder:
        backend, home = Path(folder) / "state", Path(folder) / "home"
        backend.mkdir()
        home.mkdir()
        (home / "plugins").symlink_to(pulumi_home(stack.environment) / "plugins")
        keep_no_logs(home)
        # A home of its own: making a stack selects it.
        own = {"PULUMI_BACKEND_URL": f"file://{backend}", "PULUMI_HOME": str(home)}
        copy = Stack(stack.name, stack.project, {**stack.environment, **own})
        copy.create_without_salt()
        copy.replace_state(exported)
        yield copy
