"""A workstation with an empty home directory that reaches an emulated Proxmox VE cluster over TLS and SSH.

Its network is a table of names and addresses. Everything else is unreachable, so no test sends anything to a LAN.
"""

from __future__ import annotations

import asyncio
import shutil
import socket
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any
from unittest import mock

import yaml
from aiohttp import web
from typer.testing import CliRunner

from proxmox_swarm.cli.main import app
from proxmox_swarm.lab.credentials import Credentials
from proxmox_swarm.lab.paths import Paths
from proxmox_swarm.lab.pve.core import Hardware
from proxmox_swarm.lab.pve.hosts.ssh import HypervisorSsh
from proxmox_swarm.lab.pve.server import Server
from proxmox_swarm.lab.pve.state import HOSTS
from proxmox_swarm.proxmox.api.first_login import fingerprint_of
from proxmox_swarm.proxmox.doctor import examine
from proxmox_swarm.proxmox.survey import bracketed
from proxmox_swarm.runner.environment import stored_variables
from proxmox_swarm.settings import load, read_stack_file
from tests.unit.lab.pve.support import GIB, IMAGE_SHA, IMAGE_URL, SCHEMA, SECRET, TOKEN_ID, Api, Cluster, Topology

PASSWORD = "correct horse"
IMAGE = {"url": IMAGE_URL, "sha512": IMAGE_SHA, "size": 3}
#: The hosts' network is loopback here, which nodes cannot use.
NETWORK = {
    "image": IMAGE,
    "subnet": "192.168.2.0/24",
    "gateway": "192.168.2.1",
}


#: The lab's hosts, with memory that does not depend on the machine that tests run on.
LAB = Topology(dict.fromkeys(HOSTS, Hardware(memory={"total": 64 * GIB, "used": 4 * GIB})))


class Machine:
    """A workstation with an empty home directory and access to a Proxmox VE cluster."""

    def __init__(self, api: Api, ssh: HypervisorSsh, routes: dict[str, str], folder: Path) -> None:
        self.api, self.ssh, self.folder = api, ssh, folder
        #: maps each name or address to its host
        self.routes = routes
        self.host = f"{bracketed(next(iter(routes)))}:8006"

    async def command(self, *words: str, typed: str | None = None) -> Any:
        """Run a command and discard its changes to the environment, as if it were a separate process."""
        # This workstation has no Pulumi. tests/contract/test_plain_pulumi.py creates stacks with the real one.
        with mock.patch.dict("os.environ"), mock.patch("proxmox_swarm.setup.wizard.create_stack"):
            return await asyncio.to_thread(lambda: CliRunner().invoke(app, words, input=typed))

    async def doctor(self) -> Any:
        return await self.command("doctor", "--stack", "prod")

    async def setup_interactive(self, *lines: str) -> Any:
        """Run `setup` interactively with these input lines."""
        with mock.patch("proxmox_swarm.setup.answers.sys"):
            return await self.command("setup", typed="\n".join(lines) + "\n")

    async def setup(self, *words: str, **answers: Any) -> Any:
        """Run `setup` with these answers in addition to the required ones."""
        fingerprint = await asyncio.to_thread(fingerprint_of, f"https://{self.host}")
        file = self.folder / "answers.yaml"
        given = {"host": self.host, "fingerprint": fingerprint, "password": PASSWORD, **NETWORK, **answers}
        file.write_text(yaml.safe_dump({key: value for key, value in given.items() if value is not None}))
        file.chmod(0o600)
        return await self.command("setup", "--answers", str(file), *words)

    def settings(self) -> Any:
        file = self.folder / "Pulumi.prod.yaml"
        return load(read_stack_file(file, "swarm"), project="swarm", stack="prod", base=self.folder)

    def saved_variables(self) -> dict[str, str]:
        return dict(stored_variables("prod"))

    async def findings(self, token: str) -> dict[str, str]:
        """The problems that `doctor` finds with this token, which has only its granted privileges."""
        root, self.api.headers = self.api.headers, {"Authorization": f"PVEAPIToken={token}"}
        loop = asyncio.get_running_loop()

        def ask(path: str, /, **parameters: str) -> Any:
            return asyncio.run_coroutine_threadsafe(self.api.get(path, **parameters), loop).result()

        try:
            found = await asyncio.to_thread(lambda: list(examine(self.settings(), "9.2.1", ask)))
        finally:
            self.api.headers = root
        return {finding.what: finding.problem for finding in found if finding.problem}

    async def pools(self, token: str) -> list[str]:
        """The resource pools that a token can see."""
        root, self.api.headers = self.api.headers, {"Authorization": f"PVEAPIToken={token}"}
        found = await self.api.get("pools")
        self.api.headers = root
        return [pool["poolid"] for pool in found]


def run(folder: Path, scenario: Callable[[Machine], Awaitable[None]], topology: Topology = LAB) -> None:
    """Run a scenario on the workstation, whose project is the current directory."""
    paths = Paths(folder / "lab")
    paths.make()
    addresses = {host: topology.addresses.get(host, f"127.0.0.{n}") for n, host in enumerate(topology.hosts, 1)}
    credentials = Credentials(paths, addresses)
    credentials.ensure()
    keys = Path.home() / ".ssh"
    keys.mkdir(mode=0o700)
    shutil.copy(paths.identity, keys / "id_ed25519")
    pins = (
        f"{address} {credentials.host_key(host).with_suffix('.pub').read_text()}" for host, address in addresses.items()
    )
    (keys / "known_hosts").write_text("".join(pins))
    routes = {address: host for host, address in addresses.items()}
    for host, hardware in topology.hosts.items():
        interfaces = hardware.network if hardware else ()
        routes |= {entry["cidr"].partition("/")[0]: host for entry in interfaces if "cidr" in entry}
    ports: dict[tuple[str | None, int], tuple[str, int]] = {}
    resolve = socket.getaddrinfo

    def route(name: str, port: int, *arguments: Any, **options: Any) -> Any:
        if options.get("flags") == socket.AI_NUMERICHOST:  # only parses
            return resolve(name, port, *arguments, **options)
        if target := ports.get((routes.get(name), port)):
            return resolve(*target, type=socket.SOCK_STREAM)
        if name == "127.0.0.1" and port not in (22, 8006):  # a server that the test has started
            return resolve(name, port, type=socket.SOCK_STREAM)
        raise OSError(f"no route to {name}")

    async def serve(api: Api) -> None:
        api.pve.certificates = {"pve-root-ca.pem": paths.ca.read_text()}
        listening = {host: f"127.0.0.{n}" for n, host in enumerate(topology.hosts, 1)}
        with mock.patch.object(api.pve, "addresses", listening):
            server = Server(api.pve, SCHEMA, TOKEN_ID, SECRET, PASSWORD)
            ssh = HypervisorSsh(api.pve, credentials.host_key, credentials.public_key)
        async with AsyncExitStack() as stack:
            runner = web.AppRunner(server.app(), shutdown_timeout=0.1)
            await runner.setup()
            stack.push_async_callback(runner.cleanup)
            await ssh.start(port=0)
            stack.push_async_callback(ssh.close)
            for (host, address), port in zip(listening.items(), ssh.ports(), strict=True):
                await web.TCPSite(runner, address, 0, ssl_context=server.tls(credentials, host)).start()
                ports.update({(host, 22): (address, port), (host, 8006): runner.addresses[-1]})
            stack.enter_context(mock.patch("socket.getaddrinfo", route))
            await scenario(Machine(api, ssh, routes, Path.cwd()))

    with mock.patch.dict("os.environ"):
        Cluster(folder, topology).run(serve)
