"""Compose files: read by the Docker CLI, and checked against the declared nodes."""
