"""Turn the typed arguments of components into settings and plain values."""
