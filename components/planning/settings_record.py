"""Pass the settings to the commands, which cannot read those that are declared in Python."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pulumi
import pulumi.runtime

from proxmox_swarm.common import atomic
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.docker_stacks.planned import encrypted_env
from proxmox_swarm.providers.workarounds import silent_exit
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.record import OUTPUT, Record
from proxmox_swarm.settings.stackfile import encrypted_paths
from proxmox_swarm.state import Kind, State


def answer(settings: Settings, run: RunOptions) -> None:
    """If a command started the program only to get the settings, write them to its file and exit."""
    if run.settings_file:
        atomic.write(Path(run.settings_file), _record(settings).text(), mode=atomic.PRIVATE, durable=False)
        silent_exit.stop()


def outputs(settings: Settings) -> dict[str, Any]:
    """Return the output of the cluster's component that records the settings, or none if it could reveal a secret."""
    return {} if _has_unknown_secret(settings) else {OUTPUT: _record(settings).text()}


def after_deploy(settings: Settings, state: State) -> dict[str, Any]:
    """Return the recorded outputs of the cluster's component, with the Docker stacks that are declared now."""
    (cluster,), last = state.named(Kind.SWARM_CLUSTER).values(), state.settings
    return {**cluster.outputs, **({OUTPUT: last.with_workloads_of(_record(settings)).text()} if last else {})}


def _record(settings: Settings) -> Record:
    return Record.of(settings, encrypted_env(settings.stacks) if settings.from_file else {})


def _has_unknown_secret(settings: Settings) -> bool:
    """Return whether Pulumi has decrypted a value that the stack file does not show, as with ``--config-file``."""
    return settings.from_file and any(
        pulumi.runtime.is_config_secret(f"{settings.project}:{name}") and not any(encrypted_paths(values))
        for name, values in settings.raw.items()
        if name not in ("secrets", "stacks")
    )
