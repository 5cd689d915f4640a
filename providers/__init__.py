"""Dynamic providers, one resource a file. Each passes its typed properties to ``swarm``, ``host`` or ``proxmox``.

The names of files and provider classes are part of Pulumi's state: see ``state_paths``.

Import those three packages inside the function that calls them. The program and the provider process both import every
provider, and an unchanged preview calls almost nothing of them.
"""

import sys

from proxmox_swarm.providers import state_paths

sys.meta_path.append(state_paths.Finder())
