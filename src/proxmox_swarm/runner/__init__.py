"""Run the Pulumi CLI on a stack: locks, exclusions, progress, and cleanup after a killed run."""
