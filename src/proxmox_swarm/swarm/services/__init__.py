"""One service: its spec, its deployment, whether it has converged, and why not."""
