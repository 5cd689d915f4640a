"""Everything that the providers remember between Pulumi's calls.

Pulumi starts one provider process for each run, and creates the providers there by unpickling them. They can take no
arguments, so they find the run in :data:`current`, which is the only variable of the package.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from proxmox_swarm.providers.workarounds.declared_now import Declarations
from proxmox_swarm.providers.workarounds.unknown_outputs import ChangingOutputs

if TYPE_CHECKING:
    from proxmox_swarm.common.errors import OperationError
    from proxmox_swarm.host.target import Target
    from proxmox_swarm.swarm.engine.managers import Swarm
    from proxmox_swarm.swarm.recovery import rebuild


@dataclass
class OnlyManager:
    """The only declared manager, and the copy of its Raft state that is stored in the Pulumi state.

    ``current`` is true if this run has saved the Raft state, will save it after the preview, or found none to save.
    Otherwise ``problem`` may contain the reason.
    """

    node: str
    address: str
    data_path: str
    copy: rebuild.Copy | None = None
    copy_id: str = ""
    current: bool = False
    problem: OperationError | None = None


@dataclass
class ProviderRun:
    """What earlier calls of one run have recorded. Threads share this object: copy a collection before iterating."""

    #: Whether a provider has set up the process.
    is_set_up: bool = False
    #: What the program declares, as far as Pulumi has checked it.
    declared: Declarations = field(default_factory=Declarations)
    #: The outputs that may get a new value.
    changing: ChangingOutputs = field(default_factory=ChangingOutputs)
    #: The only declared manager and its saved Raft state, or None if no ``SavedState`` was checked.
    only_manager: OnlyManager | None = None
    #: The updates whose diff found only a changed login; see ``logins.update_key``.
    login_updates: set[bytes] = field(default_factory=set)
    #: The ID of each network whose diff found no change. A preview hides the ID if the network records a changed login.
    kept_networks: dict[str, str] = field(default_factory=dict)
    #: The kind and name of each member, network, secret and config that had a diff, and is therefore in the state.
    compared: set[tuple[str, str]] = field(default_factory=set)
    #: The swarms that may have objects to take over, by ID, or None for a swarm that is new or does not respond. The key
    #: "" stands for the ID that the first preview does not know.
    swarms: dict[str, Swarm | None] = field(default_factory=dict)
    #: The swarms that a preview could not ask about an image. The preview does not wait for them again for each service.
    unreachable_swarms: set[str] = field(default_factory=set)
    #: The managers of the last resource that listed any. They locate a host for resources whose inputs list no managers.
    known_managers: list[Target] = field(default_factory=list)
    #: The host key of each node as the state has it, from the resources that were checked so far.
    recorded_keys: dict[str, str] = field(default_factory=dict)
    #: The managers that the last refresh found unreachable. Each is dropped at its member's diff. Used only for previews.
    offline_managers: set[str] = field(default_factory=set)
    #: The services that were checked, each with whether it has been compared since.
    checked_services: dict[str, bool] = field(default_factory=dict)
    #: The recipes, build secrets and registry logins of each Docker stack that builds an image.
    build_sources: dict[str, Any] = field(default_factory=dict, repr=False)
    #: The workers that went offline during this run. If one returns, it must not get a later step without the earlier steps.
    lost_workers: set[str] = field(default_factory=set)


current = ProviderRun()
