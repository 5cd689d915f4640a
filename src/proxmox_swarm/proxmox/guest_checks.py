"""What `doctor` looks at and `up` does not wait for: the cloud image's server, and the machines' guest agents."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox.api.client import Ask, ProxmoxError
from proxmox_swarm.settings.model import Settings


def examine(settings: Settings, ask: Ask) -> Iterator[Finding]:
    """The image on each host that is online and needs it, the agent of each machine that runs."""
    online = {entry["node"] for entry in ask("nodes") if entry.get("status") == "online"}
    for host in sorted(online & {node.host for node in settings.vms.values() if not node.adopted}):
        yield _image(settings, host, ask)
    ours = {(node.vm_id, node.name) for node in settings.vms.values() if not node.adopted}
    for guest in ask("cluster/resources", type="vm"):
        if (guest["vmid"], guest.get("name")) in ours and guest.get("status") == "running" and guest["node"] in online:
            yield _agent(guest["name"], f"nodes/{guest['node']}/qemu/{guest['vmid']}", ask)


def _image(settings: Settings, host: str, ask: Ask) -> Finding:
    """It is there, or the host itself finds it at its address, which takes the host's DNS too."""
    image, what = settings.proxmox.image, f"image on {host}"
    try:
        there = ask(f"nodes/{host}/storage/{settings.proxmox.hosts[host].images}/content", content="import")
    except ProxmoxError:  # the storage has a line of its own
        there = []
    if any(f"/{settings.marker}-" in file["volid"] and image.sha512[:12] in file["volid"] for file in there):
        return Finding(what)
    try:
        ask(f"nodes/{host}/query-url-metadata", url=image.url)
    except ProxmoxError as error:
        fix = f"check DNS and gateway of {host}, and swarm:proxmox.image.url: dated images are withdrawn after months"
        return Finding(what, f"not there, and cannot be downloaded: {error}", fix)
    return Finding(f"{what}: can be downloaded")


def _agent(name: str, path: str, ask: Ask) -> Finding:
    try:
        ask(f"{path}/agent/network-get-interfaces")
    except ProxmoxError as error:
        fix = (
            f"on {name}: sudo apt-get update && sudo apt-get install -y qemu-guest-agent && sudo systemctl restart "
            "qemu-guest-agent. If names do not resolve there, declare swarm:os.dns: `up` then installs the agent"
        )
        return Finding(f"guest agent of {name}", str(error), fix)
    return Finding(f"guest agent of {name}")
