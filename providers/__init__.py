"""The dynamic providers, one resource per file. Each passes its typed properties to ``swarm``, ``host`` or ``proxmox``.

The names of the files and provider classes are stored in the Pulumi state: see ``state_paths``.

Import those three packages inside the function that calls them. The program and the provider process both import every
provider, and a preview without changes needs almost nothing from those packages.
"""

from proxmox_swarm.common import module_alias
from proxmox_swarm.providers import state_paths

module_alias.install(state_paths.real_module)
