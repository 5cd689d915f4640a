"""The base provider of host features, such as a firewall or a mount, which are applied, checked and removed on a node."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, ClassVar, TypeVar

from pulumi.dynamic import CheckResult, CreateResult, ReadResult, UpdateResult

from proxmox_swarm.common.errors import HostKeyMismatch, OperationError, Unreachable
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import OnNode, Props, log_in, say
from proxmox_swarm.providers.base.provider import Provider

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh.connection import Connection
F = TypeVar("F", bound=OnNode[str])


class HostFeatureProvider(Provider[F]):
    """A provider that maps Pulumi's calls to :meth:`apply_on`, :meth:`check_on` and :meth:`remove_from`.

    A subclass lists its own inputs in ``watched``. The feature is also applied again when the machine was replaced or
    recreated, and when a refresh found drift. A refresh of a node that is offline changes nothing.
    """

    #: The feature's name, as in the list of features.
    feature: ClassVar[str]
    #: The feature's name in messages. It may refer to inputs, such as ``{path}``.
    title: ClassVar[str]
    #: The manual steps that the user should take after a failed removal.
    cleanup: ClassVar[str] = ""
    #: Whether a failed removal is an error even if the node leaves, because its machine would keep the granted access.
    strict: ClassVar[bool] = False

    replacing = ("machine",)

    def apply_on(self, ssh: Connection, props: F, previous: F | None, /) -> None:
        """Apply the feature to the node. ``previous`` is None on creation. The method must be idempotent."""
        raise NotImplementedError

    def check_on(self, ssh: Connection, props: F, /) -> list[str]:
        """Return the differences from the declared configuration. The method must not change the node."""
        raise NotImplementedError

    def remove_from(self, ssh: Connection, props: F, /) -> None:
        """Undo :meth:`apply_on`, without deleting data."""
        raise NotImplementedError

    def instance(self, _props: F, /) -> str:
        """Return the value that distinguishes this resource if a node can have several of them, and otherwise ""."""
        return ""

    def drift(self, differences: list[str], /) -> Props:
        """Return the outputs that record the result of a check in the state."""
        return {"in_force": not differences}

    def watching(self, _olds: F, _news: F, /) -> Iterable[str]:
        """Return the feature's own watched inputs, and the inputs that all features have."""
        return (*self.watched, "machine", "recreated", *self.drift([]))

    def on_check(self, _olds: F, news: F, /) -> CheckResult:
        """Record that the feature is still declared, for :meth:`delete`."""
        provider_run.current.declared.features.add((self.feature, news["node"], self.instance(news)))
        return CheckResult({**news}, [])

    def on_create(self, props: F, /) -> CreateResult:
        """Apply the feature."""
        with log_in(props) as ssh:
            self.apply_on(ssh, props, None)
        return CreateResult(":".join(filter(None, (props["node"], self.instance(props)))), {**props, **self.drift([])})

    def on_update(self, _id: str, olds: F, news: F, /) -> UpdateResult:
        """Apply the feature again."""
        with log_in(news) as ssh:
            self.apply_on(ssh, news, olds)
        return UpdateResult({**news, **self.drift([])})

    def on_read(self, id_: str, props: F, /) -> ReadResult:
        """Check the feature."""
        outputs = {**props}
        try:
            with log_in(props) as ssh:
                outputs.update(self.drift(self.check_on(ssh, props)))
        except OperationError as error:
            say(props["node"], f"could not check {self.title.format_map(props)}: {str(error).splitlines()[0]}")
        return ReadResult(id_, outputs, inputs=outputs)

    def on_delete(self, _id: str, props: F, /) -> None:
        """Remove the feature. A failure is a warning if the node is rebuilt or, unless ``strict``, removed."""
        node = props["node"]
        try:
            with log_in(props) as ssh:
                self.remove_from(ssh, props)
        except OperationError as error:
            replaced = (self.feature, node, self.instance(props)) in provider_run.current.declared.features
            # Neither `destroy` nor, at this point, a rebuild declares the node. A damaged node must not block either.
            leaving = node not in provider_run.current.declared.members
            offline = bool(props.get("may_be_offline")) and isinstance(error, Unreachable | HostKeyMismatch)
            if not replaced and ((self.strict and not offline) or not leaving):
                raise
            cause = str(error).splitlines()[0].rstrip(".")
            warning = "warning: " * (self.strict and offline)
            say(node, f"{warning}{self.title.format_map(props)} not removed: {cause}. {self.cleanup}".rstrip())
