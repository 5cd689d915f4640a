"""Nodes with their own kernel: the guest program and its channel, without QEMU."""

from __future__ import annotations

import asyncio
import base64
import socket
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from proxmox_swarm.lab.machines import AgentError, MachineError, MachineSpec
from proxmox_swarm.lab.vm import inside, machines, program
from proxmox_swarm.lab.vm.channel import Channel, ChannelClosed


def test_the_guest_program_needs_only_the_standard_library(tmp_path):
    archive = tmp_path / "program.zip"
    archive.write_bytes(base64.b64decode(program.packed()))
    code = (
        f"import sys; sys.path.insert(0, {str(archive)!r}); import proxmox_swarm.lab.vm.inside as i; print(i.__file__)"
    )
    done = subprocess.run([sys.executable, "-I", "-S", "-c", code], capture_output=True, text=True, check=False)
    assert done.stdout.startswith(str(archive)), done.stderr


async def pair(**handlers):
    ends = [await asyncio.open_connection(sock=end) for end in socket.socketpair()]
    local, remote = Channel(*ends[0], {}), Channel(*ends[1], handlers)
    return local, ends[1][1], [asyncio.create_task(end.serve()) for end in (local, remote)]


async def agent(kind):
    if kind == "slow":
        await asyncio.sleep(3600)
    if kind == "refuses":
        raise AgentError("CommandNotFound", "no such command")
    if kind == "fails":
        raise MachineError("machine 7 does not start")
    return {"said": kind}


def test_the_channel_preserves_results_and_errors():
    async def main():
        local, _, _ = await pair(agent=agent)
        slow = asyncio.create_task(local.ask("agent", kind="slow"))
        assert await local.ask("agent", kind="hello") == {"said": "hello"}
        with pytest.raises(AgentError, match="no such command") as refused:
            await local.ask("agent", kind="refuses")
        assert refused.value.kind == "CommandNotFound"
        with pytest.raises(MachineError, match="machine 7"):
            await local.ask("agent", kind="fails")
        assert not slow.done()

    asyncio.run(main())


def test_a_pending_request_fails_when_the_channel_closes():
    async def main():
        local, remote_writer, _ = await pair(agent=agent)
        waiting = asyncio.create_task(local.ask("agent", kind="slow"))
        await asyncio.sleep(0)
        remote_writer.close()
        with pytest.raises(ChannelClosed):
            await asyncio.wait_for(waiting, 5)

    asyncio.run(main())


def test_a_machine_inside_gets_the_version_of_proxmox_ve(tmp_path, monkeypatch):
    monkeypatch.setattr(inside, "VOLUMES", tmp_path)
    for module, name in ((inside, "run"), (inside, "_disk"), (machines, "_volume")):
        monkeypatch.setattr(module, name, AsyncMock())
    guest = SimpleNamespace(_machines=AsyncMock())
    channel = SimpleNamespace(ask=lambda _, **values: inside.Inside.start(guest, **values))
    host = AsyncMock(_disks={}, _images={tmp_path: 1}, boot=AsyncMock(return_value=channel))
    spec = MachineSpec(vmid=7, name="a", volume=tmp_path, image=tmp_path, nics=(), disks=(), seed={}, pve_version="8.4")
    asyncio.run(machines.VmMachines.start(host, spec))
    assert guest._machines.start.call_args.args[0].pve_version == "8.4"
