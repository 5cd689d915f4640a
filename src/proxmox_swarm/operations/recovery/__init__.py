"""Commands for what went wrong: a copy of raft's state, and the ways back from a loss."""
