"""``HostState``: the configuration of a running node's operating system and Docker Engine."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, ClassVar, Generic, NotRequired, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.common.errors import CommandFailed, HostError, OperationError, Unreachable
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base import logins, provider_run
from proxmox_swarm.providers.base.inputs import (
    CONNECT_TIMEOUT,
    OnNode,
    Props,
    S,
    announce,
    inputs_of,
    leaving_managers,
    say,
    target,
)
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes import drained, node_data, node_keys
from proxmox_swarm.providers.nodes.power_cycle import is_booting, is_deleted
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds import changed_keys
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

if TYPE_CHECKING:
    from proxmox_swarm.host import state as host_state
    from proxmox_swarm.host.ssh.connection import Connection

#: The SSH timeout, in seconds, for steps that can be skipped if the node is unreachable.
SHORT_TIMEOUT = 5.0
#: The seconds that ``sync`` has to write all data to the disks.
FLUSH_TIMEOUT = 120.0
#: The output that marks a data disk as mounted by UUID. Earlier versions used a device name that Proxmox VE 9 lacks.
BY_UUID = "mounted_by_uuid"


class Inputs(OnNode[S], Generic[S]):
    """The inputs of ``HostState``. ``proxmox`` is None for a machine without power control."""

    managers: Sequence[Mapping[str, S]]
    machine: S
    wanted: dict[str, Any]
    disk: dict[str, Any] | None
    docker: str | None
    deadlines: dict[str, int]
    proxmox: dict[str, Any] | None
    repository: NotRequired[dict[str, Any] | None]
    adopted: NotRequired[bool]
    shared: NotRequired[bool | None]
    keys: NotRequired[Sequence[str]]


class State(Inputs[str]):
    """The inputs and outputs. For an adopted machine, ``declared`` keeps the declared value of ``wanted``."""

    replaced_engine: str
    declared: dict[str, Any]
    deleted: bool
    recreated: str


class HostStateProvider(Provider[State]):
    """The provider that manages specific files and services on a node. It never causes a machine to be replaced.

    A manually deleted VM is recreated with the same ID, so Pulumi sees no reason to update the resources on it. A refresh
    therefore sets ``deleted`` until the new VM is set up. The output ``recreated`` then updates the node's other resources.
    """

    __module__ = state_name(__name__)
    watched = ("wanted", "disk", "machine", "deleted", "repository")
    replacing = ("machine",)
    defaults: ClassVar[Props] = {"adopted": False, "disk": {}, "managers": (), "replaced_engine": ""}

    def watching(self, _olds: State, news: State) -> Iterable[str]:
        """Return the watched inputs. ``replaced_engine`` is declared only until the engine is upgraded."""
        watched = (*self.watched, "host_key", "user") if news.get("shared") else self.watched
        return (*watched, "replaced_engine") if news.get("replaced_engine") else watched

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Report the SSH keys that an imported VM gets, because a preview calls no ``diff`` for a new resource."""
        if not olds and news.get("adopted"):
            node_keys.announce({}, news)
        return CheckResult({**news}, [])

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and report a restart of the engine and the data that is lost with tasks or with the machine.

        Raises OperationError for a rebuild that needs permission, and HostError if the data disk would be recreated
        elsewhere, which would detach it from a machine that is writing to it.
        """
        result = super().on_diff(_id, olds, news)
        if _is_new_system(olds, news):
            provider_run.current.changing.recreated.add(news["node"])
        disk = plain(olds["disk"])
        if disk and is_unknown(news.get("disk")):
            raise HostError(
                f"replacing the data disk of {olds['node']}",
                cause=f"the disk in {disk['place']} cannot be moved, and all data on it would be lost",
                hint="Restore host, dataDatastore and dataId. To discard the disk, run `up` with `data: 0`, which deletes "
                "it, then declare the new disk.",
            )
        if result.replaces:
            node_data.check_rebuild(olds)
        elif result.changes and not _is_new_system(olds, news):
            if reason := _drain_reason(olds, news):
                announce(Effect("node", news["node"], Impact.RESTART, reason))
            if reason or _restarts_dockerd(olds, news):
                node_data.announce_drain(olds)
        keys_changed = node_keys.announce(olds, news, rebuilt=bool(result.replaces))
        needs_uuid_mount = not result.changes and disk and not olds.get(BY_UUID)
        if needs_uuid_mount:
            say(news["node"], "the data disk will be mounted by file system UUID; nothing restarts")
        if keys_changed:
            changed = [*getattr(result.replaces, "changed", ()), "keys"]
            replaces = changed_keys.Replaces(result.replaces or (), changed=changed)
            return DiffResult(changes=True, replaces=replaces, delete_before_replace=self.delete_before_replace)
        if needs_uuid_mount:
            return DiffResult(changes=True, replaces=[], delete_before_replace=self.delete_before_replace)
        return result

    def on_create(self, props: State) -> CreateResult:
        """Wait for SSH, then apply the settings. The dockerd of an imported VM is not changed yet.

        The actual settings of such a VM are recorded, so the next preview shows how they differ from the declared ones.
        """
        return CreateResult(props["node"], _set_up(props))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Read the actual values of the declared settings. If the node is unreachable, keep the recorded values."""
        from proxmox_swarm.host import state as host_state
        from proxmox_swarm.host.ssh import connection

        try:
            with connection.connect(target(props), CONNECT_TIMEOUT) as ssh:
                actual = host_state.observe(
                    ssh, _spec(self.load({**props, "wanted": props.get("declared") or props["wanted"]}))
                )
                props = self.load({**props, **node_keys.observe(ssh, props)})
        except HostError as error:
            text = f"host settings not read: {str(error).splitlines()[0]}"
            announce(Effect("node", props["node"], Impact.CHANGE, text, Topic.UNREAD))
            actual = plain(props["wanted"])
            if is_deleted(props):
                props["deleted"] = True
        outputs = {**props, "wanted": actual}
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "first_keys"))

    def on_delete(self, _id: str, props: State) -> None:
        """Flush the data disk, because the VM is about to be stopped without a shutdown."""
        from proxmox_swarm.host.ssh import connection

        if not props.get("disk"):
            return
        try:
            with connection.connect(target(props), SHORT_TIMEOUT) as ssh:
                ssh.check(["sync"], timeout=FLUSH_TIMEOUT)
        except OperationError as error:
            say(props["node"], f"data disk not flushed: {str(error).splitlines()[0]}")

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Apply the changes. If dockerd must restart, drain the node first and activate it afterwards."""
        if _is_new_system(olds, news):
            return UpdateResult({**_set_up(news), "recreated": datetime.now(UTC).isoformat()})
        former = plain(olds["disk"]).get("mount")
        leaving = leaving_managers(olds)
        moved = plain(olds.get("repository")) != plain(news.get("repository"))
        outputs = _apply(news, former_mount=former, leaving=leaving, new_repository=moved)
        if recreated := olds.get("recreated"):
            outputs["recreated"] = recreated
        # Record the version that was last applied, so that a pending upgrade is not forgotten.
        return UpdateResult(outputs if news.get("replaced_engine") else {**outputs, "docker": olds.get("docker")})


def _is_new_system(olds: State, news: State) -> bool:
    """Return whether the VM was deleted and recreated, or the existing host may have been reinstalled."""
    return bool(olds.get("deleted") or (news.get("shared") and olds["host_key"] != news["host_key"]))


def _set_up(props: State) -> dict[str, Any]:
    from proxmox_swarm.host import first_boot
    from proxmox_swarm.host.ssh import connection

    wait = connection.wait_for_ssh if props["adopted"] else first_boot.wait
    wait(target(props), props["deadlines"]["boot"])
    return _apply(props, first=True, new_repository=bool(props.get("repository")))


def _apply(
    props: State,
    *,
    first: bool = False,
    former_mount: str | None = None,
    leaving: Sequence[Target] = (),
    new_repository: bool = False,
) -> dict[str, Any]:
    """Apply the settings, and return the outputs.

    The data disk, DNS and the apt cache come first. Then Docker Engine is installed if it is missing, so that it starts
    with its daemon.json. ``leaving`` lists the managers that this run demotes or removes.
    """
    from proxmox_swarm.host import docker_install
    from proxmox_swarm.host import state as host_state

    disk, mirror = plain(props.get("disk")), plain(props.get("repository"))
    timeout = props["deadlines"]["boot"]
    renewing = props.get("replaced_engine") and not first
    shared = bool(props.get("shared"))
    in_swarm = {**props, "managers": logins.of_managers(props)}

    def install() -> None:
        say(props["node"], "installing Docker")
        docker_install.install(ssh, plain(props.get("docker")), timeout=timeout, mirror=mirror, shared=shared)

    with _connect(props) as ssh:
        keys = node_keys.apply(ssh, props)  # Keys come first, so that no other failure can delay a revocation.
        if disk:
            former = former_mount if former_mount != disk["mount"] else None
            drained.mount(
                ssh,
                in_swarm,
                disk,
                former,
                leaving,
                timeout=drained.DISK_TIMEOUT if first else drained.HOT_PLUG_TIMEOUT,
            )
        if renewing:
            if new_repository:
                docker_install.set_repository(ssh, mirror, timeout=timeout)
            actual = drained.upgrade_engine(ssh, in_swarm, _spec(props), leaving)
        elif first and props["adopted"] and not shared:
            actual = host_state.adopt(ssh, _spec(props), install=install)
        else:
            actual = host_state.apply(
                ssh,
                _spec(props),
                install=install,
                first=first,
                around_restart=lambda restart: drained.with_node_drained(in_swarm, restart, leaving),
            )
        if deferred := actual.pop(host_state.DEFERRED, None):
            waiting = ", ".join(deferred)
            say(
                props["node"],
                f"warning: dockerd was not restarted, because it runs the host's own containers. Its next restart "
                f"applies {waiting}",
            )
        if new_repository and not renewing and not shared:  # This comes last, because it may need the new name servers.
            docker_install.set_repository(ssh, mirror, timeout=timeout)
        if not props["adopted"]:
            _ensure_agent(ssh, props["node"], timeout)
    differs = props["adopted"] and not shared and plain(actual) != plain(props["wanted"])
    say(props["node"], "adopted unchanged: the next preview shows what differs" if differs else "host settings applied")
    outputs = {**props, **keys, "wanted": actual, "replaced_engine": None, **({BY_UUID: True} if disk else {})}
    # The actual values may lack declared keys, and a refresh reads only declared keys, so record the declaration too.
    return {**outputs, "declared": props["wanted"]} if props["adopted"] else outputs


def _ensure_agent(ssh: Connection, node: str, timeout: float) -> None:
    """Install the QEMU guest agent. The swarm works without it, so a failure is only a warning."""
    from proxmox_swarm.host import guest_agent

    try:
        if guest_agent.ensure(ssh, timeout=timeout):
            say(node, "guest agent installed")
    except CommandFailed as error:
        say(node, f"warning: {str(error).splitlines()[0]}")


def _connect(props: State) -> Connection:
    """Log in to the machine. If the machine has just been started, wait for it to boot."""
    from proxmox_swarm.host.ssh import connection

    try:
        return connection.connect(target(props), CONNECT_TIMEOUT)
    except Unreachable:
        if not is_booting(props):
            raise
    return connection.wait_for_ssh(target(props), props["deadlines"]["boot"])


def _drain_reason(olds: State, news: State) -> str:
    """Describe a drain that the changed settings do not make evident, or return ""."""
    if engine := news.get("replaced_engine"):
        return f"engine {engine} -> {news['docker']}, drained for the upgrade"
    if node_data.data_disk_of(news) and not node_data.data_disk_of(olds):
        return "drained while Docker's volumes move to the data disk"
    return ""


def _restarts_dockerd(olds: State, news: State) -> bool:
    """Return whether daemon.json has a change that dockerd cannot reload."""
    from proxmox_swarm.host import files
    from proxmox_swarm.host.state import RELOADABLE

    if is_unknown(news["wanted"]) or not isinstance(plain(news["wanted"]), dict):
        return True
    actual, wanted = plain(olds["wanted"]), plain(news["wanted"]).get("daemon") or {}
    daemon = actual["daemon"] if isinstance(actual.get("daemon"), dict) else {}
    changed = {key for key in {*daemon, *wanted} if daemon.get(key) != wanted.get(key)}
    return bool(changed - RELOADABLE.keys()) or files.DAEMON in (actual.get("extra") or {})


def _spec(props: State) -> host_state.HostSpec:
    from proxmox_swarm.host import state as host_state

    values = plain(props["wanted"])
    return host_state.HostSpec(
        daemon=values.get("daemon") or {},
        dns_servers=tuple(values.get("dns_servers") or ()),
        dns_search=tuple(values.get("dns_search") or ()),
        apt_cache=values.get("apt_cache"),
        prune=values.get("prune"),
        sysctl=values.get("sysctl") or {},
        modules=tuple(values.get("modules") or ()),
        keep=props["adopted"],
        shared=bool(props.get("shared")),
    )


class HostState(Resource, module="swarm", name="HostState"):
    """A node's system settings. After a refresh, ``wanted`` contains the actual values, so drift shows field by field.

    ``replaced_engine`` is the installed Docker Engine version, if this run upgrades it to ``docker``.
    """

    #: The time when the VM was last recreated after a manual deletion. It has no value if that never happened.
    recreated: pulumi.Output[str]

    def __init__(
        self,
        name: str,
        *,
        replaced_engine: str | None = None,
        first_keys: pulumi.Input[list[str]] | None = None,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        optional = {"adopted": inputs.get("adopted") or None, "keys": list(inputs.get("keys", ()))}
        props = {**inputs, **optional, "replaced_engine": replaced_engine, "first_keys": first_keys, "recreated": None}
        super().__init__(HostStateProvider(), name, props, opts)
