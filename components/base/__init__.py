"""Helpers that all components share: the recorded state, SSH logins, findings and effects."""
