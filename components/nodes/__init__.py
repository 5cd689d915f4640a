"""The nodes of a swarm: the resources of each node, and the order in which nodes are created and changed."""
