"""SSH to hosts: connections that stay open, pinned host keys, how this operator logs in."""
