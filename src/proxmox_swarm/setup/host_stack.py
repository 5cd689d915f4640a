"""The steps of ``hosts add``: add existing hosts to a stack's settings, and create the stack if it is new."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from ipaddress import IPv4Network
from pathlib import Path

from proxmox_swarm.common import default_stack, hints, manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import Finding, warnings_in
from proxmox_swarm.common.marker import marker_of
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.runner import project_file
from proxmox_swarm.runner.backend import create_stack, has_backend, make_backend, require_backend_of_existing
from proxmox_swarm.runner.declared import is_in_program, require_in_file
from proxmox_swarm.runner.environment import save_variables, use_tools
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import file_errors, project_name, read_settings
from proxmox_swarm.settings import edit, stackfile
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.setup.address_pool import free_pool
from proxmox_swarm.setup.hosts import Address, Confirm, Proposal, admit, node_entries
from proxmox_swarm.setup.new_stack import closing_lines, example_stacks, own_settings, require_replaceable

Say = Callable[[str], None]
IN_PROGRAM = "Add the hosts to the cluster in the Pulumi program (`hosts add --print` shows their settings)"
#: Docker's default address pool for overlay networks.
_DEFAULT_POOL = IPv4Network("10.0.0.0/8")


def proposed_text(stack: str, addresses: Sequence[Address], confirm: Confirm, say: Say) -> str:
    """Return the settings for the hosts, to paste under ``config``, without changing anything. Raises CommandError."""
    enter_stack(stack)
    settings = None if is_in_program(Path.cwd(), stack) else own_settings(stack)
    proposal = node_entries(addresses, settings, confirm)
    _report(proposal, _examine(stack, proposal, settings), say)
    return "\n".join(_node_lines(proposal)) if proposal.entries else ""


def add_hosts(
    stack: str,
    addresses: Sequence[Address],
    confirm: Confirm,
    say: Say,
    cluster: Mapping[str, object] | None = None,
    *,
    swarm_id: str = "",
) -> None:
    """Add all hosts to the stack file, or none if one fails. The hosts themselves are not changed. Raises CommandError.

    ``cluster`` contains the ``cluster`` settings for a new stack whose swarm already exists. ``swarm_id`` is the
    stack's swarm, if the hosts are known to be in it.
    """
    project, file = Path.cwd(), Path(f"Pulumi.{stack}.yaml")
    if not (project / "Pulumi.yaml").exists():
        raise CommandError(f"there is no Pulumi.yaml in {project}. Run `proxmox-swarm new` first, or add --print")
    enter_stack(stack)
    require_in_file(project, stack, IN_PROGRAM)
    settings = own_settings(stack)
    if settings is None:
        _require_unused(stack, say)
    else:
        with file_errors(file):
            edit.require_own_sections(stackfile.read(file, project_name(project)), [("nodes",)])
    proposal = node_entries(addresses, settings, confirm)
    _report(proposal, _examine(stack, proposal, settings, swarm_id), say)
    if proposal.entries or proposal.new_keys:
        if settings is None:
            require_replaceable(file)
        text = _new_text(proposal, cluster) if settings is None else _with_nodes(edit.read(file), proposal)
        _write(stack, file, text)
        say(f"written      {file}")
    # A stack that exists on another computer must not get a second, empty state on this computer.
    if settings is None or not (settings.vms or stack in default_stack.real()):
        prepare_stack(stack, say)
    else:
        _update_project(stack, say)
    say(f"next: `{hints.up(stack)}`")


def _require_unused(name: str, say: Say) -> None:
    """Raise CommandError if the backend already has a stack of this name with resources.

    All projects of a user share the environment files, so `up` with new settings would delete the other cluster.
    """
    if not has_backend(Path.cwd(), os.environ):
        return
    use_tools(os.environ, say)
    stack = Stack(name, Path.cwd(), os.environ)
    if stack.exists() and stack.state().resources:
        raise CommandError(
            f"the backend {stack.backend()} already has a stack {name}, and its settings are not in this folder. "
            "Run this command in that stack's project, or choose another name with --stack"
        )


def prepare_stack(stack: str, say: Say) -> None:
    """Create the backend, passphrase and state for a stack of existing hosts, if they are missing. Raises CommandError."""
    require_backend_of_existing(stack, Path.cwd())
    _update_project(stack, say)
    if not has_backend(Path.cwd(), os.environ):
        make_backend(stack)
    if stack != hints.LAB and not hints.in_lab() and not (file := save_variables(stack, {})).stat().st_size:
        # Only a stack with an environment file can be the default stack.
        file.write_text(f"# Variables of stack {stack}, as NAME=value\n")
    create_stack(stack, say)


def _update_project(stack: str, say: Say) -> None:
    if project_file.make_optional(Path.cwd(), stack):
        say("written      Pulumi.yaml: the sections proxmox and networks are now optional")


def _report(proposal: Proposal, findings: Sequence[Finding], say: Say) -> None:
    for address, name in proposal.declared.items():
        say(f"declared     {address} has the host key of node {name}, which is already in the settings")
    for name, entry in proposal.entries.items():
        say(f"{entry['role']:<12} {name} ({entry['user']}@{entry['address']})")
    for name, key in proposal.new_keys.items():
        say(f"reinstalled  {name}, with the hostKey {key}")
    for warning in warnings_in(findings):
        say(f"warning      {warning}")


def _examine(stack: str, proposal: Proposal, settings: Settings | None, swarm_id: str = "") -> list[Finding]:
    """Return the findings of the new hosts. Raises CommandError for a host that `up` would refuse.

    Without ``swarm_id``, a host may be in any swarm, because the user can set ``cluster.adopt`` only afterwards.
    """
    daemon, marker = (
        (settings.docker.daemon, settings.host_marker) if settings else ({}, marker_of(project_name(Path.cwd()), stack))
    )
    return [*admit(proposal, daemon, [swarm_id] if swarm_id else None, marker), *_warnings(proposal, settings)]


def _warnings(proposal: Proposal, settings: Settings | None) -> Iterator[Finding]:
    host_names = [*(host.name for host in proposal.hosts.values()), *(settings.nodes if settings else ())]
    for name, host in proposal.hosts.items():
        if host_names.count(host.name) > 1 and name != host.name:
            yield Finding.note(
                f"{name} has the same host name as another node, and the swarm lists nodes by host name. "
                f"Run `hostnamectl set-hostname {name}` on {name} and restart Docker"
            )
        pools = (settings.cluster.address_pool or [_DEFAULT_POOL]) if settings else []
        if overlapping := [str(network) for network in host.networks if any(map(network.overlaps, pools))]:
            yield Finding.note(
                f"{name} uses {', '.join(overlapping)}, which overlaps cluster.addressPool: "
                "containers cannot reach addresses in that range if an overlay network also uses them"
            )


def _node_lines(proposal: Proposal) -> list[str]:
    entries = proposal.entries.items()
    return [
        f"  {project_name(Path.cwd())}:nodes:",
        *(f"    {edit.flow(name)}: {edit.flow(entry)}" for name, entry in entries),
    ]


def _new_text(proposal: Proposal, cluster: Mapping[str, object] | None) -> str:
    command = "enroll adopt" if cluster else "hosts add"
    head = f"# Created by `proxmox-swarm {command}`. You can edit this file. Reference: {manual.page('settings')}"
    # An existing swarm already has an address pool, and gets no example stack.
    closing = (
        closing_lines(project_name(Path.cwd()), str(_DEFAULT_POOL), [])
        if cluster
        else closing_lines(project_name(Path.cwd()), free_pool(proposal.networks), example_stacks())
    )
    text = "\n".join([head, "config:", *_node_lines(proposal), *closing])
    for key, value in (cluster or {}).items():
        text = edit.with_setting(text, project_name(Path.cwd()), ("cluster", key), value)
    return text


def _with_nodes(text: str, proposal: Proposal) -> str:
    for name, entry in proposal.entries.items():
        text = edit.with_setting(text, project_name(Path.cwd()), ("nodes", name), entry)
    for name, key in proposal.new_keys.items():
        text = edit.with_setting(text, project_name(Path.cwd()), ("nodes", name, "hostKey"), key)
    return text


def _write(stack: str, file: Path, text: str) -> None:
    """Write the file, unless the settings would be invalid."""
    try:
        with tempfile.TemporaryDirectory() as folder:
            shutil.copy("Pulumi.yaml", folder)
            (draft := Path(folder) / file.name).write_text(text, encoding="utf-8")
            read_settings(Path.cwd(), stack, draft)
        file.touch()
        edit.write(file, text)
    except CommandError as error:
        raise CommandError("no host was added, because the resulting settings would be invalid", error.detail) from None
    except OSError as error:
        raise CommandError(f"{file} cannot be written: {error.strerror}") from None
