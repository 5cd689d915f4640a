"""A resource that is created but unhealthy, to test how the failure is reported."""

from __future__ import annotations

from typing import Any

from pulumi.dynamic import CreateResult, ReadResult, UpdateResult

from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.workarounds import init_failed


class BrokenProvider(Provider):
    """Reports an initialization failure from create, read and update."""

    def on_create(self, props: dict[str, Any]) -> CreateResult:
        init_failed.report("web", {**props, "found": 1}, "service web: 0 of 1 running")
        raise AssertionError

    def on_read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        init_failed.report(id_, props, "service web: 0 of 1 running", inputs={"size": 2})
        raise AssertionError

    def on_update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        init_failed.report(_id, _news, "service web: 0 of 1 running")
        raise AssertionError

    def on_delete(self, _id: str, _props: dict[str, Any]) -> None:
        raise RuntimeError("web is in use") from OSError("a cause with a password")
