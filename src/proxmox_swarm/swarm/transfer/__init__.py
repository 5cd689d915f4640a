"""Transfer data: move it between nodes, back it up and restore it."""
