"""A node's membership: join, labels, availability, drain, maintenance, removal."""
