"""``selftest``: a throw-away cluster on the hosts of a stack, and a report that can be shared."""
