"""``HostState``: what a running node's operating system and engine are set to, day two."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, ClassVar, Generic, NotRequired, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import CommandFailed, HostError, OperationError, Unreachable
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.support import drained, node_keys
from proxmox_swarm.providers.support.base import CONNECT_TIMEOUT, OnNode, Props, Provider, S, inputs_of, say, target
from proxmox_swarm.providers.support.power_cycle import is_booting, is_deleted
from proxmox_swarm.providers.workarounds import changed_keys, declared_now, unknown_outputs
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

if TYPE_CHECKING:
    from proxmox_swarm.host import state as host_state
    from proxmox_swarm.host.ssh.connection import Connection

#: For what a preview can do without.
SHORT_TIMEOUT = 5.0
#: For everything written to reach the disks.
FLUSH = 120.0
#: Output of nodes whose data disk is mounted by UUID. Earlier versions used a device name that Proxmox VE 9 does not have.
BY_UUID = "mounted_by_uuid"


class Inputs(OnNode[S], Generic[S]):
    """``proxmox`` is None for a machine without power control."""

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
    """``declared`` is ``wanted`` as declared, for an adopted machine."""

    replaced_engine: str
    declared: dict[str, Any]
    deleted: bool
    recreated: str


class HostStateProvider(Provider[State]):
    """Files and services owned by name. Nothing here ever replaces a machine.

    A VM that somebody has deleted comes back under the same id, so Pulumi sees no reason to touch what was on it. A refresh
    notes it as ``deleted``, which stands until the new one is set up; ``recreated`` then tells the node's other resources.
    """

    watched = ("wanted", "disk", "machine", "deleted", "repository")
    replacing = ("machine",)
    defaults: ClassVar[Props] = {"adopted": False, "disk": {}, "managers": (), "replaced_engine": ""}

    def watching(self, _olds: State, news: State) -> Iterable[str]:
        """An engine that is to be replaced is declared for as long as it is there."""
        watched = (*self.watched, "host_key", "user") if news.get("shared") else self.watched
        return (*watched, "replaced_engine") if news.get("replaced_engine") else watched

    def check(self, olds: State, news: State) -> CheckResult:
        """Name the SSH keys that an imported machine gets: a preview calls no ``diff`` for a new resource."""
        if not olds and news.get("adopted"):
            node_keys.announce({}, news)
        return CheckResult({**news}, [])

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and name a new engine and the volumes that are lost with the machine's boot disk.

        Raises HostError where one more `up` would have saved them, and where the data disk is to be made anew elsewhere: it
        would be taken from a machine that writes to it.
        """
        found = super().diff(_id, olds, news)
        if _is_new_system(olds, news):
            unknown_outputs.expect_change("recreated", news["node"])
        disk = plain(olds["disk"])
        if disk and is_unknown(news.get("disk")):
            raise HostError(
                f"replacing the data disk of {olds['node']}",
                cause=f"the disk in {disk['place']} cannot be moved, and all data on it would be lost",
                hint="Restore host, dataDatastore and dataId. To give the disk up, run `up` with `data: 0`, which deletes "
                "it, then declare the new one.",
            )
        if found.replaces and not disk.get("volumes") and (lost := _volumes_on(olds)):
            if disk:
                raise HostError(
                    f"rebuilding {olds['node']}",
                    cause=f"volumes {', '.join(lost)} are still on its boot disk and would be lost",
                    hint="Undo the change that rebuilds it and run `up`, which moves them to the data disk. Then rebuild.",
                )
            say(olds["node"], f"LOST with its disk: volume{'s' * (len(lost) > 1)} {', '.join(lost)}")
        if not found.replaces and (engine := news.get("replaced_engine")):
            say(news["node"], f"engine {engine} -> {news['docker']}, drained for it")
        other_keys = node_keys.announce(olds, news, rebuilt=bool(found.replaces))
        by_name = not found.changes and disk and not olds.get(BY_UUID)
        if by_name:
            say(news["node"], "the data disk will be mounted by file system UUID; nothing restarts")
        if other_keys:
            changed = [*getattr(found.replaces, "changed", ()), "keys"]
            replaces = changed_keys.Replaces(found.replaces or (), changed=changed)
            return DiffResult(changes=True, replaces=replaces, delete_before_replace=self.delete_before_replace)
        if by_name:
            return DiffResult(changes=True, replaces=[], delete_before_replace=self.delete_before_replace)
        return found

    def create(self, props: State) -> CreateResult:
        """Wait until the machine can be logged in to, and apply; dockerd of a machine that was there before is left alone.

        What it is set to otherwise than declared is recorded, and so is in the next preview.
        """
        return CreateResult(props["node"], _set_up(props))

    def read(self, id_: str, props: State) -> ReadResult:
        """The actual values of what is declared. A host that does not answer keeps what was last recorded."""
        from proxmox_swarm.host import state as host_state
        from proxmox_swarm.host.ssh import connection

        try:
            with connection.connect(target(props), CONNECT_TIMEOUT) as ssh:
                actual = host_state.observe(
                    ssh, _spec(self.load({**props, "wanted": props.get("declared") or props["wanted"]}))
                )
                props = self.load({**props, **node_keys.observe(ssh, props)})
        except HostError as error:
            say(props["node"], f"host settings not read: {str(error).splitlines()[0]}")
            actual = plain(props["wanted"])
            if is_deleted(props):
                props["deleted"] = True
        outputs = {**props, "wanted": actual}
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "first_keys"))

    def delete(self, _id: str, props: State) -> None:
        """The machine goes next, as by a power cut: what is written has to be on the data disk by then."""
        from proxmox_swarm.host.ssh import connection

        if not props.get("disk"):
            return
        try:
            with connection.connect(target(props), SHORT_TIMEOUT) as ssh:
                ssh.check(["sync"], timeout=FLUSH)
        except OperationError as error:
            say(props["node"], f"data disk not flushed: {str(error).splitlines()[0]}")

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Apply what changed. Where dockerd must restart, the node is drained for it and activated again."""
        if _is_new_system(olds, news):
            return UpdateResult({**_set_up(news), "recreated": datetime.now(UTC).isoformat()})
        former = plain(olds["disk"]).get("mount")
        leaving = declared_now.run.leaving(olds["managers"])
        moved = plain(olds.get("repository")) != plain(news.get("repository"))
        outputs = _apply(news, former_mount=former, leaving=leaving, new_repository=moved)
        if recreated := olds.get("recreated"):
            outputs["recreated"] = recreated
        # What is recorded is the version that was last seen to, so that one that was not is not forgotten.
        return UpdateResult(outputs if news.get("replaced_engine") else {**outputs, "docker": olds.get("docker")})


def _is_new_system(olds: State, news: State) -> bool:
    """Whether the machine was deleted and made again, or is an existing host that may have been reinstalled."""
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
    """The data disk, names and apt's cache first, then the engine if there is none, which starts with its daemon.json.

    ``leaving`` are managers that are to be none any more.
    """
    from proxmox_swarm.host import docker_install
    from proxmox_swarm.host import state as host_state

    disk, mirror = plain(props.get("disk")), plain(props.get("repository"))
    timeout = props["deadlines"]["boot"]
    renewing = props.get("replaced_engine") and not first
    shared = bool(props.get("shared"))

    def install() -> None:
        say(props["node"], "installing Docker")
        docker_install.install(ssh, plain(props.get("docker")), timeout=timeout, mirror=mirror, shared=shared)

    with _connect(props) as ssh:
        keys = node_keys.apply(ssh, props)  # first: no other setting that fails may delay a revocation
        if disk:
            former = former_mount if former_mount != disk["mount"] else None
            drained.mount(ssh, props, disk, former, leaving, patience=drained.DISK if first else drained.HOT_PLUG)
        if renewing:
            if new_repository:
                docker_install.set_repository(ssh, mirror, timeout=timeout)
            actual = drained.renew_engine(ssh, props, _spec(props), leaving)
        elif first and props["adopted"] and not shared:
            actual = host_state.adopt(ssh, _spec(props), install=install)
        else:
            actual = host_state.apply(
                ssh,
                _spec(props),
                install=install,
                first=first,
                around_restart=lambda restart: drained.with_node_drained(props, restart, leaving),
            )
        if deferred := actual.pop(host_state.DEFERRED, None):
            waiting = ", ".join(deferred)
            say(props["node"], f"warning: dockerd has the host's own containers; its next restart applies {waiting}")
        if new_repository and not renewing and not shared:  # last: it may need the name servers that were just set
            docker_install.set_repository(ssh, mirror, timeout=timeout)
        if not props["adopted"]:
            _ensure_agent(ssh, props["node"], timeout)
    left = props["adopted"] and not shared and plain(actual) != plain(props["wanted"])
    say(props["node"], "adopted unchanged: the next preview shows what differs" if left else "host settings applied")
    outputs = {**props, **keys, "wanted": actual, "replaced_engine": None, **({BY_UUID: True} if disk else {})}
    # What was found may lack keys that are declared, and only those are looked at.
    return {**outputs, "declared": props["wanted"]} if props["adopted"] else outputs


def _ensure_agent(ssh: Connection, node: str, timeout: float) -> None:
    """The swarm works without the guest agent, so a failure is only reported."""
    from proxmox_swarm.host import guest_agent

    try:
        if guest_agent.ensure(ssh, timeout=timeout):
            say(node, "guest agent installed")
    except CommandFailed as error:
        say(node, f"warning: {str(error).splitlines()[0]}")


def _connect(props: State) -> Connection:
    """Log in to the machine; one that was off, and that this run has started, may boot first."""
    from proxmox_swarm.host.ssh import connection

    try:
        return connection.connect(target(props), CONNECT_TIMEOUT)
    except Unreachable:
        if not is_booting(props):
            raise
    return connection.wait_for_ssh(target(props), props["deadlines"]["boot"])


def _volumes_on(props: State) -> list[str]:
    """Volumes that have a name, as the node tells; none where it does not: a machine that is dead is rebuilt, too."""
    from proxmox_swarm.host.ssh import connection
    from proxmox_swarm.swarm.objects import volumes

    try:
        with connection.connect(target(props), SHORT_TIMEOUT):
            return volumes.on_own_disk(target(props))
    except OperationError:
        return []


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
    """A node's day-two settings. ``wanted`` holds what was found after a refresh, so that drift shows by field.

    ``replaced_engine`` is the version that is there where ``docker`` is to take its place.
    """

    #: When the machine was last made anew because somebody had deleted it; without a value where that never happened.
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
