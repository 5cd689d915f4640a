"""The base class of the dynamic providers, which dispatches Pulumi's six calls to their ``on_*`` methods.

Each call converts its properties, then handles an offline worker (``offline.py``) and a changed login (``logins.py``).
A workload's lists of logins are taken out of what Pulumi stores (``shared_logins.py``).
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypeVar, cast, final

from pulumi.dynamic import (
    CheckResult,
    ConfigureRequest,
    CreateResult,
    DiffResult,
    ReadResult,
    ResourceProvider,
    UpdateResult,
)

from proxmox_swarm.common.gc_tuning import tune_gc
from proxmox_swarm.providers.base import logins, offline, provider_run, shared_logins
from proxmox_swarm.providers.base.inputs import Props
from proxmox_swarm.providers.base.offline import DEFERRED, MAY_BE_OFFLINE, OFFLINE
from proxmox_swarm.providers.workarounds import changed_keys, plain_errors, thread_limit
from proxmox_swarm.providers.workarounds.wire_values import Properties, is_unknown, plain
from proxmox_swarm.state.version import require_supported

if TYPE_CHECKING:
    import typing_extensions

    P = typing_extensions.TypeVar("P", bound=Props, default=Any)
else:
    P = TypeVar("P")


class Provider(ResourceProvider, Generic[P]):
    """The base class of every dynamic provider. ``P`` is the ``TypedDict`` of the resource's inputs and outputs.

    Instances must have no attributes of their own. They are pickled by reference, so that the Pulumi state contains only
    the class's dotted path, and one instance serves many threads at once. A provider fixes that path with
    ``__module__ = state_name(__name__)``.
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
    #: For a workload, the lists of logins that its refresh and deletion need. See ``shared_logins.py``.
    kept_logins: ClassVar[tuple[str, ...]] = ()

    def configure(self, req: ConfigureRequest) -> None:
        """Set up the provider process. Errors are one line long, unless PROXMOX_SWARM_DEBUG is set."""
        if not provider_run.current.is_set_up:
            provider_run.current.is_set_up = True
            tune_gc()
            thread_limit.raise_limit()
            changed_keys.report()
            plain_errors.report()
        if not os.environ.get("PROXMOX_SWARM_DEBUG"):
            sys.tracebacklimit = 0

    @final
    def check(self, olds: Props, news: Props) -> CheckResult:
        """Dispatch a check."""
        logins.declare_managers(news)
        if not self.kept_logins:
            shared_logins.remember_keys(olds)
            return self.on_check(self.load(olds), self.load(news))
        shared_logins.remember(olds, news)
        result = self.on_check(self.load(olds), self.load(news))
        return CheckResult(shared_logins.shortened(result.inputs), result.failures)

    @final
    def diff(self, id_: str, olds: Props, news: Props) -> DiffResult:
        """Dispatch a diff. A deferred creation and a changed login are changes too."""
        old, new = self.load(olds), self._load_checked(news, olds)
        if new.get(OFFLINE):
            return _in_place([key for key in (MAY_BE_OFFLINE, *self.recorded_offline) if self._differs(key, old, new)])
        if old.get(DEFERRED):
            return _in_place([DEFERRED])
        found = self.on_diff(id_, old, new)
        if found.changes or not (keys := logins.changed(old, new)):
            return found
        provider_run.current.login_updates.add(logins.update_key(self, id_, new))
        return _in_place(keys)

    @final
    def create(self, props: Props) -> CreateResult:
        """Dispatch a creation, or defer it if the worker goes offline."""
        deferred = CreateResult(props.get("node", ""), {**props, DEFERRED: True})
        result = offline.unless_lost(props, lambda: self.on_create(self._load_checked(props, {})), deferred)
        return CreateResult(result.id, self.to_record(result.outs or {}))

    @final
    def read(self, id_: str, props: Props) -> ReadResult:
        """Dispatch a refresh, or keep the outputs if the worker is offline."""
        if props.get(DEFERRED) or offline.is_offline(props):
            return ReadResult(id_, self.record_offline(props, {}))
        result = self.on_read(id_, self.load(props))
        if not self.kept_logins:
            return result
        inputs = None if result.inputs is None else shared_logins.shortened(result.inputs)
        return ReadResult(result.id, self.to_record(result.outs or {}), inputs=inputs)

    @final
    def update(self, id_: str, olds: Props, news: Props) -> UpdateResult:
        """Dispatch an update or a deferred creation. The change stays pending if the worker is offline."""
        if news.get(OFFLINE):
            changes = {key: news[key] for key in (MAY_BE_OFFLINE, *self.recorded_offline)}
            return UpdateResult(self.record_offline(olds, changes))
        old, new, pending = self.load(olds), self._load_checked(news, olds), UpdateResult({**olds})
        if old.get(DEFERRED):
            return offline.unless_lost(news, lambda: UpdateResult(self.on_create(new).outs), pending)
        if old.get("role") == "manager":  # A former manager must leave the quorum, even if it is offline.
            return self._update_or_record_login(id_, old, new)
        result = offline.unless_lost(news, lambda: self._update_or_record_login(id_, old, new), pending)
        return UpdateResult(self.to_record(result.outs or {}))

    def _update_or_record_login(self, id_: str, olds: P, news: P) -> UpdateResult:
        keys = logins.changed(olds, news)
        # Pulumi also updates a service with recorded trouble, whatever its diff says. That update must run.
        if (
            keys
            and logins.update_key(self, id_, news) in provider_run.current.login_updates
            and not olds.get("trouble")
        ):
            return UpdateResult({**olds, **{key: news.get(key) for key in keys}})
        return self.on_update(id_, olds, news)

    @final
    def delete(self, id_: str, props: Props) -> None:
        """Dispatch a deletion with the declared logins, unless the resource was never created."""
        if not props.get(DEFERRED):
            self.on_delete(id_, self.load(logins.as_declared(props)))

    def on_check(self, _olds: P, news: P, /) -> CheckResult:
        """Validate the inputs. By default, all inputs are valid."""
        return CheckResult({**news}, [])

    def on_diff(self, _id: str, olds: P, news: P, /) -> DiffResult:
        """Compare the watched inputs with the recorded outputs.

        An input that is unknown in a preview counts as changed, so that the preview lists all that ``up`` may change. For
        the exceptions see :mod:`proxmox_swarm.providers.workarounds.unknown_outputs`.
        """
        changed = [key for key in self.watching(olds, news) if self._differs(key, olds, news)]
        replaces = changed_keys.Replaces((key for key in changed if key in self.replacing), changed=changed)
        return DiffResult(changes=bool(changed), replaces=replaces, delete_before_replace=self.delete_before_replace)

    def on_create(self, props: P, /) -> CreateResult:
        """Create the resource, and return its ID and outputs."""
        raise NotImplementedError

    def on_read(self, id_: str, props: P, /) -> ReadResult:
        """Return the actual outputs. By default, a refresh keeps the recorded outputs."""
        return ReadResult(id_, {**props})

    def on_update(self, id_: str, olds: P, news: P, /) -> UpdateResult:
        """Apply the changed inputs, and return the outputs."""
        raise NotImplementedError

    def on_delete(self, id_: str, props: P, /) -> None:
        """Delete the resource. By default, Pulumi only removes it from the state."""

    @classmethod
    def load(cls, values: Props) -> P:
        """Return raw properties as ``P``. The arguments of the ``on_*`` methods are already converted."""
        require_supported(values)
        return cast(P, Properties(values, cls.defaults))

    def _load_checked(self, inputs: Props, outputs: Props) -> P:
        return self.load(shared_logins.completed(inputs, outputs) if self.kept_logins else inputs)

    def to_record(self, outputs: Props, /) -> dict[str, Any]:
        """Return the part of the outputs that the state stores."""
        return shared_logins.shortened(outputs, self.kept_logins) if self.kept_logins else {**outputs}

    def record_offline(self, outputs: Props, changes: Props, /) -> dict[str, Any]:
        """Return the outputs to record while the resource's worker is offline, with the ``changes`` that need no worker."""
        return {**outputs, **changes}

    def watching(self, olds: P, news: P, /) -> Iterable[str]:
        """Return the watched inputs. Override this method if they depend on the properties."""
        return self.watched

    def _differs(self, key: str, olds: P, news: P) -> bool:
        old, new = plain(olds.get(key)), plain(news.get(key))
        if key == "recreated" and is_unknown(new):
            return news["node"] in provider_run.current.changing.recreated
        if key == "managers" and isinstance(old, list) and isinstance(new, list):
            new = _with_kept_host_keys(old, new)
            if self.kept_logins:
                old, new = shared_logins.enough(old), shared_logins.enough(new)
        return bool(old != new)


def _in_place(changed: list[str]) -> DiffResult:
    return DiffResult(changes=bool(changed), replaces=changed_keys.Replaces((), changed=changed))


def _with_kept_host_keys(old: Sequence[Props], new: Sequence[Props]) -> list[Props]:
    """Return the new logins, with the recorded host key in place of each unknown key that will not change."""
    renewed = provider_run.current.changing.host_key
    kept = {entry["node"]: entry.get("host_key") for entry in old if entry["node"] not in renewed}
    return [
        {**entry, "host_key": kept[entry["node"]]}
        if isinstance(entry, Mapping) and is_unknown(entry.get("host_key")) and entry["node"] in kept
        else entry
        for entry in new
    ]
