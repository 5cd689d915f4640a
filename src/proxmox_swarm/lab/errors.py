"""The error of the lab as a whole."""


class LabError(RuntimeError):
    """The lab does not start, does not end, or is not running."""
