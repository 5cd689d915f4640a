"""Build a stack's environment from the shell, the stack's environment file and the toolchain.

Commands modify ``os.environ`` itself, because code in this process also reads it, such as the Proxmox VE client.
"""

from __future__ import annotations

import io
import os
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, MutableMapping
from pathlib import Path
from typing import TYPE_CHECKING

from dotenv.parser import Binding, parse_stream
from dotenv.variables import parse_variables

from proxmox_swarm import toolchain
from proxmox_swarm.common import atomic, hints
from proxmox_swarm.common.default_stack import config_home
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form
from proxmox_swarm.runner import backend_url

if TYPE_CHECKING:
    from proxmox_swarm.runner.stack import Stack

#: Pulumi's default would create only a few VMs at a time, although most of that time is spent waiting.
PARALLEL = "16"
#: Groups of alternative variables. If the shell sets one variable of a group, the file's values for it are ignored.
#: PROXMOX_VE_PASSWORD is not listed: it is no login without a user name, and `setup` reads root's password from it.
ALTERNATIVES = (
    ("PULUMI_CONFIG_PASSPHRASE", "PULUMI_CONFIG_PASSPHRASE_FILE"),
    ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME"),
)

#: Variables that configure how the Proxmox VE provider (bpg) logs in to the Proxmox VE hosts over SSH.
_PROVIDER_SSH_VARIABLES = ("PROXMOX_VE_SSH_AGENT", "PROXMOX_VE_SSH_PRIVATE_KEY", "PROXMOX_VE_SSH_PASSWORD")


def use_environment(stack: str, environment: MutableMapping[str, str]) -> None:
    """Add the variables of the stack's environment file that are not set. Raises CommandError for an invalid file.

    Reads no file in the lab, where ``lab exec`` provides a complete environment for its file backend.
    """
    if stack == hints.LAB or hints.in_lab():
        if hints.in_lab() and not environment.get(backend_url.URL, "file://").startswith("file://"):
            backend_url.prepare(environment)
        return
    file = environment_file(stack)
    if file.exists():
        _require_valid(file)
        overridden = {name for group in ALTERNATIVES if any(other in environment for other in group) for name in group}
        for name, value in stored_variables(stack).items():
            if name not in overridden:
                environment.setdefault(name, value)
        _use_key_for_hosts(environment)
    backend_url.prepare(environment)


def _use_key_for_hosts(environment: MutableMapping[str, str]) -> None:
    """Give the Proxmox VE provider the nodes' private key, unless it already has SSH credentials."""
    key = environment.get("PROXMOX_SWARM_SSH_KEY")
    if key and not any(name in environment for name in _PROVIDER_SSH_VARIABLES) and Path(key).is_file():
        environment["PROXMOX_VE_SSH_PRIVATE_KEY"] = Path(key).read_text()


def environment_file(stack: str) -> Path:
    """Return the path of a stack's environment file."""
    return config_home() / f"{stack}.env"


def save_variables(stack: str, values: Mapping[str, str]) -> Path:
    """Set variables in the stack's private environment file, keeping its other lines."""
    file = environment_file(stack)
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    text = _text(file)
    for name, value in values.items():
        text = _with_variable(text, name, value)
    atomic.write(file, text, mode=atomic.PRIVATE)
    return file


def _with_variable(text: str, name: str, value: str) -> str:
    """Return the text of an environment file with each definition of a variable replaced, or with one appended."""
    escaped = value.replace("\\", "\\\\").replace("'", "\\'")
    line, entries = f"{name}='{escaped}'\n", _entries(text)
    if not any(entry.key == name for entry in entries):
        return f"{text}\n{line}" if text and not text.endswith("\n") else text + line
    # The text of an entry starts with the blank lines before it.
    parts = ((entry.key, entry.original.string) for entry in entries)
    return "".join(old.removesuffix(old.lstrip()) + line if key == name else old for key, old in parts)


def stored_variables(stack: str) -> dict[str, str]:
    """Return the variables in the stack's environment file, or {} if it does not exist. Raises CommandError.

    ``${NAME}`` is expanded except in single quotes. ``dotenv_values`` expands it there too, which changes passwords.
    """
    values: dict[str, str] = {}
    for entry in _entries(_text(environment_file(stack))):
        if entry.key is None or entry.value is None:
            continue
        if entry.original.string.partition("=")[2].lstrip().startswith("'"):
            values[entry.key] = entry.value
        else:
            known = {**os.environ, **values}
            values[entry.key] = "".join(part.resolve(known) for part in parse_variables(entry.value))
    return values


def _text(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8")
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise CommandError(f"{file} cannot be read: {error.strerror}") from None
    except UnicodeDecodeError as error:
        line = error.object[: error.start].count(b"\n") + 1
        raise CommandError(f"{file} is not UTF-8: line {line} has another encoding. Save the file as UTF-8") from None


def _entries(text: str) -> list[Binding]:
    return list(parse_stream(io.StringIO(text)))


def _require_valid(file: Path) -> None:
    if file.stat().st_mode & 0o077:
        raise CommandError(
            f"{file} contains credentials, and other users can read it. Run `chmod 600 {file}` and retry"
        )
    # python-dotenv skips lines that it cannot parse, so a typo would only be noticed much later.
    invalid_lines = [
        str(entry.original.line) for entry in _entries(_text(file)) if entry.error or (entry.key and not entry.value)
    ]
    if invalid_lines:
        raise CommandError(
            f"{file} has invalid syntax on {form(invalid_lines, 'line')} {', '.join(invalid_lines)}. "
            "Write each line as NAME=value"
        )


def use_tools(
    environment: MutableMapping[str, str], say: Callable[[str], None] | None = None, *, to_run: str | None = None
) -> toolchain.Toolchain:
    """Put Pulumi and the Docker CLI on the path. Call ``link_plugins`` on the result to install the plugins.

    Missing tools are downloaded or built if ``say`` is given, and raise CommandError otherwise. The Proxmox VE plugin
    is required only if the stack ``to_run`` uses Proxmox VE. Raises ToolchainError.
    """
    environment.setdefault("PULUMI_PARALLEL", PARALLEL)
    tools, plugin = toolchain.locate(plugin=False), False
    if tools is None or (to_run and tools.pulumi_home_plugins is None):
        from proxmox_swarm.runner.project_file import uses_proxmox  # see early_export

        plugin = to_run is not None and uses_proxmox(Path.cwd(), to_run)
        tools = toolchain.ensure(say, plugin=plugin) if say is not None else toolchain.locate(plugin=plugin)
    if tools is None:
        module = f"{sys.executable} -m proxmox_swarm.toolchain{'' if plugin else ' --no-plugin'}"
        install = "make toolchain" if hints.in_clone() else module
        raise CommandError(f"Pulumi, its plugins or the Docker CLI are not installed yet. Run `{install}`")
    if not hints.in_lab():  # `lab exec` has already put the tools on the path, after the lab's own ssh
        environment.update(tools.env())
    return tools


def open_stack(name: str, project: Path) -> Stack:
    """Open a stack to read or edit its state. Raises CommandError if the Pulumi CLI is missing.

    This uses the pinned CLI. An older one drops unknown fields from a state, such as the triggers that rebuild a VM.
    """
    from proxmox_swarm.runner.stack import Stack  # see early_export

    use_tools(os.environ)
    return Stack(name, project, os.environ)


def pulumi_home(environment: Mapping[str, str]) -> Path:
    """Return the directory in which the Pulumi CLI stores plugins and logins."""
    return Path(environment.get("PULUMI_HOME") or Path.home() / ".pulumi")


def has_proxmox_credentials(environment: Mapping[str, str]) -> bool:
    """Return whether the environment has credentials for Proxmox VE."""
    return bool(environment.get("PROXMOX_VE_API_TOKEN") or environment.get("PROXMOX_VE_USERNAME"))


def ensure_loopback() -> None:
    """Bring up the loopback interface, which Pulumi's plugins use. It is down in a new network namespace."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("127.0.0.1", 9))
        except OSError:
            result = subprocess.run(["ip", "link", "set", "lo", "up"], capture_output=True, text=True, check=False)
            if result.returncode != 0:
                raise CommandError(
                    "the loopback interface is down and Pulumi needs it: run `ip link set lo up` as root", result.stderr
                ) from None
