"""Commands that begin a project or a stack: from nothing, or from a swarm that is there."""
