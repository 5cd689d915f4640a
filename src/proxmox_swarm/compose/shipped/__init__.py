"""Validate the variables of the shipped Docker stacks, in whichever copy of them a project has."""
