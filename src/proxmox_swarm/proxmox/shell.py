"""Connect to a Proxmox VE host over SSH, in the same way as the Pulumi provider does to upload first-boot files.

The provider (bpg, proxmox/ssh/client.go) tries the agent, then one key, then a password. It reads no ~/.ssh/config and
no other key file. It refuses a changed host key and trusts an unknown one.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import asyncssh

from proxmox_swarm.host.ssh.credentials import known_hosts
from proxmox_swarm.host.ssh.loop import call
from proxmox_swarm.proxmox.api.client import Ask, ProxmoxError
from proxmox_swarm.proxmox.api.transport import ANSWER_TIMEOUT, CONNECT_TIMEOUT
from proxmox_swarm.settings.model import Settings

_LOGIN_TIMEOUT = 20.0


class SshError(ProxmoxError):
    """An SSH login or command on a Proxmox VE host failed. ``fix`` tells the user what to do."""

    def __init__(self, problem: str, fix: str = "") -> None:
        super().__init__(problem)
        self.fix = fix


class KeyRefused(SshError):
    """The host is reachable but rejected all SSH credentials."""


@dataclass(frozen=True)
class Login:
    """The provider's SSH credentials."""

    user: str
    #: the SSH agent's socket; empty if the provider does not use an agent
    agent: str = ""
    key: str = field(default="", repr=False)
    password: str = field(default="", repr=False)
    #: the file that the key was read from, if known
    key_file: str = ""

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Login:
        """Read the credentials from the environment as the provider does (bpg, proxmoxtf/provider/provider.go)."""

        def variable(name: str) -> str:
            return environment.get(f"PROXMOX_VE_{name}") or environment.get(f"PM_VE_{name}", "")

        by_password = not variable("API_TOKEN")
        uses_agent = variable("SSH_AGENT").lower() in ("true", "1")
        return cls(
            user=variable("SSH_USERNAME") or (variable("USERNAME").partition("@")[0] if by_password else ""),
            agent=(environment.get("SSH_AUTH_SOCK") or variable("SSH_AUTH_SOCK")) if uses_agent else "",
            key=variable("SSH_PRIVATE_KEY"),
            password=variable("SSH_PASSWORD") or (variable("PASSWORD") if by_password else ""),
            key_file=environment.get("PROXMOX_SWARM_SSH_KEY", ""),
        )


@dataclass(frozen=True)
class Shell:
    """The SSH server of one Proxmox VE host. Each call opens a new connection, and raises SshError on failure."""

    address: str
    port: int
    login: Login

    @classmethod
    def of(cls, settings: Settings, host: str, ask: Ask | None = None) -> Shell:
        """Return a host's shell. Like the provider, this gets the address from the API unless the settings have ``ssh``."""
        address, port = settings.proxmox.hosts[host].ssh or (_listed_address(host, ask) if ask else host, 22)
        return cls(address, port, Login.of(os.environ))

    @property
    def known_as(self) -> str:
        """The host's name in known_hosts."""
        return self.address if self.port == 22 else f"[{self.address}]:{self.port}"

    def copy_key(self) -> list[str]:
        """Return the command that installs our public key on the host. It prompts for the user's password."""
        key = ["-i", self.login.key_file] if self.login.key and self.login.key_file else []
        port = ["-p", str(self.port)] if self.port != 22 else []
        return ["ssh-copy-id", *key, *port, f"{self.login.user}@{self.address}"]

    def log_in(self) -> asyncssh.SSHKey | None:
        """Log in and out. Returns the host's key if known_hosts does not have it yet."""

        async def work() -> asyncssh.SSHKey | None:
            async with self._connection() as connection:
                return None if self._pinned() else connection.get_server_host_key()

        return call(work())

    def run(self, *argv: str, stdin: str = "") -> str:
        """Run a command and return its output. Raises SshError if it fails."""

        async def work() -> asyncssh.SSHCompletedProcess:
            async with self._connection() as connection:
                source: dict[str, Any] = {"input": stdin} if stdin else {"stdin": asyncssh.DEVNULL}
                return await connection.run(shlex.join(argv), timeout=ANSWER_TIMEOUT, errors="replace", **source)

        result = call(work())
        if result.exit_status != 0:
            last = str(result.stderr).strip().rpartition("\n")[2]
            raise SshError(f"`{argv[0]}` as {self.login.user} exited with status {result.exit_status}: {last}")
        return str(result.stdout)

    def arp(self, bridge: str, vlan: int | None, addresses: Sequence[str]) -> dict[str, str]:
        """Return the MAC address of each address that replies to ARP on a bridge and VLAN. Requires root."""
        script = Path(__file__).with_name("arp_probe.py").read_text()
        output = self.run("python3", "-", "arp-probe", bridge, str(vlan or 0), *addresses, stdin=script)
        lines = (line.partition(" ") for line in output.splitlines())
        return {address: mac for address, _, mac in lines if address in addresses}

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[asyncssh.SSHClientConnection]:
        server = f"{self.address}:{self.port}"
        if not self.login.user:
            raise SshError("no SSH user is configured", "set PROXMOX_VE_SSH_USERNAME, or run `proxmox-swarm setup`")
        tried: list[str] = []
        try:
            async with aclosing(self._credentials()) as credentials:
                async for name, options in credentials:
                    try:
                        connection = await self._connect(options)
                    except asyncssh.PermissionDenied:
                        tried.append(name)
                        continue
                    async with connection:
                        yield connection
                    return
        except asyncssh.HostKeyNotVerifiable:
            raise SshError(
                f"the host key of {server} does not match the key in {known_hosts()}",
                f"if the host was reinstalled, run `{shlex.join(['ssh-keygen', '-R', self.known_as])}`",
            ) from None
        except (OSError, asyncssh.Error) as error:
            raise SshError(
                f"{server}: {str(error) or 'timed out'}",
                "open that port for this machine, or correct the host's `ssh` under proxmox.hosts",
            ) from None
        if not tried:
            raise SshError(
                "no SSH key is available",
                "load a key with `ssh-add` and set PROXMOX_VE_SSH_AGENT=true, or unset that variable and set "
                "PROXMOX_SWARM_SSH_KEY",
            )
        raise KeyRefused(f"{server} rejected {' and '.join(tried)} for {self.login.user}", shlex.join(self.copy_key()))

    async def _credentials(self) -> AsyncGenerator[tuple[str, dict[str, Any]], None]:
        """Yield the description and the connection options of each login method."""
        if self.login.agent:
            async with asyncssh.SSHAgentClient(self.login.agent) as agent:
                try:
                    keys = await agent.get_keys()
                except (OSError, ValueError):  # the agent is no longer running
                    keys = []
                if keys:
                    yield "the keys of the SSH agent", {"client_keys": keys}
        if self.login.key:
            name = f"the key {self.login.key_file or 'in PROXMOX_VE_SSH_PRIVATE_KEY'}"
            try:
                key = asyncssh.import_private_key(self.login.key)
            except ValueError as error:
                raise SshError(
                    f"{name} cannot be read: {error}", "use a key without a passphrase, or an agent"
                ) from None
            yield name, {"client_keys": [key]}
        if self.login.password:
            yield "the password", {"client_keys": None, "password": self.login.password}

    async def _connect(self, options: Mapping[str, Any]) -> asyncssh.SSHClientConnection:
        pinned = self._pinned()
        link = await asyncio.to_thread(socket.create_connection, (self.address, self.port), CONNECT_TIMEOUT)
        return await asyncssh.connect(
            self.address, self.port, sock=link, username=self.login.user, known_hosts=pinned, config=None,
            agent_path=None, gss_host=None, kbdint_auth=False, connect_timeout=_LOGIN_TIMEOUT, **options,
        )  # fmt: skip

    def _pinned(self) -> Any:
        """Return this host's keys from known_hosts in asyncssh's format, or None for an unknown host."""
        if not known_hosts().exists():
            return None
        try:
            keys = asyncssh.match_known_hosts(str(known_hosts()), self.known_as, "", None)
        except ValueError as error:
            raise SshError(f"{known_hosts()} cannot be read: {error}", "correct or remove that line") from None
        return keys if any(keys) else None


def _listed_address(host: str, ask: Ask) -> str:
    """Return the address that the provider would choose among a host's interfaces, or the host's name."""
    try:
        listed = sorted(ask(f"nodes/{host}/network"), key=lambda entry: int(entry.get("priority", 0)))
    except ProxmoxError:
        return host
    choices = (("address", "gateway"), ("address6", "gateway6"), ("address", "address"))
    found = (entry[key] for key, needed in choices for entry in listed if key in entry and needed in entry)
    return str(next(found, host)).partition("/")[0]
