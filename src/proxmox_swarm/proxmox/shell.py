"""SSH to a Proxmox VE host, exactly as the provider logs in to upload first-boot files.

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
    """A login or a command on a host failed; ``fix`` is what to do about it."""

    def __init__(self, problem: str, fix: str = "") -> None:
        super().__init__(problem)
        self.fix = fix


class KeyRefused(SshError):
    """The host answered, and accepts none of the credentials."""


@dataclass(frozen=True)
class Login:
    """The provider's SSH credentials."""

    user: str
    #: the agent's socket, if the provider is to use it
    agent: str = ""
    key: str = field(default="", repr=False)
    password: str = field(default="", repr=False)
    #: where the key is from, if that is known
    key_file: str = ""

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Login:
        """As the provider reads them (bpg, proxmoxtf/provider/provider.go)."""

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
    """One host's SSH server. Each call is a login of its own, and raises SshError."""

    address: str
    port: int
    login: Login

    @classmethod
    def of(cls, settings: Settings, host: str, ask: Ask | None = None) -> Shell:
        """With the environment's credentials. Without ``ssh`` in the settings the provider asks the API for the address."""
        address, port = settings.proxmox.hosts[host].ssh or (_listed_address(host, ask) if ask else host, 22)
        return cls(address, port, Login.of(os.environ))

    @property
    def known_as(self) -> str:
        """The host's name in known_hosts."""
        return self.address if self.port == 22 else f"[{self.address}]:{self.port}"

    def copy_key(self) -> list[str]:
        """The command that gives the host our key. It asks for the user's password."""
        key = ["-i", self.login.key_file] if self.login.key and self.login.key_file else []
        port = ["-p", str(self.port)] if self.port != 22 else []
        return ["ssh-copy-id", *key, *port, f"{self.login.user}@{self.address}"]

    def log_in(self) -> asyncssh.SSHKey | None:
        """Log in and out. Returns the host's key if known_hosts does not have it yet."""

        async def work() -> asyncssh.SSHKey | None:
            async with self._connection() as connection:
                return None if self._pinned() else connection.get_server_host_key()

        return call(work())

    def run(self, *words: str, stdin: str = "") -> str:
        """The output of a command that succeeds."""

        async def work() -> asyncssh.SSHCompletedProcess:
            async with self._connection() as connection:
                source: dict[str, Any] = {"input": stdin} if stdin else {"stdin": asyncssh.DEVNULL}
                return await connection.run(shlex.join(words), timeout=ANSWER_TIMEOUT, errors="replace", **source)

        done = call(work())
        if done.exit_status != 0:
            last = str(done.stderr).strip().rpartition("\n")[2]
            raise SshError(f"`{words[0]}` as {self.login.user} ended with status {done.exit_status}: {last}")
        return str(done.stdout)

    def arp(self, bridge: str, vlan: int | None, addresses: Sequence[str]) -> dict[str, str]:
        """Those addresses that answer ARP on a bridge and VLAN, each with its MAC address. Needs root."""
        script = Path(__file__).with_name("arp_probe.py").read_text()
        printed = self.run("python3", "-", "arp-probe", bridge, str(vlan or 0), *addresses, stdin=script)
        lines = (line.partition(" ") for line in printed.splitlines())
        return {address: mac for address, _, mac in lines if address in addresses}

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[asyncssh.SSHClientConnection]:
        where = f"{self.address}:{self.port}"
        if not self.login.user:
            raise SshError("no user is named for SSH", "set PROXMOX_VE_SSH_USERNAME, or run `proxmox-swarm setup`")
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
                f"the host key of {where} is not the one in {known_hosts()}",
                f"if the host was reinstalled: {shlex.join(['ssh-keygen', '-R', self.known_as])}",
            ) from None
        except (OSError, asyncssh.Error) as error:
            raise SshError(
                f"{where}: {str(error) or 'timed out'}",
                "open that port for this machine, or correct the host's `ssh` under swarm:proxmox.hosts",
            ) from None
        if not tried:
            raise SshError(
                "there is no key to log in with",
                "load one with `ssh-add` and set PROXMOX_VE_SSH_AGENT=true, or set PROXMOX_SWARM_SSH_KEY and not that",
            )
        raise KeyRefused(f"{where} refuses {' and '.join(tried)} for {self.login.user}", shlex.join(self.copy_key()))

    async def _credentials(self) -> AsyncGenerator[tuple[str, dict[str, Any]], None]:
        """Each way to log in, with its name."""
        if self.login.agent:
            async with asyncssh.SSHAgentClient(self.login.agent) as agent:
                try:
                    keys = await agent.get_keys()
                except (OSError, ValueError):  # an agent that has ended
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
        """What known_hosts has for this host, as asyncssh takes it; None for an unknown host."""
        if not known_hosts().exists():
            return None
        try:
            found = asyncssh.match_known_hosts(str(known_hosts()), self.known_as, "", None)
        except ValueError as error:
            raise SshError(f"{known_hosts()} cannot be read: {error}", "correct or remove that line") from None
        return found if any(found) else None


def _listed_address(host: str, ask: Ask) -> str:
    """The address that the provider picks among a host's interfaces."""
    try:
        listed = sorted(ask(f"nodes/{host}/network"), key=lambda entry: int(entry.get("priority", 0)))
    except ProxmoxError:
        return host
    choices = (("address", "gateway"), ("address6", "gateway6"), ("address", "address"))
    found = (entry[key] for key, needed in choices for entry in listed if key in entry and needed in entry)
    return str(next(found, host)).partition("/")[0]
