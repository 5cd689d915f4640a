"""Rotation numbers: a higher number causes one rotation, and a lower number is refused in the preview."""

from __future__ import annotations

from typing import ClassVar, TypedDict, TypeVar

from pulumi.dynamic import CheckFailure, CheckResult, DiffResult

from proxmox_swarm.providers.base.inputs import say
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.workarounds.wire_values import is_unknown


class Numbered(TypedDict):
    """The properties of a rotating resource. ``generation`` is the number of the last rotation."""

    generation: int


N = TypeVar("N", bound=Numbered)


class Rotating(Provider[N]):
    """The base class of the providers that have a ``generation``. A preview describes the effect of a change."""

    watched: ClassVar[tuple[str, ...]] = ("generation", "cluster_id")

    def setting(self, news: N) -> str:
        """Return the settings key of the rotation number."""
        raise NotImplementedError

    def describe_change(self, olds: N, news: N) -> str:
        """Return the effect of a change for the preview, or "" if there is nothing to report."""
        raise NotImplementedError

    def on_check(self, olds: N, news: N) -> CheckResult:
        """Refuse a lower number, because a rotation cannot be undone."""
        new = news["generation"]
        if "generation" not in olds or is_unknown(new) or new >= (old := olds["generation"]):
            return CheckResult({**news}, [])
        reason = (
            f"{self.setting(news)} is {old} and cannot become {new}: each number stands for one rotation, and a rotation "
            f"cannot be undone. Set {old} to rotate nothing, or {old + 1} to rotate once more."
        )
        return CheckResult({**news}, [CheckFailure("generation", reason)])

    def on_diff(self, _id: str, olds: N, news: N) -> DiffResult:
        """Compare, and describe the change."""
        found = super().on_diff(_id, olds, news)
        if found.changes and (description := self.describe_change(olds, news)):
            say("swarm", description)
        return found


def has_increased(olds: Numbered, news: Numbered) -> bool:
    """Return whether the rotation number has increased, which requests a rotation."""
    new = news["generation"]
    return isinstance(new, int | float) and new > olds["generation"]
