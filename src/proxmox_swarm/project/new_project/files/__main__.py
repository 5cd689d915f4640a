"""The Pulumi program: the cluster and the stacks that Pulumi.<stack>.yaml declares."""

import atexit
import gc
import os
import signal

import pulumi

from proxmox_swarm.components.program import main

atexit.register(gc.freeze)  # on its way out Python would search all objects for garbage, for a tenth of a second
# At Ctrl-C, Pulumi interrupts the program. Status 32 means "failed, nothing to report"; with 0 it would delete the rest.
signal.signal(signal.SIGINT, lambda *_: os._exit(32))
pulumi.run(main)
