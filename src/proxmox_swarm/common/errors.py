"""Error classes. Each message states what was tried, on which node, what came back and what to do now."""

from __future__ import annotations

from proxmox_swarm.common import hints
from proxmox_swarm.common.redact import redact


class ReportedError(Exception):
    """Base class of errors that the command line prints as a message, without a traceback."""

    def __str__(self) -> str:
        """Return the message, with its commands in the form that the user typed."""
        return hints.as_typed(super().__str__())


class CommandError(ReportedError):
    """A command failed. The first line states the failure and the fix; ``detail`` is the output to print below it."""

    def __init__(self, text: str, detail: str = "") -> None:
        self.detail = detail.strip()
        super().__init__(text + (f":\n{self.detail}" if self.detail else ""))


class OperationError(ReportedError):
    """A failed action, formatted as ``ACTION on TARGET: CAUSE. HINT``.

    ``target`` is the node and its address, ``cause`` is the error that came back, and ``hint`` is what to do now. Further
    lines of ``cause`` follow the first line. The constructor redacts secrets, so callers do not have to.
    """

    def __init__(self, action: str, *, target: str = "", cause: str = "", hint: str = "") -> None:
        self.action = redact(action)
        self.target = target
        self.cause = redact(cause.strip())
        self.hint = redact(hint)
        super().__init__(self._text())

    def _text(self) -> str:
        first, _, rest = self.cause.partition("\n")
        line = self.action + (f" on {self.target}" if self.target else "")
        if first:
            line += f": {first.rstrip('.')}"
        line += f". {self.hint}" if self.hint else ""
        return line + (f"\n{rest}" if rest else "")


class HostError(OperationError):
    """An action on a machine failed, or the connection to the machine did."""


class Unreachable(HostError):
    """The machine did not respond, or the connection broke. This never proves that the machine was deleted."""


class ConnectionBroke(Unreachable):
    """The connection broke after a command had started. The command may have run, or may still be running."""


class AuthenticationFailed(HostError):
    """The machine rejected the SSH login, or no usable private key was found."""


class HostKeyMismatch(HostError):
    """The machine's SSH host key differs from the pinned key: it is another machine, or it was rebuilt."""


class CommandFailed(HostError):
    """A command exited with a status other than 0."""


class CommandTimeout(HostError):
    """A command timed out. It may still be running on the machine."""


class DiskAbsent(HostError):
    """An expected disk is missing from the machine, or is only partly visible."""


class EngineConfigRefused(HostError):
    """dockerd rejected a new configuration or failed to start with it. The previous configuration was restored."""
