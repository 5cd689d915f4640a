"""The ``lab`` command."""

from __future__ import annotations

import json
import os
import signal
import sys
from typing import Annotated, Any

import typer

from proxmox_swarm.common.gc_tuning import tune_gc
from proxmox_swarm.lab import fault_cli, host_cli
from proxmox_swarm.lab.control import ControlError, NotRunningError
from proxmox_swarm.lab.image import ImageError
from proxmox_swarm.lab.lab import Lab
from proxmox_swarm.lab.namespace import LabError
from proxmox_swarm.lab.prerequisites import PrerequisiteError

app = typer.Typer(
    no_args_is_help=True,
    add_completion=False,
    help="Run an emulated Proxmox VE cluster on this computer, to try and test proxmox-swarm.",
    pretty_exceptions_enable=False,
)
app.add_typer(fault_cli.app, name="fault")
app.add_typer(host_cli.app, name="host")


def _report(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def _fail(error: Exception, status: int = 1) -> typer.Exit:
    _report(f"lab: {error}")
    return typer.Exit(status)


Kernel = Annotated[
    str | None, typer.Option(help='Set to "full" to run the nodes on a separate kernel that has IPVS and ESP.')
]
Machines = Annotated[
    str | None, typer.Option(help='Machine type: "containers" (default), or "qemu" for real VMs from a stock image.')
]
Pve = Annotated[str | None, typer.Option(help="Proxmox VE version to emulate: 9 (default) or 8.4.")]


@app.command()
def up(kernel: Kernel = None, machines: Machines = None, pve: Pve = None) -> None:
    """Start the lab, unless it is already running."""
    try:
        Lab().up(_report, kernel, machines=machines, pve=pve)
    except (LabError, ImageError, PrerequisiteError, NotRunningError, ControlError, OSError) as error:
        raise _fail(error) from error


@app.command()
def status(as_json: Annotated[bool, typer.Option("--json", help="Print the status as JSON.")] = False) -> None:
    """Show the lab's hosts and VMs.

    Exits with status 1 if the lab is not running.
    """
    lab = Lab()
    try:
        state = lab.status()
    except (NotRunningError, ControlError, TimeoutError) as error:
        raise _fail(error) from error
    if as_json:
        print(json.dumps(state, indent=2))
        return
    up_hosts = [name for name, host in state["hosts"].items() if host["up"]]
    print(f"lab       up in {lab.paths.root}, hosts {', '.join(up_hosts)}")
    rows = [_row(m) for m in state["machines"]]
    _print_table(["VMID", "NAME", "HOST", "STATE", "TAGS"], rows)
    if bare := state.get("bareHosts"):
        rows = [[host["name"], host["address"], host["user"], "on" if host["on"] else "off"] for host in bare]
        _print_table(["BARE HOST", "ADDRESS", "USER", "POWER"], rows)


def _row(machine: dict[str, Any]) -> list[str]:
    state = machine["status"] + (f" ({machine['lock']})" if machine["lock"] else "")
    return [str(machine["vmid"]), machine["name"], machine["host"], state, machine["tags"] or ""]


def _print_table(headers: list[str], rows: list[list[str]]) -> None:
    widths = [max(len(r[i]) for r in [headers, *rows]) for i in range(len(headers))]
    for row in [headers, *rows]:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


@app.command("exec", context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def execute(context: typer.Context) -> None:
    """Run a command in the lab's network.

    Example: lab exec -- docker node ls
    """
    if not context.args:
        raise _fail(LabError("no command given. Usage: lab exec -- CMD"), 2)
    lab = Lab()
    try:
        command, environment = lab.command(context.args), lab.environment()
    except (NotRunningError, OSError) as error:
        raise _fail(error, 125) from error
    sys.stdout.flush()
    # A shell ignores SIGINT in a command started with `&`. Pulumi would inherit that and wait for its plugins.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    os.execvpe(command[0], command, environment)  # noqa: S606 - no shell


@app.command()
def down(
    purge: Annotated[
        bool, typer.Option("--purge", help="Also delete the VMs, their disks and the Pulumi state.")
    ] = False,
) -> None:
    """Stop the lab and all of its processes and mounts."""
    try:
        was_running = Lab().down(purge)
    except (LabError, OSError) as error:
        raise _fail(error) from error
    _report("lab       down" if was_running else "lab       was not running")


@app.command()
def suspend() -> None:
    """Save the memory of the VMs and stop the lab.

    The next "lab up" resumes the VMs without a boot. Requires a lab that was started with --machines qemu.
    """
    try:
        Lab().suspend()
    except (LabError, NotRunningError, OSError) as error:
        raise _fail(error) from error
    _report("lab       suspended")


@app.command()
def images(
    names: Annotated[
        list[str] | None,
        typer.Argument(help="Image names as in a Compose file, such as nginx:1.30.7-alpine. Omit to list the images."),
    ] = None,
) -> None:
    """List the available images, or add images to the lab's registry.

    The nodes pull these images from the lab's registry under their Docker Hub names.
    """
    from proxmox_swarm.lab import registry

    if not names:
        print("\n".join(registry.known()))
        return
    try:
        unknown = registry.ensure(names, Lab().paths.registry, _report)
    except (ImageError, OSError) as error:
        raise _fail(error) from error
    if unknown:
        raise _fail(LabError(f"the lab has no image for {', '.join(unknown)}. Run `lab images` to list its images"))
    for name in names:
        if ":" not in name:
            print(f"added {name}:latest. If your Compose file has another tag, run `lab images {name}:TAG`")


@app.command()
def log(
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Follow the log output.")] = False,
    api: Annotated[bool, typer.Option("--api", help="Show the log of Proxmox VE API requests instead.")] = False,
) -> None:
    """Show the lab's log."""
    paths = Lab().paths
    path = paths.record if api else paths.log / "lab.log"
    arguments = ["tail", "-n", "+1", *(["-F"] if follow else []), str(path)]
    os.execvp(arguments[0], arguments)  # noqa: S606


def main() -> None:
    """Run the command as root, through sudo if necessary. Creating machines and networks requires root."""
    tune_gc()
    if os.geteuid() != 0 and not {"--help", "-h"} & set(sys.argv):
        keep = "--preserve-env=PATH,XDG_CACHE_HOME,PROXMOX_SWARM_LAB,PROXMOX_SWARM_DEBUG"
        command = ["sudo", keep, sys.executable, "-m", "proxmox_swarm.lab.cli", *sys.argv[1:]]
        try:
            os.execvp(command[0], command)  # noqa: S606 - no shell
        except FileNotFoundError:
            sys.exit("lab: creating machines and networks requires root, and sudo is not installed. Run this as root")
    app()


if __name__ == "__main__":
    main()
