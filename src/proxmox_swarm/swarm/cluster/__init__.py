"""The swarm as a whole: found or initialised, its settings, join tokens, root CA, autolock."""
