"""A provider whose create waits: importable by the provider process, so pickled by reference as ours are."""

from __future__ import annotations

import threading
from typing import Any

from pulumi.dynamic import CreateResult

from proxmox_swarm.providers.support.provider import Provider

CALLS = 16
_all_started = threading.Barrier(CALLS, timeout=30)


class WaitingProvider(Provider):
    def on_create(self, props: dict[str, Any]) -> CreateResult:
        _all_started.wait()
        return CreateResult("waited", {})
