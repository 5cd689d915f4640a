"""A provider whose create waits. The provider process can import it, so it is pickled by reference like the real ones."""

from __future__ import annotations

import threading
from typing import Any

from pulumi.dynamic import CreateResult

from proxmox_swarm.providers.base.provider import Provider

CALLS = 16
_all_started = threading.Barrier(CALLS, timeout=30)


class WaitingProvider(Provider):
    def on_create(self, props: dict[str, Any]) -> CreateResult:
        _all_started.wait()
        return CreateResult("waited", {})
