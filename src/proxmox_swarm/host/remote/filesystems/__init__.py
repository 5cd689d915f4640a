"""Programs for what a node mounts: its data disk, network file systems, GlusterFS."""
