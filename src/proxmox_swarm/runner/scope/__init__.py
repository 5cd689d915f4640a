"""What a run leaves alone: nodes and hosts that are away, and VMs that are protected."""
