"""The error of the lab as a whole."""

from proxmox_swarm.common.errors import ReportedError


class LabError(ReportedError, RuntimeError):
    """The lab does not start, does not end, or is not running."""
