"""The options of a single run, which the command passes to the Pulumi program in addition to the settings.

The command and the program are separate processes, so the options are passed as JSON in one environment variable.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any

VARIABLE = "PROXMOX_SWARM_RUN"
ALLOW_DATA_LOSS = "PROXMOX_SWARM_ALLOW_DATA_LOSS"
#: The possible contents of the ``refresh_verdict`` file.
CONTINUE, STOP = "continue", "stop"
_ONLY_IF_SET = ("deploy_scope", "settings_file")


@dataclass(frozen=True)
class RunOptions:
    """The options of one run of the program."""

    #: The nodes to update first. Rebuilding an unhealthy node does not endanger the quorum.
    first: tuple[str, ...] = ()
    #: The Docker stacks to deploy, or None for all declared stacks.
    stacks: tuple[str, ...] | None = None
    #: Whether the cluster already exists, or None to find that out from the stack's last outputs.
    established: bool | None = None
    #: Whether manually created VMs are imported into the state. Otherwise they are shown as new VMs.
    import_machines: bool = True
    #: False in a preview against an empty state, in which deployed services look new.
    has_state: bool = True
    #: Whether ``policy`` rules can refuse the run. They only warn in checks and removals, which deploy nothing new.
    rules_refuse: bool = True
    #: The nodes that this run does not change.
    excluded: tuple[str, ...] = ()
    #: Whether ``proxmox-swarm`` has handled protection and pending deletions, which a program cannot see in the state.
    prepared: bool = False
    #: The file to which the command writes whether the program may continue after the refresh. None means do not wait.
    refresh_verdict: str | None = None
    #: The nodes whose rebuild may delete the data of services.
    allow_data_loss: tuple[str, ...] = ()
    #: In a run of ``deploy``, the file with its ``DeployScope``.
    deploy_scope: str | None = None
    #: The file to which the program writes its settings, instead of declaring the cluster.
    settings_file: str | None = None

    @staticmethod
    def of(environment: Mapping[str, str]) -> RunOptions:
        """Read the options from an environment. The ``OPTION_VARIABLES`` override the JSON variable."""
        encoded = json.loads(environment.get(VARIABLE) or "{}")
        values: dict[str, Any] = {
            name: tuple(value) if isinstance(value, list) else value for name, value in encoded.items()
        }
        values |= {
            name: read(environment[variable])
            for variable, (name, read) in OPTION_VARIABLES.items()
            if variable in environment
        }
        return RunOptions(**values)

    def added_to(self, environment: Mapping[str, str]) -> dict[str, str]:
        """Return a copy of the environment in which these options replace any existing run options."""
        others = {name: value for name, value in environment.items() if name not in OPTION_VARIABLES}
        values = {name: value for name, value in asdict(self).items() if value or name not in _ONLY_IF_SET}
        return {**others, VARIABLE: json.dumps(values, separators=(",", ":"))}


def with_lenient_rules(environment: Mapping[str, str]) -> dict[str, str]:
    """Return a copy of the environment in which policy violations only cause warnings."""
    return replace(RunOptions.of(environment), rules_refuse=False).added_to(environment)


def _names(text: str) -> tuple[str, ...]:
    return tuple(text.split())


#: The variables that set one option each, with the name of the option and its parser.
OPTION_VARIABLES: Mapping[str, tuple[str, Callable[[str], Any]]] = {
    ALLOW_DATA_LOSS: ("allow_data_loss", _names),
    "PROXMOX_SWARM_FIRST": ("first", _names),
    "PROXMOX_SWARM_STACKS": ("stacks", _names),
    "PROXMOX_SWARM_ESTABLISHED": ("established", lambda text: text not in ("", "0", "false")),
    "PROXMOX_SWARM_NO_IMPORT": ("import_machines", lambda text: not text),
}
