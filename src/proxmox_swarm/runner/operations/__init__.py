"""The Pulumi operations: up, preview, refresh and destroy."""
