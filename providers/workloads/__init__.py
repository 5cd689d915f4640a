"""What runs in the swarm, and what that uses."""
