"""Resolve variables, env files, ``include``, ``extends`` and override files into one Compose file."""
