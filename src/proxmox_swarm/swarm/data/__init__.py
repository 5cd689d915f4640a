"""Where the services' data is stored: mounts, volumes and homes, and what a task or a node would lose."""
