"""The part of each host feature that runs on the node."""
