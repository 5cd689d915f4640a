"""The swarm objects that services use, and what services say about themselves: networks, secrets, labels, placement."""
