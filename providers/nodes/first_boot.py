"""``FirstBoot``: a machine's host key and its frozen first-boot user-data."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, Resource, UpdateResult

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.providers.support.base import CONNECT_TIMEOUT, Provider, target
from proxmox_swarm.providers.workarounds import unknown_outputs
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.host import first_boot

SECRET = ("user_data", "host_private_key")


class Inputs(TypedDict):
    """``former`` is how to log in to an adopted machine whose host key this one keeps."""

    node: str
    user: str
    keys: list[str]
    generation: int
    daemon: dict[str, Any]
    former: NotRequired[dict[str, Any] | None]


class State(Inputs):
    """The inputs and the host key."""

    host_public_key: str
    host_private_key: str


class FirstBootProvider(Provider[State]):
    """Renders once, and again only when ``generation`` changes. The host key stays, so known_hosts files stay true.

    daemon.json as declared at that moment rides along, so that the engine's first start is the right one already; from then
    on it is ``HostState``'s, and its changes mean nothing here.
    """

    watched = ("generation",)

    def check(self, olds: State, news: State) -> CheckResult:
        """Record that a host key will be generated."""
        if not olds and not news.get("former"):
            unknown_outputs.expect_change("host_key", news["node"])
        return CheckResult({**news}, [])

    def create(self, props: State) -> CreateResult:
        """Make the host key, or keep that of an adopted machine that is being rebuilt, and render."""
        from proxmox_swarm.host import first_boot

        key = _kept(props) if props.get("former") else first_boot.new_host_key()
        return CreateResult(props["node"], _render(props, key))

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Render again for the next machine of this name."""
        from proxmox_swarm.host import first_boot

        return UpdateResult(_render(news, first_boot.HostKey(olds["host_private_key"], olds["host_public_key"])))


def _kept(props: State) -> first_boot.HostKey:
    from proxmox_swarm.host import first_boot
    from proxmox_swarm.host.ssh import connection

    former = target(props["former"] or {})
    try:
        with connection.connect(former, CONNECT_TIMEOUT) as ssh:
            return first_boot.kept_host_key(ssh)
    except Unreachable as error:
        raise Unreachable(
            "reading the SSH host key to keep for the rebuild",
            target=str(former),
            cause=error.cause,
            hint="Start the machine and run again; or remove hostKey from this node's settings, and it gets a new host key.",
        ) from error


def _render(props: State, key: first_boot.HostKey) -> dict[str, Any]:
    from proxmox_swarm.host import files, first_boot

    text = first_boot.user_data(
        hostname=props["node"],
        generation=props["generation"],
        user=props["user"],
        keys=props["keys"],
        host_key=key,
        files={files.DAEMON: files.daemon_text(plain(props["daemon"]))},
    )
    return {
        **props,
        "host_public_key": key.public,
        "host_private_key": key.private,
        "user_data": text,
        "digest": hashlib.sha256(text.encode()).hexdigest()[:12],
    }


class FirstBoot(Resource, module="swarm", name="FirstBoot"):
    """A machine's first boot. Outputs: ``host_public_key``, ``user_data`` (secret), ``digest`` of the user-data."""

    host_public_key: pulumi.Output[str]
    host_private_key: pulumi.Output[str]
    user_data: pulumi.Output[str]
    digest: pulumi.Output[str]
    #: The SSH keys in ``user_data``: those declared when it was rendered.
    keys: pulumi.Output[list[str]]

    def __init__(self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs]) -> None:
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=list(SECRET)))
        outputs = dict.fromkeys(("host_public_key", "digest", *SECRET))
        super().__init__(FirstBootProvider(), name, {**inputs, **outputs}, opts)
