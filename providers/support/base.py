"""The base class of the dynamic providers: typed properties, a diff of the watched inputs, and one-line errors.

A resource declares its inputs once, as a ``TypedDict`` that is generic in ``S``. The resource's constructor takes it with
``S = Input[str]``. The provider gets it with ``S = str``, extended by the outputs. See docs/contributing.md.
"""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Generic, NotRequired, TypedDict, TypeVar, cast

from pulumi import Input
from pulumi.dynamic import (
    CheckResult,
    ConfigureRequest,
    CreateResult,
    DiffResult,
    ReadResult,
    ResourceProvider,
    UpdateResult,
)

from proxmox_swarm.common.effects import Effect, Impact, record
from proxmox_swarm.host.locate import Leads, locate, locate_all
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers import state_paths
from proxmox_swarm.providers.support import logins
from proxmox_swarm.providers.workarounds import changed_keys, slow_exit, thread_limit, unknown_outputs
from proxmox_swarm.providers.workarounds.wire_values import Properties, is_unknown, plain

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection
    from proxmox_swarm.swarm.engine.managers import Swarm

CONNECT_TIMEOUT = 15.0
Props = Mapping[str, Any]
#: The SSH login of a node, as a resource input: ``node``, ``address``, ``user`` and ``host_key``.
Address = Mapping[str, Input[str]]
#: The SSH logins of several nodes. Another project gets the whole list as one output.
Addresses = Input[Sequence[Address]]
#: A string that may be another resource's output. In ``check`` and ``diff`` it may be unknown: test with ``is_unknown``.
S = TypeVar("S")
if TYPE_CHECKING:
    import typing_extensions

    P = typing_extensions.TypeVar("P", bound=Props, default=Any)
    # Pulumi annotates all properties as dict[str, Any], which no TypedDict may override.
    _Base = Any
else:
    P = TypeVar("P")
    _Base = ResourceProvider


class OnNode(TypedDict, Generic[S]):
    """The inputs that locate a node."""

    node: S
    address: S
    user: S
    host_key: S
    may_be_offline: NotRequired[S | None]
    ssh_port: NotRequired[S | None]


class InSwarm(TypedDict, Generic[S]):
    """The inputs that locate a swarm."""

    managers: Sequence[Mapping[str, S]]
    cluster_id: S


class Workload(TypedDict, Generic[S]):
    """The inputs that locate a workload's swarm. Another project gets the whole list of managers as one output."""

    managers: Addresses
    cluster_id: S


class Provider(_Base, Generic[P]):  # type: ignore[misc]
    """The base class of every dynamic provider. ``P`` is the ``TypedDict`` of the resource's inputs and outputs.

    Instances must have no attributes of their own. They are pickled by reference, so that the Pulumi state contains only
    the class's dotted path, and one instance serves many threads at once.
    """

    serialize_as_secret_always = False

    #: The inputs whose change updates the resource. A change of any other input has no effect.
    watched: ClassVar[tuple[str, ...]] = ()
    #: The watched inputs whose change replaces the resource.
    replacing: ClassVar[tuple[str, ...]] = ()
    #: Names and addresses are fixed, so the old resource must be deleted before its replacement is created.
    delete_before_replace: ClassVar[bool] = True
    #: The value of each missing property: an optional input, or a property that an earlier release did not record.
    defaults: ClassVar[Props] = {}
    #: Inputs that are recorded even while the resource's worker is offline. See ``offline.py``.
    recorded_offline: ClassVar[tuple[str, ...]] = ()

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls.__module__ = state_paths.state_name(cls.__module__)
        cls.diff = logins.wrap_diff(cls, cls.diff)  # type: ignore[method-assign]
        if "update" in vars(cls):
            cls.update = logins.wrap_update(cls.update)  # type: ignore[method-assign]
        if "delete" in vars(cls):
            cls.delete = logins.wrap_delete(cls.delete)  # type: ignore[method-assign]
        for name in ("check", "diff", "create", "read", "update", "delete"):
            if name in vars(cls):
                setattr(cls, name, _loading(vars(cls)[name]))

    @classmethod
    def load(cls, values: Props) -> P:
        """Return raw properties as ``P``. The arguments of Pulumi's six provider calls are already converted."""
        return cast(P, Properties(values, cls.defaults))

    if TYPE_CHECKING:  # Pulumi's methods, with P for dict[str, Any]

        def check(self, olds: P, news: P, /) -> CheckResult: ...  # noqa: D102
        def create(self, props: P, /) -> CreateResult: ...  # noqa: D102
        def read(self, id_: str, props: P, /) -> ReadResult: ...  # noqa: D102
        def update(self, id_: str, olds: P, news: P, /) -> UpdateResult: ...  # noqa: D102
        def delete(self, id_: str, props: P, /) -> None: ...  # noqa: D102

    def configure(self, req: ConfigureRequest) -> None:
        """Set up the provider process: offline workers, more threads, a fast exit, changed keys and one-line errors.

        With PROXMOX_SWARM_DEBUG, errors keep their traceback.
        """
        from proxmox_swarm.providers.support import offline  # That module imports this one.

        offline.wrap_provider(self)
        thread_limit.raise_limit()
        slow_exit.skip_final_gc()
        changed_keys.report()
        if not os.environ.get("PROXMOX_SWARM_DEBUG"):
            sys.tracebacklimit = 0

    def diff(self, _id: str, olds: P, news: P, /) -> DiffResult:
        """Compare the watched inputs with the recorded outputs.

        An input that is unknown in a preview counts as changed, so that the preview lists all that ``up`` may change. For
        the exceptions see :mod:`proxmox_swarm.providers.workarounds.unknown_outputs`.
        """
        olds, news = self.load(olds), self.load(news)
        changed = [key for key in self.watching(olds, news) if self._differs(key, olds, news)]
        replaces = changed_keys.Replaces((key for key in changed if key in self.replacing), changed=changed)
        return DiffResult(changes=bool(changed), replaces=replaces, delete_before_replace=self.delete_before_replace)

    def record_offline(self, outputs: Props, changes: Props, /) -> dict[str, Any]:
        """Return the outputs to record while the resource's worker is offline, with the ``changes`` that need no worker."""
        return {**outputs, **changes}

    def watching(self, olds: P, news: P, /) -> Iterable[str]:
        """Return the watched inputs. Override this method if they depend on the properties."""
        return self.watched

    def _differs(self, key: str, olds: P, news: P) -> bool:
        old, new = plain(olds.get(key)), plain(news.get(key))
        if key == "recreated" and is_unknown(new):
            return news["node"] in unknown_outputs.changing("recreated")
        if key == "managers" and isinstance(old, list) and isinstance(new, list):
            new = _with_kept_host_keys(old, new)
        return bool(old != new)


def _loading(method: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap one of Pulumi's calls, so that it gets its properties from :meth:`Provider.load`."""

    @functools.wraps(method)
    def call(self: Provider, *args: Any) -> Any:
        return method(self, *(self.load(arg) if isinstance(arg, Mapping) else arg for arg in args))

    return call


def _with_kept_host_keys(old: Sequence[Props], new: Sequence[Props]) -> list[Props]:
    """Return the new logins, with the recorded host key in place of each unknown key that will not change."""
    renewed = unknown_outputs.changing("host_key")
    kept = {entry["node"]: entry.get("host_key") for entry in old if entry["node"] not in renewed}
    return [
        {**entry, "host_key": kept[entry["node"]]}
        if isinstance(entry, Mapping) and is_unknown(entry.get("host_key")) and entry["node"] in kept
        else entry
        for entry in new
    ]


def target(props: Props) -> Target:
    """Return a node's SSH target from resource properties. Unlike ``Target.of``, this also resolves a DNS name."""
    declared = Target.of(props)
    return locate(declared, _leads(props)) if declared.by_name else declared


def targets(entries: Iterable[Props]) -> list[Target]:
    """Return the SSH targets of several nodes from resource properties, and resolve their DNS names."""
    declared = [Target.of(entry) for entry in entries]
    return locate_all(declared, _leads({})) if any(entry.by_name for entry in declared) else declared


#: The managers of the last resource that listed any. Host features use them, because their inputs list no managers.
_managers: list[Target] = []


def _leads(props: Props) -> Leads | None:
    from proxmox_swarm.swarm.engine.leads import leads_from

    if (managers := props.get("managers")) and not is_unknown(managers):
        _managers[:] = map(Target.of, managers)
    return leads_from(_managers.copy()) if _managers else None


def log_in(props: Props) -> Connection:
    """Log in to the node that a resource is on. Raises HostError."""
    from proxmox_swarm.host.ssh import connection

    return connection.connect(target(props), CONNECT_TIMEOUT)


def swarm_of(props: Props) -> Swarm:
    """Return the swarm that a resource's ``managers`` and ``cluster_id`` identify."""
    from proxmox_swarm.swarm.engine.managers import Swarm

    return Swarm(targets(props["managers"]), props["cluster_id"])


def inputs_of(outputs: Props, declaration: type, *more: str) -> dict[str, Any]:
    """Return the inputs for the result of a refresh: the outputs that ``declaration`` or ``more`` lists as inputs."""
    return {key: outputs[key] for key in (*declaration.__annotations__, *more) if key in outputs}


def say(node: str, text: str) -> None:
    """Print one progress line with the node's name as prefix, because Pulumi adds no resource name to provider output."""
    print(f"{node}: {text}", file=sys.stderr, flush=True)


def announce(effect: Effect) -> None:
    """Record an effect for the plan, and print it. A preview calls ``check``, and ``diff`` unless the resource is new."""
    record(effect)
    sys.stderr.write(f"{'warning: ' if effect.impact is Impact.DATA else ''}{effect}\n")
    sys.stderr.flush()
