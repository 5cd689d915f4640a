"""What a run reads, checks and decides before it declares a resource, and the outputs that it leaves for the next run."""
