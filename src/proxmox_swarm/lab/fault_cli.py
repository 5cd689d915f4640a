"""The ``lab fault`` commands."""

from __future__ import annotations

import sys
from typing import Annotated, Any

import typer

from proxmox_swarm.lab.control import ControlError, NotRunningError
from proxmox_swarm.lab.lab import Lab
from proxmox_swarm.lab.pve.faults import DEFAULTS

app = typer.Typer(no_args_is_help=True, help="Faults on request, for tests.")

Task = Annotated[str, typer.Option(help="Task type of Proxmox VE, such as qmstart; * for all.")]
Host = Annotated[str, typer.Option("--host", help="Host name; * for all.")]
Count = Annotated[int, typer.Option(help="How many tasks.")]
Nic = Annotated[int | None, typer.Option(help="Only this NIC.")]


def _faults() -> Any:
    return Lab().faults


@app.command("fail")
def fault_fail(message: str, task: Task = "*", host: Host = "*", count: Count = 1) -> None:
    """The next tasks fail with this message."""
    _run(lambda: _faults().add("fail", task, host, count, message=message))


@app.command("lock-timeout")
def fault_lock_timeout(task: Task = "*", host: Host = "*", count: Count = 1) -> None:
    """The next tasks fail because the VM's lock is not to be had."""
    _run(lambda: _faults().add("lock-timeout", task, host, count))


@app.command("slow")
def fault_slow(seconds: float, task: Task = "*", host: Host = "*", count: Count = 1) -> None:
    """The next tasks take longer."""
    _run(lambda: _faults().add("slow", task, host, count, seconds=seconds))


@app.command("api-down")
def fault_api_down(host: str) -> None:
    """A host's API answers nothing until cleared."""
    _run(lambda: _faults().add("api-down", host=host))


@app.command("host-down")
def fault_host_down(host: str) -> None:
    """A host loses its power, and its machines with it, until host-up or cleared."""
    _run(lambda: _faults().add("host-down", host=host))


@app.command("host-lost")
def fault_host_lost(host: str) -> None:
    """A host is gone for good: no power, taken out of the Proxmox VE cluster, its machines and disks with it."""
    _run(lambda: _faults().add("host-lost", host=host))


@app.command("maintenance")
def fault_maintenance(host: str) -> None:
    """A host is in maintenance: HA migrates its machines away, until host-up or cleared."""
    _run(lambda: _faults().add("maintenance", host=host))


@app.command("storage-offline")
def fault_storage_offline(
    storage: Annotated[str, typer.Argument(help="An unknown name adds an NFS storage.")] = DEFAULTS["storage-offline"],
    host: Host = "*",
    seconds: Annotated[float, typer.Option(help="How long each attempt to activate it takes.")] = 10.0,
) -> None:
    """A storage is enabled but not active, until cleared."""
    _run(lambda: _faults().add("storage-offline", host=host, value=storage, seconds=seconds))


@app.command("totp")
def fault_totp() -> None:
    """Root needs a one-time code to log in, until cleared. Prints the current code."""
    from proxmox_swarm.lab.pve.rights import totp

    _run(lambda: _faults().add("totp"))
    print(totp.code())


@app.command("ssh-refused")
def fault_ssh_refused(host: Host = "*") -> None:
    """A host refuses every SSH key, until cleared."""
    _run(lambda: _faults().add("ssh-refused", host=host))


@app.command("stale-address")
def fault_stale_address(host: Host = "*") -> None:
    """The cluster's status gives an address that the host no longer has, until cleared."""
    _run(lambda: _faults().add("stale-address", host=host))


@app.command("stale-certificate")
def fault_stale_certificate(host: Host = "*") -> None:
    """A host's certificate has its former address in place of the current one, until cleared."""
    _run(lambda: _faults().add("stale-certificate", host=host))


@app.command("name-servers")
def fault_name_servers(servers: Annotated[str, typer.Argument()] = DEFAULTS["name-servers"], host: Host = "*") -> None:
    """A host has these name servers, separated by spaces, until cleared. Guests inherit them."""
    _run(lambda: _faults().add("name-servers", host=host, value=servers))


@app.command("plain-bridge")
def fault_plain_bridge(host: Host = "*") -> None:
    """A host's bridge is not VLAN-aware, until cleared. Tagged guests work on it, as on Proxmox VE."""
    _run(lambda: _faults().add("plain-bridge", host=host))


@app.command("bridge-vids")
def fault_bridge_vids(vlans: Annotated[str, typer.Argument()] = DEFAULTS["bridge-vids"], host: Host = "*") -> None:
    """A host's bridge lists only these VLANs, such as "2 100-199", until cleared. Traffic is not filtered."""
    _run(lambda: _faults().add("bridge-vids", host=host, value=vlans))


@app.command("version")
def fault_version(version: Annotated[str, typer.Argument()] = DEFAULTS["version"]) -> None:
    """The API reports this version of Proxmox VE, until cleared."""
    _run(lambda: _faults().add("version", value=version))


@app.command("address-taken")
def fault_address_taken(address: str) -> None:
    """A device answers a host's ARP probe for this address, and nothing else, until cleared."""
    _run(lambda: _faults().add("address-taken", value=address))


@app.command("host-up")
def fault_host_up(host: str) -> None:
    """A host has power again; one that was lost comes back empty."""
    _run(lambda: _faults().host_up(host))


@app.command("crash")
def fault_crash(vmid: int) -> None:
    """A machine loses its power."""
    _run(lambda: _faults().crash(vmid))


@app.command("cut")
def fault_cut(vmid: int, nic: Nic = None) -> None:
    """A machine's network cable is pulled."""
    _run(lambda: _faults().cut(vmid, nic))


@app.command("mend")
def fault_mend(vmid: int, nic: Nic = None) -> None:
    """The cable is plugged in again."""
    _run(lambda: _faults().mend(vmid, nic))


@app.command("clear")
def fault_clear() -> None:
    """All faults end."""
    _run(lambda: _faults().clear())


def _run(action: Any) -> None:
    try:
        action()
    except (NotRunningError, ControlError, TimeoutError) as error:
        print(f"lab: {error}", file=sys.stderr, flush=True)
        raise typer.Exit(1) from error
