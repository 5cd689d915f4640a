"""Single values, each checked by itself."""
