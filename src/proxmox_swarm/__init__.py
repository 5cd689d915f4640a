"""Docker Swarm on Proxmox VE, from the virtual machine to the running stack, in one Pulumi graph.

The sub-packages live in folders at the top of the repository and are linked here, so that every one of them has one
import name that cannot clash with another project's: ``proxmox_swarm.<folder>``.
"""

import gc

# Command, program and provider spend their first second on imports, which leave no garbage; by default Python looks for
# some after every 700 objects. This is the one module that all three load first.
gc.set_threshold(500_000)
