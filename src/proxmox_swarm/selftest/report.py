"""Write the report: one private file without the site's names, addresses and secrets. Nothing is uploaded."""

from __future__ import annotations

import getpass
import os
import re
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.host.ssh.credentials import JUMP_VARIABLE, KEY_VARIABLE
from proxmox_swarm.proxmox.api.client import ProxmoxError, open_client
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.run import state_home
from proxmox_swarm.selftest import facts
from proxmox_swarm.selftest.anonymize import Anonymizer
from proxmox_swarm.selftest.plan import NODES, raw_stack_settings
from proxmox_swarm.settings import Settings

HEADER = "# Names, addresses and secrets are replaced. Read this file before you share it.\n"
#: Matches the names of variables and settings that contain a secret.
SECRET = re.compile(r"password|passphrase|secret|token|ticket|private_key|access_key|api_key", re.IGNORECASE)
#: Variables that name a file with a secret.
SECRET_FILES = ("PULUMI_CONFIG_PASSPHRASE_FILE", KEY_VARIABLE)
#: Sections that contain nothing site-specific, and that anonymizing would corrupt.
VERBATIM = ("workstation", "api shapes")


class Report:
    """A report on one stack. ``sections`` are written in order, and every string in them is anonymized."""

    def __init__(self, command: str, project: Path, stack: str) -> None:
        self._command = command
        self.sections: dict[str, Any] = {"command": command, "result": "failed", "workstation": facts.workstation()}
        self.names = Anonymizer()
        self.names.add_secrets(_secrets_in_environment())
        self.names.add("stack", [stack])
        self.names.add("folder", [path for path in (project.resolve(), Path.home()) if len(path.parts) > 2])
        self.names.add("file", [value for value in os.environ.values() if value.count("/") > 1 and _is_file(value)])
        self.names.add("workstation", [socket.gethostname(), socket.gethostname().partition(".")[0]])
        jump_user, _, jump_host = os.environ.get(JUMP_VARIABLE, "").rpartition("@")
        self.names.add("host", [jump_host.partition(":")[0]])
        self.names.add("user", [user().partition("@")[0], jump_user, os.environ.get("PROXMOX_VE_SSH_USERNAME")])
        with suppress(KeyError, OSError):  # a user id without a name, as in a container
            self.names.add("user", [getpass.getuser()])

    def add_settings(self, project: Path, settings: Settings) -> None:
        """Add a summary of the stack, and register its names and secrets with the anonymizer."""
        nodes, hosts = settings.vms.values(), settings.proxmox.hosts.values()
        add = self.names.add
        add("host", [*settings.proxmox.hosts, *(host.ssh[0] for host in hosts if host.ssh)])
        add("host", [urlsplit(endpoint).hostname for endpoint in settings.proxmox.endpoints])
        add("node", settings.nodes)
        add("host", [host.address for host in settings.hosts.values() if not host.address.replace(".", "").isdigit()])
        add("storage", [name for h in hosts for name in (h.datastore, h.images, h.snippets, *h.datastores)])
        add("network", [nic.network for node in nodes for nic in node.nics])
        add("bridge", [nic.bridge for node in nodes for nic in node.nics])
        add("pool", [settings.proxmox.resource_pool])
        add("group", [node.ha.group for node in nodes if node.ha])
        add("user", [settings.access.user, *(host.user for host in settings.hosts.values())])
        add("domain", settings.os.dns.search if settings.os.dns else ())
        add("image", [Path(urlsplit(settings.proxmox.image.url).path).stem])
        for name, value in _strings(raw_stack_settings(project, settings.stack)):
            self.names.add_secrets(_secrets_in(name, value))
            if "://" in value:
                with suppress(ValueError):
                    add("domain", [urlsplit(value).hostname])
        self.sections["stack"] = facts.stack(settings)

    def add_hosts(self, settings: Settings) -> None:
        """Add the hosts' facts, and register the names of their storages, bridges and guests, which errors may quote."""
        if not settings.vms:
            return
        ask = None
        with suppress(ProxmoxError):  # the preflight checks report the cause
            ask = open_client(settings.proxmox).read
            self.names.add("host", [entry["node"] for entry in ask("nodes")])
            guests = ask("cluster/resources", type="vm")
            self.names.add("guest", [g.get("name") for g in guests if not str(g.get("name")).startswith(NODES)])
            self.sections["api shapes"] = facts.shapes(settings, ask)
        self.sections["hosts"] = facts.hosts(settings, ask)
        for host in self.sections["hosts"]:
            for entry in (entry for listed in host.values() if isinstance(listed, list) for entry in listed):
                self.names.add("storage", [entry.get("storage")])
                self.names.add("bridge", [entry.get("iface")])

    def write(self, file: Path | None = None) -> Path:
        """Write the report, by default into the user's state directory, and return its path. Raises CommandError."""
        anonymized = {
            name: value if name in VERBATIM else self._anonymized(value) for name, value in self.sections.items()
        }
        text = HEADER + yaml.safe_dump(anonymized, sort_keys=False, allow_unicode=True, width=1 << 20)
        file = file or state_home() / "reports" / f"{self._command}-{time.strftime('%Y%m%d-%H%M%S')}.yaml"
        try:
            file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            file.touch(0o600)
            file.chmod(0o600)
            file.write_text(self.names.guard(text))
        except OSError as error:
            raise CommandError(f"could not write the report to {file}", str(error)) from None
        return file

    def _anonymized(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self._anonymized(inner) for name, inner in value.items()}
        if isinstance(value, list):
            return [self._anonymized(inner) for inner in value]
        if not isinstance(value, str):
            return value
        text = self.names.text(value)
        return text.splitlines() if "\n" in text else text


def write_doctor_report(stack: str, project: Path, found: Sequence[Finding], error: Exception | None = None) -> Path:
    """Write the report for the findings of ``doctor`` and the error that ended it, if any. Raises CommandError."""
    report = Report("doctor", project, stack)
    try:
        settings = last_settings(project, stack)
    except CommandError:
        # Omit the error: it quotes the settings, and their names and secrets are unknown to the anonymizer.
        report.sections["error"] = "the settings cannot be read"
        return report.write()
    report.sections["result"] = "failed" if error or any(finding.blocks for finding in found) else "passed"
    report.sections["checks"] = checks(found)
    if error is not None:
        report.sections["error"] = str(error)
    report.add_settings(project, settings)
    report.add_hosts(settings)
    return report.write()


def checks(found: Sequence[Finding]) -> list[str]:
    """Format findings as lines of a report."""
    return [f"{'WRONG' if f.blocks else 'warning'} {f.summary}" if f.problem else f"ok {f.what}" for f in found]


def _is_file(value: str) -> bool:
    return os.path.isfile(value)  # noqa: PTH113 - Path raises for a value that is too long for a path


def _secrets_in_environment() -> Iterator[str]:
    for name, value in os.environ.items():
        if name in SECRET_FILES:
            with suppress(OSError):
                yield Path(value).expanduser().read_text(errors="replace")
        else:
            yield from _secrets_in(name, value)
    yield os.environ.get("PROXMOX_VE_API_TOKEN", "").partition("=")[2]


def _secrets_in(name: str, value: str) -> Iterator[str]:
    if SECRET.search(name) and value.lower() not in ("true", "false"):
        yield value
    for password in re.findall(r"://[^/:@\s]*:([^/\s]+)@", value):
        yield from (password, unquote(password))


def _strings(value: Any, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield every string in the settings, with its dotted key path."""
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _strings(inner, f"{path}.{key}")
