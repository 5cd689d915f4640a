"""The Pulumi program: creates the cluster and the Docker stacks that Pulumi.<stack>.yaml declares."""

import pulumi

from proxmox_swarm.components.program import main, stop_on_interrupt

stop_on_interrupt()  # Without this line, Ctrl-C can make Pulumi delete the resources that are not declared yet.
pulumi.run(main)
