"""Build a stack's environment from the shell, the stack's environment file and the toolchain.

The program reads it in this process too, Proxmox VE's credentials for one, so it is this process's own that is completed.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, MutableMapping
from pathlib import Path

from dotenv import dotenv_values, set_key
from dotenv.parser import parse_stream

from proxmox_swarm import toolchain
from proxmox_swarm.common import hints
from proxmox_swarm.common.default_stack import config_home
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import backend_url
from proxmox_swarm.runner.project_file import uses_proxmox
from proxmox_swarm.runner.stack import Stack

#: Machines are waited for most of the time: Pulumi's own default would have a few of them made at once.
PARALLEL = "16"
#: Variables that say the same thing: where the shell has one of them, none of the others is taken from the file.
#: PROXMOX_VE_PASSWORD is not among them: without a user name it is no login, and `setup` reads root's password there.
ALTERNATIVES = (
    ("PULUMI_CONFIG_PASSPHRASE", "PULUMI_CONFIG_PASSPHRASE_FILE"),
    ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME"),
)

#: Any of these says how bpg's provider logs in to the hosts.
_FOR_HOSTS = ("PROXMOX_VE_SSH_AGENT", "PROXMOX_VE_SSH_PRIVATE_KEY", "PROXMOX_VE_SSH_PASSWORD")


def use_environment(stack: str, environment: MutableMapping[str, str]) -> None:
    """Add the variables of the stack's environment file that are not set. Raises CommandError for an invalid file.

    ``lab exec`` has made an environment that is complete.
    """
    if stack == hints.LAB or hints.in_lab():
        return
    file = environment_file(stack)
    if file.exists():
        said = {name for group in ALTERNATIVES if any(other in environment for other in group) for name in group}
        for name, value in _read(file).items():
            if name not in said:
                environment.setdefault(name, value)
        _use_key_for_hosts(environment)
    backend_url.prepare(environment)


def _use_key_for_hosts(environment: MutableMapping[str, str]) -> None:
    """Without an SSH agent, give the Proxmox VE provider the nodes' private key."""
    key = environment.get("PROXMOX_SWARM_SSH_KEY")
    if key and not any(name in environment for name in _FOR_HOSTS) and Path(key).is_file():
        environment["PROXMOX_VE_SSH_PRIVATE_KEY"] = Path(key).read_text()


def environment_file(stack: str) -> Path:
    """The path of a stack's environment file."""
    return config_home() / f"{stack}.env"


def save_variables(stack: str, values: Mapping[str, str]) -> Path:
    """Set variables in the stack's private environment file, keeping its other lines."""
    file = environment_file(stack)
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    file.touch(mode=0o600)
    file.chmod(0o600)
    for name, value in values.items():
        set_key(file, name, value)
    return file


def _read(file: Path) -> dict[str, str]:
    if file.stat().st_mode & 0o077:
        raise CommandError(f"{file} holds credentials, and others can read it. Run `chmod 600 {file}`, then this again")
    with file.open() as stream:
        # The library passes over what it cannot read, and a misspelt line would be missed much later.
        bad = [
            str(entry.original.line) for entry in parse_stream(stream) if entry.error or (entry.key and not entry.value)
        ]
    if bad:
        raise CommandError(f"{file} has to say NAME=value on each line; it does not on line {', '.join(bad)}")
    return {name: value for name, value in dotenv_values(file).items() if value is not None}


def use_tools(
    environment: MutableMapping[str, str], say: Callable[[str], None] | None = None, *, to_run: str | None = None
) -> toolchain.Toolchain:
    """Put Pulumi and the Docker CLI on the path. Call ``link_plugins`` on the result to install the plugins.

    With ``say`` they are downloaded or built where they are missing, else that is a CommandError. Raises ToolchainError.
    The Proxmox VE plugin is required only for the stack ``to_run``, and only if that uses Proxmox VE.
    """
    environment.setdefault("PULUMI_PARALLEL", PARALLEL)
    tools, plugin = toolchain.locate(plugin=False), False
    if tools is None or (to_run and tools.pulumi_home_plugins is None):
        plugin = to_run is not None and uses_proxmox(Path.cwd(), to_run)
        tools = toolchain.ensure(say, plugin=plugin) if say is not None else toolchain.locate(plugin=plugin)
    if tools is None:
        module = f"{sys.executable} -m proxmox_swarm.toolchain{'' if plugin else ' --no-plugin'}"
        install = "make toolchain" if Path("Makefile").exists() else module
        raise CommandError(f"Pulumi, its plugins or the Docker CLI are not here yet. Run `{install}`")
    if not hints.in_lab():  # `lab exec` has them on its path, behind the lab's own ssh
        environment.update(tools.env())
    return tools


def open_stack(name: str, project: Path) -> Stack:
    """Open a stack to read or edit its state. Raises CommandError if the Pulumi CLI is missing.

    An older CLI drops what it does not know from a state, such as the triggers that rebuild a VM.
    """
    use_tools(os.environ)
    return Stack(name, project, os.environ)


def pulumi_home(environment: Mapping[str, str]) -> Path:
    """Where the CLI keeps plugins and logins."""
    return Path(environment.get("PULUMI_HOME") or Path.home() / ".pulumi")


def has_proxmox_credentials(environment: Mapping[str, str]) -> bool:
    """Whether the environment has credentials for Proxmox VE."""
    return bool(environment.get("PROXMOX_VE_API_TOKEN") or environment.get("PROXMOX_VE_USERNAME"))


def ensure_loopback() -> None:
    """Pulumi and its plugins talk over 127.0.0.1, which is down in a fresh network namespace. Bring it up if we may."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("127.0.0.1", 9))
        except OSError:
            done = subprocess.run(["ip", "link", "set", "lo", "up"], capture_output=True, text=True, check=False)
            if done.returncode != 0:
                raise CommandError(
                    "the loopback interface is down and Pulumi needs it: run `ip link set lo up` as root", done.stderr
                ) from None
