"""The status of a swarm: collected from its nodes, judged, reported."""
