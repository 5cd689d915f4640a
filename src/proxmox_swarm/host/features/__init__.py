"""Host features: optional software and configuration on a node."""
