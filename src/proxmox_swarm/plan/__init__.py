"""Turn Pulumi's preview into a short plan for reviewers, with the most disruptive changes first."""
