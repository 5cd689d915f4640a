"""Pull requests: their comment, and the workflows that keep it."""
