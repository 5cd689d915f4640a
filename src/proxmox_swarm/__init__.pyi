"""The names that ``__init__.py`` imports on first use, for type checkers and editors."""

from proxmox_swarm import testing as testing
from proxmox_swarm.components.cluster_args import *  # noqa: F403
from proxmox_swarm.components.login import Login as Login
from proxmox_swarm.components.manager_quorum import ManagerQuorum as ManagerQuorum
from proxmox_swarm.components.node_command import NodeCommand as NodeCommand
from proxmox_swarm.components.node_command import NodeCommandArgs as NodeCommandArgs
from proxmox_swarm.components.node_ref import NodeRef as NodeRef
from proxmox_swarm.components.service import Bind as Bind
from proxmox_swarm.components.service import File as File
from proxmox_swarm.components.service import Healthcheck as Healthcheck
from proxmox_swarm.components.service import Port as Port
from proxmox_swarm.components.service import Resources as Resources
from proxmox_swarm.components.service import RestartPolicy as RestartPolicy
from proxmox_swarm.components.service import Service as Service
from proxmox_swarm.components.service import Tmpfs as Tmpfs
from proxmox_swarm.components.service import UpdateConfig as UpdateConfig
from proxmox_swarm.components.service import Volume as Volume
from proxmox_swarm.components.stack import Stack as Stack
from proxmox_swarm.components.stack import StackArgs as StackArgs
from proxmox_swarm.components.stack_config import read_settings as read_settings
from proxmox_swarm.components.swarm_cluster import SwarmCluster as SwarmCluster
from proxmox_swarm.components.swarm_ref import SwarmRef as SwarmRef
from proxmox_swarm.components.virtual_machine import VirtualMachine as VirtualMachine
from proxmox_swarm.components.worker_pool import WorkerPool as WorkerPool

__version__: str
