"""What Pulumi is run for: up, preview, refresh, destroy."""
