"""Numbers that stand for one rotation each: a higher one rotates once, a lower one is refused in preview."""

from __future__ import annotations

from typing import ClassVar, TypedDict, TypeVar

from pulumi.dynamic import CheckFailure, CheckResult, DiffResult

from proxmox_swarm.providers.support.base import Provider, say
from proxmox_swarm.providers.workarounds.wire_values import is_unknown


class Numbered(TypedDict):
    """``generation`` is the number of the last rotation."""

    generation: int


N = TypeVar("N", bound=Numbered)


class Rotating(Provider[N]):
    """Base of the providers that have a ``generation``. A preview describes what a change of it does."""

    watched: ClassVar[tuple[str, ...]] = ("generation", "cluster_id")

    def setting(self, news: N) -> str:
        """The key in settings that the number comes from."""
        raise NotImplementedError

    def words(self, olds: N, news: N) -> str:
        """What a change means, for a person who reads a preview."""
        raise NotImplementedError

    def check(self, olds: N, news: N) -> CheckResult:
        """Refuse a number that goes down: what was rotated cannot be turned back."""
        new = news["generation"]
        if "generation" not in olds or is_unknown(new) or new >= (old := olds["generation"]):
            return CheckResult({**news}, [])
        reason = (
            f"{self.setting(news)} is {old} and cannot become {new}: each number stands for one rotation, and a rotation "
            f"cannot be undone. Set {old} to rotate nothing, or {old + 1} to rotate once more."
        )
        return CheckResult({**news}, [CheckFailure("generation", reason)])

    def diff(self, _id: str, olds: N, news: N) -> DiffResult:
        """Compare, and describe the change."""
        found = super().diff(_id, olds, news)
        if found.changes and (words := self.words(olds, news)):
            say("swarm", words)
        return found


def rises(olds: Numbered, news: Numbered) -> bool:
    """Whether a rotation is asked for."""
    new = news["generation"]
    return isinstance(new, int | float) and new > olds["generation"]
