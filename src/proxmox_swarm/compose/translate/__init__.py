"""Translate a resolved Compose file into the keys that a swarm supports."""
