"""Errors, deadlines and other small helpers that every layer uses."""
