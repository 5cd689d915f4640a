"""The ``lab`` command."""

from __future__ import annotations

import json
import os
import signal
import sys
from typing import Annotated, Any

import typer

from proxmox_swarm.lab import fault_cli, host_cli
from proxmox_swarm.lab.control import ControlError, NotRunningError
from proxmox_swarm.lab.image import ImageError
from proxmox_swarm.lab.lab import Lab
from proxmox_swarm.lab.namespace import LabError
from proxmox_swarm.lab.prerequisites import PrerequisiteError

app = typer.Typer(no_args_is_help=True, add_completion=False, help=__doc__, pretty_exceptions_enable=False)
app.add_typer(fault_cli.app, name="fault")
app.add_typer(host_cli.app, name="host")


def _say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def _fail(error: Exception, status: int = 1) -> typer.Exit:
    _say(f"lab: {error}")
    return typer.Exit(status)


Kernel = Annotated[str | None, typer.Option(help="`full`: the nodes have a kernel of their own, with IPVS and ESP.")]
Machines = Annotated[str | None, typer.Option(help="`qemu`: real VMs from a stock image, instead of `containers`.")]
Pve = Annotated[str | None, typer.Option(help="The version of Proxmox VE to emulate: 9 (default) or 8.4.")]


@app.command()
def up(kernel: Kernel = None, machines: Machines = None, pve: Pve = None) -> None:
    """Start the lab; harmless when it runs."""
    try:
        Lab().up(_say, kernel, machines=machines, pve=pve)
    except (LabError, ImageError, PrerequisiteError, NotRunningError, ControlError, OSError) as error:
        raise _fail(error) from error


@app.command()
def status(as_json: Annotated[bool, typer.Option("--json", help="As JSON.")] = False) -> None:
    """Say what runs; exit status 1 when the lab does not."""
    lab = Lab()
    try:
        found = lab.status()
    except (NotRunningError, ControlError, TimeoutError) as error:
        raise _fail(error) from error
    if as_json:
        print(json.dumps(found, indent=2))
        return
    up_hosts = [name for name, host in found["hosts"].items() if host["up"]]
    print(f"lab       up in {lab.paths.root}, hosts {', '.join(up_hosts)}")
    rows = [_row(m) for m in found["machines"]]
    _table(["VMID", "NAME", "HOST", "STATE", "TAGS"], rows)
    if bare := found.get("bareHosts"):
        rows = [[host["name"], host["address"], host["user"], "on" if host["on"] else "off"] for host in bare]
        _table(["BARE HOST", "ADDRESS", "USER", "POWER"], rows)


def _row(machine: dict[str, Any]) -> list[str]:
    state = machine["status"] + (f" ({machine['lock']})" if machine["lock"] else "")
    return [str(machine["vmid"]), machine["name"], machine["host"], state, machine["tags"] or ""]


def _table(heads: list[str], rows: list[list[str]]) -> None:
    widths = [max(len(r[i]) for r in [heads, *rows]) for i in range(len(heads))]
    for row in [heads, *rows]:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


@app.command("exec", context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def execute(context: typer.Context) -> None:
    """Run a command inside the lab's network: lab exec -- CMD ARGUMENTS."""
    if not context.args:
        raise _fail(LabError("say what to run: lab exec -- CMD"), 2)
    lab = Lab()
    try:
        command, environment = lab.command(context.args), lab.environment()
    except (NotRunningError, OSError) as error:
        raise _fail(error, 125) from error
    sys.stdout.flush()
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # a script's `&` ignores it, and Pulumi then waits for its plugins
    os.execvpe(command[0], command, environment)  # noqa: S606 - no shell


@app.command()
def down(
    purge: Annotated[bool, typer.Option("--purge", help="Delete machines, disks and stacks' state too.")] = False,
) -> None:
    """End the lab: nothing is left running or mounted; harmless when it does not run."""
    try:
        ran = Lab().down(purge)
    except (LabError, OSError) as error:
        raise _fail(error) from error
    _say("lab       down" if ran else "lab       was not running")


@app.command()
def suspend() -> None:
    """End a lab of real VMs and keep their memory, so that `lab up` resumes them without a boot."""
    try:
        Lab().suspend()
    except (LabError, NotRunningError, OSError) as error:
        raise _fail(error) from error
    _say("lab       suspended")


@app.command()
def images(
    names: Annotated[
        list[str] | None, typer.Argument(help="As in stacks: nginx:1.30.7-alpine. None: list them.")
    ] = None,
) -> None:
    """Put images into the lab's registry under their public names, from where its nodes pull them."""
    from proxmox_swarm.lab import registry

    if not names:
        print("\n".join(registry.known()))
        return
    try:
        unknown = registry.ensure(names, Lab().paths.registry, _say)
    except (ImageError, OSError) as error:
        raise _fail(error) from error
    if unknown:
        raise _fail(LabError(f"the lab has no image for {', '.join(unknown)}; `lab images` lists those it has"))


@app.command()
def log(
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Wait for more.")] = False,
    api: Annotated[bool, typer.Option("--api", help="The record of API requests instead.")] = False,
) -> None:
    """Show the lab's log."""
    paths = Lab().paths
    path = paths.record if api else paths.log / "lab.log"
    arguments = ["tail", "-n", "+1", *(["-F"] if follow else []), str(path)]
    os.execvp(arguments[0], arguments)  # noqa: S606


def main() -> None:
    """Run the command, as root: a lab is made of machines and networks. Without root, by sudo."""
    if os.geteuid() != 0 and not {"--help", "-h"} & set(sys.argv):
        keep = "--preserve-env=PATH,XDG_CACHE_HOME,PROXMOX_SWARM_LAB,PROXMOX_SWARM_DEBUG"
        command = ["sudo", keep, sys.executable, "-m", "proxmox_swarm.lab.cli", *sys.argv[1:]]
        try:
            os.execvp(command[0], command)  # noqa: S606 - no shell
        except FileNotFoundError:
            sys.exit("lab: run this as root: a lab is made of machines and networks, and there is no sudo here")
    app()


if __name__ == "__main__":
    main()
