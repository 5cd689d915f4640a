"""``FirstBoot``: a VM's SSH host key and its cloud-init user-data, which is frozen until the next rebuild."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, Resource, UpdateResult

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import CONNECT_TIMEOUT, target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.host import first_boot

SECRET = ("user_data", "host_private_key")


class Inputs(TypedDict):
    """The inputs of ``FirstBoot``. ``former`` is the SSH login of an imported VM whose host key the new VM keeps."""

    node: str
    user: str
    keys: list[str]
    generation: int
    daemon: dict[str, Any]
    former: NotRequired[dict[str, Any] | None]
    #: Values for ``declared_now``, which are not stored. Pulumi checks this resource before it replaces the VM.
    data_guard: NotRequired[dict[str, Any] | None]


class State(Inputs):
    """The inputs and the host key."""

    host_public_key: str
    host_private_key: str


class FirstBootProvider(Provider[State]):
    """The provider that renders the user-data once per ``generation``. It keeps the host key, so known_hosts stays valid.

    The user-data includes daemon.json as declared at that time, so that Docker Engine is configured correctly at its
    first start. ``HostState`` applies later changes of daemon.json, and this provider ignores them.
    """

    __module__ = state_name(__name__)
    watched = ("generation",)

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Record that a host key will be generated, and how the node's data is guarded."""
        if not olds and not news.get("former"):
            provider_run.current.changing.host_key.add(news["node"])
        provider_run.current.declared.data_guards[news["node"]] = plain(news.get("data_guard")) or {}
        return CheckResult({key: value for key, value in news.items() if key != "data_guard"}, [])

    def on_create(self, props: State) -> CreateResult:
        """Generate a host key, or keep the key of an imported VM that is being rebuilt. Then render the user-data."""
        from proxmox_swarm.host import first_boot

        key = _existing_host_key(props) if props.get("former") else first_boot.new_host_key()
        return CreateResult(props["node"], _render(props, key))

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Render the user-data again for the node's next VM, with the same host key."""
        from proxmox_swarm.host import first_boot

        return UpdateResult(_render(news, first_boot.HostKey(olds["host_private_key"], olds["host_public_key"])))


def _existing_host_key(props: State) -> first_boot.HostKey:
    from proxmox_swarm.host import first_boot
    from proxmox_swarm.host.ssh import connection

    former = target(props["former"] or {})
    try:
        with connection.connect(former, CONNECT_TIMEOUT) as ssh:
            return first_boot.read_host_key(ssh)
    except Unreachable as error:
        raise Unreachable(
            "reading the SSH host key to keep for the rebuild",
            target=str(former),
            cause=error.cause,
            hint="Start the VM and try again, or remove hostKey from this node's settings to generate a new host key.",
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
    """A VM's first-boot data. Outputs: ``host_public_key``, ``user_data`` (secret) and the user-data's ``digest``."""

    host_public_key: pulumi.Output[str]
    host_private_key: pulumi.Output[str]
    user_data: pulumi.Output[str]
    digest: pulumi.Output[str]
    #: The SSH keys in ``user_data``, which are the keys that were declared when it was rendered.
    keys: pulumi.Output[list[str]]

    def __init__(self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs]) -> None:
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=list(SECRET)))
        outputs = dict.fromkeys(("host_public_key", "digest", *SECRET))
        super().__init__(FirstBootProvider(), name, {**inputs, **outputs}, opts)
