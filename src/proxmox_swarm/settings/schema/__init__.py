"""The schema of the settings as the user writes them, with one model for each top-level key.

Each key is declared only here: its type, default and limits, and the texts for error messages and docs/settings.md.
The rest of the program reads these models; see :mod:`proxmox_swarm.settings.model`.
"""

from proxmox_swarm.settings.schema.access import Access
from proxmox_swarm.settings.schema.backup import Backup
from proxmox_swarm.settings.schema.existing_host import ExistingHost
from proxmox_swarm.settings.schema.firewall import Allow, Firewall
from proxmox_swarm.settings.schema.glusterfs import SharedVolume
from proxmox_swarm.settings.schema.hook import Hooks
from proxmox_swarm.settings.schema.label_rule import LabelRule
from proxmox_swarm.settings.schema.ldap import Ldap
from proxmox_swarm.settings.schema.machines import (
    Ha,
    Image,
    Network,
    Node,
    NumberedPool,
    Pool,
    Proxmox,
    ProxmoxHost,
)
from proxmox_swarm.settings.schema.mount import NetworkMount
from proxmox_swarm.settings.schema.policy import Exempt, Policy
from proxmox_swarm.settings.schema.swarm import (
    AptCache,
    Cluster,
    Deadlines,
    Dns,
    Docker,
    Guards,
    Os,
    Repository,
    Rolling,
    Rotate,
)
from proxmox_swarm.settings.schema.workloads import Generate, Overlay, ReadAs, Registry, Stack

__all__ = [
    "Access",
    "Allow",
    "AptCache",
    "Backup",
    "Cluster",
    "Deadlines",
    "Dns",
    "Docker",
    "Exempt",
    "ExistingHost",
    "Firewall",
    "Generate",
    "Guards",
    "Ha",
    "Hooks",
    "Image",
    "LabelRule",
    "Ldap",
    "Network",
    "NetworkMount",
    "Node",
    "NumberedPool",
    "Os",
    "Overlay",
    "Policy",
    "Pool",
    "Proxmox",
    "ProxmoxHost",
    "ReadAs",
    "Registry",
    "Repository",
    "Rolling",
    "Rotate",
    "SharedVolume",
    "Stack",
]
