"""Docker Swarm on Proxmox VE, from the virtual machine to the running stack, in one Pulumi graph.

``components`` and ``providers`` are folders at the top of the repository, and setup.py installs them as subpackages.
The two links in this folder are for mypy, import-linter and editors. Nothing needs them at run time.
"""

import sys

__version__ = "0.4.0"

# Here, because the modules that are imported next fail on other systems with a traceback.
if sys.platform not in ("linux", "darwin"):
    sys.exit(
        f"error: proxmox-swarm runs on Linux and macOS, not on {sys.platform}. "
        "On Windows, use WSL 2; elsewhere, a Linux VM or container"
    )
