"""A host's place in the network: who reaches it, and the address that moves between managers."""
