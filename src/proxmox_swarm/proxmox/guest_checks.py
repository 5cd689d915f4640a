"""Check the cloud image's URL and the VMs' guest agents. `doctor` runs these checks, and `up` does not wait for them."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox.api.client import Ask, ProxmoxError
from proxmox_swarm.settings.model import Settings


def examine(settings: Settings, ask: Ask) -> Iterator[Finding]:
    """Check the image on each online host that needs it, and the guest agent of each running VM."""
    online = {entry["node"] for entry in ask("nodes") if entry.get("status") == "online"}
    for host in sorted(online & {node.host for node in settings.vms.values() if not node.adopted}):
        yield _check_image(settings, host, ask)
    created = {(node.vm_id, node.name) for node in settings.vms.values() if not node.adopted}
    for guest in ask("cluster/resources", type="vm"):
        if (
            (guest["vmid"], guest.get("name")) in created
            and guest.get("status") == "running"
            and guest["node"] in online
        ):
            yield _check_agent(guest["name"], f"nodes/{guest['node']}/qemu/{guest['vmid']}", ask)


def _check_image(settings: Settings, host: str, ask: Ask) -> Finding:
    """Check that the host has the image or can download it. The host fetches the metadata, so this also tests its DNS."""
    image, subject = settings.proxmox.image, f"image on {host}"
    try:
        files = ask(f"nodes/{host}/storage/{settings.proxmox.hosts[host].images}/content", content="import")
    except ProxmoxError:  # the storage check reports this
        files = []
    if any(f"/{settings.marker}-" in file["volid"] and image.sha512[:12] in file["volid"] for file in files):
        return Finding(subject)
    try:
        ask(f"nodes/{host}/query-url-metadata", url=image.url)
    except ProxmoxError as error:
        fix = (
            f"check the DNS and gateway of {host}, and proxmox.image.url: "
            "download servers remove dated images after some months"
        )
        return Finding(subject, f"missing, and cannot be downloaded: {error}", fix)
    return Finding(f"{subject}: can be downloaded")


def _check_agent(name: str, path: str, ask: Ask) -> Finding:
    try:
        ask(f"{path}/agent/network-get-interfaces")
    except ProxmoxError as error:
        fix = (
            f"on {name}, run `sudo apt-get update && sudo apt-get install -y qemu-guest-agent && sudo systemctl restart "
            "qemu-guest-agent`. If DNS does not work on the node, declare os.dns, and `up` installs the agent"
        )
        return Finding(f"guest agent of {name}", str(error), fix)
    return Finding(f"guest agent of {name}")
