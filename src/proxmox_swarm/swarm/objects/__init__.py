"""What services use: overlay networks, secrets, configs, volumes."""
