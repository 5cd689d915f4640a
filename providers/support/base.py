"""What all our dynamic providers share: plain numbers, diffs by declared inputs, unknowns, short errors."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, ClassVar

from pulumi import Input
from pulumi.dynamic import ConfigureRequest, DiffResult, ResourceProvider

from proxmox_swarm.host.target import Target
from proxmox_swarm.providers import state_paths
from proxmox_swarm.providers.workarounds import slow_exit, thread_limit
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain, same_as_far_as_known

Props = Mapping[str, Any]
#: How a node is reached, as resources are given it: ``node``, ``address``, ``user``, ``host_key``.
Address = Mapping[str, Input[str]]
#: The same of several. Another project knows it as an output of the whole.
Addresses = Input[Sequence[Address]]


class Provider(ResourceProvider):
    """Base of every dynamic provider here.

    Instances carry no state: they are pickled by reference, so that state holds the class's dotted path and nothing else,
    and one instance serves many threads at once.
    """

    serialize_as_secret_always = False

    #: Inputs whose change is a change of the resource. Others may change without any effect on it.
    watched: ClassVar[tuple[str, ...]] = ()
    #: Of these, the ones that call for a replacement.
    replacing: ClassVar[tuple[str, ...]] = ()
    #: Names and addresses are fixed: the new one can only come where the old one was.
    delete_before_replace: ClassVar[bool] = True

    def __init_subclass__(cls) -> None:
        cls.__module__ = state_paths.in_state(cls.__module__)

    def configure(self, req: ConfigureRequest) -> None:
        """One readable line an error (with PROXMOX_SWARM_DEBUG a traceback), threads for those that wait, a quick end."""
        thread_limit.widen()
        slow_exit.hasten()
        if not os.environ.get("PROXMOX_SWARM_DEBUG"):
            sys.tracebacklimit = 0

    def diff(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> DiffResult:
        """Compare the watched inputs with what was last recorded.

        What is unknown in an input counts as unchanged: it comes from a resource that is about to change in place, and
        would otherwise preview as a change of everything behind it. A replacing input that is unknown is the opposite: it
        is unknown exactly when what it stands for is being replaced.
        """
        changed = [key for key in self.watching(_olds, _news) if self._differs(key, _olds, _news)]
        replaces = [key for key in changed if key in self.replacing]
        return DiffResult(changes=bool(changed), replaces=replaces, delete_before_replace=self.delete_before_replace)

    def watching(self, _olds: Props, _news: Props) -> Iterable[str]:
        """The inputs that are watched, for a provider that knows them by looking only."""
        return self.watched

    def _differs(self, key: str, olds: Props, news: Props) -> bool:
        new = news.get(key)
        if is_unknown(new) and key in self.replacing:
            return True
        return not same_as_far_as_known(plain(olds.get(key)), plain(new))


def target(props: Props) -> Target:
    """A node's SSH address out of resource properties."""
    return Target(node=props["node"], address=props["address"], user=props["user"], host_key=props["host_key"])


def targets(entries: Iterable[Props]) -> list[Target]:
    """The managers' SSH addresses out of resource properties."""
    return [target(entry) for entry in entries]


def say(node: str, text: str) -> None:
    """One line of progress, under the node's name: providers' output carries no resource name of its own."""
    print(f"{node}: {text}", file=sys.stderr, flush=True)
