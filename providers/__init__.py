"""Dynamic providers, one resource a file: props to a dataclass, a call to the domain, outputs back.

No rules of swarm here. The names of files and provider classes are part of Pulumi's state: see ``state_paths``.
"""

import sys

from proxmox_swarm.providers import state_paths

sys.meta_path.append(state_paths.Finder())
