"""Error classes. Each message says what was tried, where, what came back and what to do now."""

from __future__ import annotations

from proxmox_swarm.common.redact import redact


class ReportedError(Exception):
    """Base class of errors that the command line prints as a message, without a traceback."""


class CommandError(ReportedError):
    """A command failed. The first line says what failed and what to do; ``detail`` is the output that came back."""

    def __init__(self, text: str, detail: str = "") -> None:
        self.detail = detail.strip()
        super().__init__(text + (f":\n{self.detail}" if self.detail else ""))


class OperationError(ReportedError):
    """An action that failed. The first line alone is enough to act on.

    ``action`` was tried on ``target`` (node and address); ``cause`` came back; ``hint`` is what to do now. Further lines of
    ``cause`` are kept below the first line. Secrets are removed here, whoever raises it.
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
    """Anything that failed on a host, or in reaching it."""


class Unreachable(HostError):
    """The host did not answer, or the connection broke. It may be off, booting, or cut off: never proof that it is gone."""


class AuthenticationFailed(HostError):
    """The host answered and refused our login, or we have no usable key."""


class HostKeyMismatch(HostError):
    """The host presented another key than the pinned one: another machine, or a rebuilt one."""


class CommandFailed(HostError):
    """A command ran and ended with a code other than 0."""


class CommandTimeout(HostError):
    """A command did not end in its time. It may still be running on the host."""


class DiskAbsent(HostError):
    """The machine does not show a disk that it should have, or not all of it."""


class EngineConfigRefused(HostError):
    """dockerd refused its new configuration, or did not come back with it. The old one is in place again."""
