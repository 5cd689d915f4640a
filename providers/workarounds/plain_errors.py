"""Newer versions of Pulumi's SDK report a provider's error as a traceback. :func:`report` restores the plain message.

Pulumi's display keeps only the first line of an error, and the traceback starts with the error's causes, which may quote
secrets (``_abort_with_traceback`` in pulumi/dynamic/__main__.py, 3.272).
"""

from __future__ import annotations

import os
import sys
import traceback
from types import SimpleNamespace

from proxmox_swarm.providers.workarounds import private_names


def report() -> None:
    """Make the provider process report only the message of an error, unless PROXMOX_SWARM_DEBUG is set."""
    is_provider_process = private_names.find("__main__:DynamicResourceProviderServicer") is not None
    sends_tracebacks = is_provider_process and private_names.find("__main__:traceback") is traceback
    if sends_tracebacks and not os.environ.get("PROXMOX_SWARM_DEBUG"):
        substitute = SimpleNamespace(**{**vars(traceback), "format_exc": lambda *_, **__: str(sys.exception())})
        vars(sys.modules["__main__"])["traceback"] = substitute
