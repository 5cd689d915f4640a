"""The scope of a run: excluded nodes, protected VMs, renames and rebuilds."""
