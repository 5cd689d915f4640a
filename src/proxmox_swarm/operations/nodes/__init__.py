"""Connect to, start, drain and update nodes."""
