"""The catalog of shipped Docker stacks, and the changes that adding a stack makes to a project."""
