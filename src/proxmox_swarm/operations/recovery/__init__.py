"""Back up the Raft state, and recover from lost managers, hosts and runs."""
