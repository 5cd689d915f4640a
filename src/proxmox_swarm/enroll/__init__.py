"""Enrollment: hosts that join a swarm by themselves, from a USB stick or over HTTPS."""
