"""The swarm and its members."""
