"""Dynamic providers, one resource a file: props to a dataclass, a call to the domain, outputs back."""

import sys

from proxmox_swarm.providers import state_paths

sys.meta_path.append(state_paths.Finder())
