"""``Claim``: verify, before a VM is created, that its VM ID and addresses are free or already belong to this stack.

For an imported VM, the claim compares the VM with the settings and marks it as managed. The claim also precedes the
holder VM, so it is the resource that grows a data disk while the node is using the disk.
"""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import announce, say
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

if TYPE_CHECKING:
    from proxmox_swarm.proxmox import ownership
    from proxmox_swarm.proxmox.api import client

OURS = "ours"


class Inputs(TypedDict):
    """The inputs of ``Claim``. ``adopted`` describes an imported VM. ``rebuilt`` and ``discard`` confirm its rebuild."""

    node: str
    vm_ids: list[int]
    addresses: list[str]
    endpoints: list[str]
    insecure: bool
    #: The tag of the VMs. It is stored only if it is not PROJECT-STACK.
    tag: NotRequired[str | None]
    adopted: NotRequired[dict[str, Any] | None]
    rebuilt: NotRequired[bool]
    discard: NotRequired[list[str] | None]
    #: Whether the settings give the VM a start order.
    startup: NotRequired[bool]
    #: Whether a rebuild deletes the VM with purge.
    purge: NotRequired[bool]
    #: The declared devices, such as ``usb/zigbee``.
    devices: NotRequired[list[str] | None]
    #: The size of the data disk in GiB.
    data_size: NotRequired[int | None]


class State(Inputs):
    """The inputs and outputs of ``Claim``. ``disks`` lists the additional disks of an imported VM."""

    project: str
    stack: str
    claim: str
    marker: str
    disks: dict[str, str]


class ClaimProvider(Provider[State]):
    """The provider that refuses a VM ID or address that is in use. It marks the VM with a random token, the claim."""

    __module__ = state_name(__name__)
    watched = ("vm_ids", "addresses", "owner", "data_size")

    def on_check(self, _olds: State, news: State) -> CheckResult:
        """Record the settings that a rebuild's delete needs. Pulumi checks the claim before it runs that delete."""
        if not news.get("startup"):
            provider_run.current.declared.without_start_order.add(news["node"])
        if not news.get("purge"):
            provider_run.current.declared.without_purge.add(news["node"])
        provider_run.current.declared.devices[news["node"]] = news.get("devices") or []
        return CheckResult({**news}, [])

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and refuse a change that would destroy an imported VM, or import a VM that this stack created.

        Also report a data disk that will be deleted, because no other provider of the node sees that change.

        Raises AdoptionError, also in a preview, because the resources after the claim would destroy the VM.
        """
        result = super().on_diff(_id, olds, news)
        before, after = olds["vm_ids"], news["vm_ids"]
        if not is_unknown(after) and (removed := before[len(after) :]):
            text = f"LOST with all its volumes and files: the data disk in holder VM {removed[0]}"
            announce(Effect("node", news["node"], Impact.DATA, text))
        if olds.get("adopted") and not news.get("adopted"):
            _check_rebuild(news, plain(olds.get("disks")) or {})
            return DiffResult(changes=True)
        if news.get("adopted") and not olds.get("adopted"):
            raise _refusal(
                f"{news['node']} has a hostKey, but its VM was created by this stack, not imported. Remove hostKey, "
                "or restore the node's previous generation"
            )
        if news.get("adopted") and any(self._differs(key, olds, news) for key in ("vm_ids", "addresses")):
            raise _refusal(
                f"the id, networks and addresses of {news['node']} cannot change, because its VM was imported. Restore "
                "the old values, or raise the node's generation, which rebuilds the VM"
            )
        # After a rename of the node or the stack, the marker has the old name. A stack that takes it could import the VM.
        marker = olds.get("marker")
        if (
            marker
            and " node=" in marker
            and f"={news['project']} stack={news['stack']} node={news['node']} " not in marker
        ):
            result.changes = True
        return result

    def on_create(self, props: State) -> CreateResult:
        """Claim the VM IDs and addresses, or import the VM that has them."""
        claim = secrets.token_hex(8)
        if props.get("adopted"):
            return CreateResult(props["node"], _adopt(props, claim))
        return CreateResult(props["node"], _claim(props, claim, held=[]))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Record the owner of the VM IDs, and whether a VM has lost the stack's tag. A free ID counts as ``ours``.

        If Proxmox VE does not respond, the recorded outputs are kept.
        """
        from proxmox_swarm.proxmox import adoption, ownership
        from proxmox_swarm.proxmox.api import client

        marker = _marker(props, props["claim"])
        try:
            found = ownership.inventory(_client(props))
        except client.ProxmoxError as error:
            say(props["node"], f"could not read the owner of the VM ID: {str(error).splitlines()[0]}")
            return ReadResult(id_, dict(props))
        for host in {guest.host for vm_id in props["vm_ids"] if (guest := found.by_id(vm_id))} & {*found.unavailable}:
            # Report it here: the refresh fails at this VM, so the program never gets to report it.
            say(
                props["node"],
                f"{host} {found.unavailable[host]}: `proxmox-swarm up --stack {props['stack']}` excludes its nodes",
            )
        untagged = found.untagged(marker, props["vm_ids"])
        owner = f"{OURS}, without the tag {marker.tag}: {', '.join(map(str, untagged))}" if untagged else OURS
        for vm_id in props["vm_ids"]:
            guest = found.by_id(vm_id)
            guest_marker = found.marker(guest) if guest else None
            # The marker cannot be read while the VM's host is down. That does not mean that the VM has another owner.
            if guest and found.configs.get(vm_id) and (guest_marker is None or guest_marker.claim != marker.claim):
                owner = f"VM id {vm_id} is taken by {guest}"
            elif guest and props.get("adopted") and found.configs.get(vm_id):
                props["disks"] = adoption.own_disks(guest, found.configs[vm_id])
        return ReadResult(id_, {**props, "owner": owner})

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Claim the changed VM IDs and addresses with the same token, and grow the data disk if needed."""
        from proxmox_swarm.proxmox import adoption, ownership

        if olds.get("adopted") and not news.get("adopted"):
            guest = (found := ownership.inventory(_client(news))).by_id(olds["vm_ids"][0])
            _check_rebuild(news, adoption.own_disks(guest, found.configs[guest.vm_id]) if guest else {})
        claimed = _claim(news, olds["claim"], held=olds["addresses"])
        if news.get("data_size") and self._differs("data_size", olds, news):
            _grow_data_disk(news)
        return UpdateResult({**claimed, "disks": olds["disks"]} if news.get("adopted") else claimed)


def _claim(props: State, claim: str, *, held: list[str]) -> dict[str, Any]:
    from proxmox_swarm.proxmox import ownership

    marker, pve = _marker(props, claim), _client(props)
    found = ownership.inventory(pve)
    ownership.check_free(found, marker, props["vm_ids"], props["addresses"], held=held)
    ownership.rename(pve, found, marker, props["vm_ids"])
    for guest in found.untagged(marker, props["vm_ids"]):
        pve.add_tag(guest, marker.tag)
        say(props["node"], f"restored the tag {marker.tag} on {guest}")
    for host, reason in found.unavailable.items():
        say(props["node"], f"{host} {reason}, so the addresses of its guests were not checked")
    return {**props, "claim": claim, "marker": str(marker), "owner": OURS}


def _grow_data_disk(props: State) -> None:
    from proxmox_swarm.proxmox import data_disk, ownership

    pve, (vm_id, holder_id), size = _client(props), props["vm_ids"], props["data_size"] or 0
    if data_disk.grow(pve, ownership.inventory(pve), vm_id, holder_id, size):
        say(props["node"], f"data disk grown to {size} GiB")


def _adopt(props: State, claim: str) -> dict[str, Any]:
    from proxmox_swarm.proxmox import adoption, ownership

    marker = _marker(props, claim)
    declared = plain(props["adopted"])
    expected = adoption.DeclaredVm(
        vm_id=props["vm_ids"][0],
        cpu=declared["cpu"],
        memory=declared["memory"],
        tag=declared["tag"],
        nics=tuple(
            adoption.DeclaredNic(nic["bridge"], nic.get("vlan"), nic["address"], nic.get("mac"))
            for nic in declared["nics"]
        ),
    )
    pve = _client(props)
    disks = adoption.adopt(pve, ownership.inventory(pve), marker, expected)
    say(props["node"], f"VM {expected.vm_id} adopted")
    return {**props, "claim": claim, "marker": str(marker), "owner": OURS, "disks": disks}


def _check_rebuild(news: State, disks: dict[str, str]) -> None:
    from proxmox_swarm.proxmox import adoption

    node = news["node"]
    if not news.get("rebuilt"):
        raise adoption.AdoptionError(
            f"the VM of {node} was imported: without hostKey it would be rebuilt, and all data on it would be lost. "
            f"Restore hostKey, or confirm the rebuild by setting generation: 2 on {node}"
        )
    adoption.check_rebuild(node, disks, news.get("discard") or [])


def _refusal(text: str) -> Exception:
    from proxmox_swarm.proxmox.adoption import AdoptionError

    return AdoptionError(text)


def _marker(props: State, claim: str) -> ownership.Marker:
    from proxmox_swarm.proxmox import ownership

    return ownership.Marker(props["project"], props["stack"], props["node"], claim, props.get("tag"))


def _client(props: State) -> client.Client:
    from proxmox_swarm.proxmox.api import client

    return client.Client(props["endpoints"], insecure=props["insecure"])


class Claim(Resource, module="swarm", name="Claim"):
    """A claim on VM IDs and addresses. Outputs: ``marker`` (for the VM's description) and ``owner``."""

    claim: pulumi.Output[str]
    marker: pulumi.Output[str]
    owner: pulumi.Output[str]

    def __init__(self, name: str, *, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs]) -> None:
        flags = {key: inputs.get(key) or None for key in ("rebuilt", "discard", "startup", "purge")}
        stack = {"project": pulumi.get_project(), "stack": pulumi.get_stack()}
        if inputs.get("tag") == "-".join(stack.values()).lower():
            del inputs["tag"]
        outputs = {"claim": None, "marker": None, "owner": OURS}
        super().__init__(ClaimProvider(), name, {**stack, **inputs, **flags, **outputs}, opts)
