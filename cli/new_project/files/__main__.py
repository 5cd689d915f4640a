"""The Pulumi program: the cluster and the stacks that Pulumi.<stack>.yaml declares."""

import atexit
import gc

import pulumi

from proxmox_swarm.components.program import main

atexit.register(gc.freeze)  # on its way out Python would search all objects for garbage, for a tenth of a second
pulumi.run(main)
