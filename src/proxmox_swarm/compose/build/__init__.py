"""The ``build`` key of a service: its recipe, and the files of its context."""
