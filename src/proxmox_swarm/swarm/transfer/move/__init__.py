"""Move node-local data to another node, together with the services that use it."""
