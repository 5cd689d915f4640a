"""Nodes on a kernel of their own: the same as `proxmox_swarm.lab.machines.Machines`, inside one virtual machine."""

import asyncio
import dataclasses
import logging
import os
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from proxmox_swarm.lab.machines.command import run
from proxmox_swarm.lab.machines.machine import MachineError
from proxmox_swarm.lab.machines.spec import MachineSpec
from proxmox_swarm.lab.network import UNTAGGED, Network
from proxmox_swarm.lab.vm import image, program
from proxmox_swarm.lab.vm.channel import GONE, LIMIT, Channel
from proxmox_swarm.lab.vm.qemu import Qemu, saved_state

log = logging.getLogger(__name__)

BOOT_DEADLINE = 120.0
EMULATED = "tcg,thread=multi,tb-size=1024"
#: What a machine may write; the file is sparse.
VOLUME, VOLUME_SIZE = "volume.raw", "64G"


class VmMachines:
    """Starts and stops machines; the virtual machine boots when the first one is asked for, or on `boot`."""

    def __init__(self, console: Path, network: Network, on_exit: Callable[[int], None]) -> None:
        self._network = network
        self._on_exit = on_exit
        self._console = console
        self._qemu: Qemu | None = None
        self._booting: asyncio.Task[Channel] | None = None
        self._serving: asyncio.Task[None] | None = None
        self._lock = asyncio.Lock()
        self._vlans: set[int] = set()
        self._images: dict[Path, int] = {}
        #: The disks of each machine that is on.
        self._disks: dict[int, list[int]] = {}
        self._releasing = asyncio.Lock()
        self._closing = False

    async def start(self, spec: MachineSpec) -> None:
        """Returns when the machine's init runs. Raises `MachineError`."""
        if spec.vmid in self._disks:
            raise MachineError(f"machine {spec.vmid} is running already")
        disks = self._disks[spec.vmid] = []
        try:
            channel = await self.boot()
            assert self._qemu  # noqa: S101 (booted)
            await self._prepare(channel, self._qemu, spec)
            for file in (await _volume(spec.volume), *(disk.path for disk in spec.disks)):
                disks.append(await self._qemu.plug_disk(file))
            await channel.ask(
                "start",
                vmid=spec.vmid,
                name=spec.name,
                volume=disks[0],
                image=self._images[spec.image],
                nics=[dataclasses.asdict(nic) for nic in spec.nics],
                disks=[
                    {"number": number, "serial": disk.serial, "size": disk.size}
                    for number, disk in zip(disks[1:], spec.disks, strict=True)
                ],
                seed=dict(spec.seed),
            )
        except BaseException:
            await self._unplug(spec.vmid)
            raise

    async def shutdown(self, vmid: int, timeout: float) -> None:
        """Powers a machine off from inside; kills it after ``timeout`` seconds. Harmless when it is not running."""
        await self._end(vmid, "shutdown", timeout=timeout)

    async def kill(self, vmid: int) -> None:
        """Stops a machine as a power cut does. Harmless when it is not running."""
        await self._end(vmid, "kill")

    def running(self, vmid: int) -> bool:
        """Is the machine on?"""
        return vmid in self._disks

    def pid(self, vmid: int) -> int | None:
        """The process it runs in: QEMU's, for all of them."""
        return self._qemu.pid if self._qemu and self.running(vmid) else None

    async def agent(
        self, vmid: int, command: str, arguments: Mapping[str, object] | None = None, timeout: float = 5
    ) -> object:
        """What the machine's QEMU guest agent answers. Raises `AgentNotRunning`, `AgentError`."""
        channel = await self.boot()
        return await channel.ask("agent", vmid=vmid, command=command, arguments=arguments, timeout=timeout)

    async def set_link(self, vmid: int, nic: int, up: bool) -> None:
        """Plugs the cable of card ``nic`` in or out."""
        if vmid not in self._disks:
            raise MachineError(f"machine {vmid} is not running")
        await (await self.boot()).ask("set_link", vmid=vmid, nic=nic, up=up)

    async def close(self) -> None:
        """Kills every machine, and the one they run in."""
        self._closing = True
        await asyncio.gather(*(self.kill(vmid) for vmid in list(self._disks)))
        if self._qemu:
            await self._qemu.stop()

    async def boot(self) -> Channel:
        """The way to the program inside, once it runs."""
        if self._booting is None:
            self._booting = asyncio.create_task(self._boot())
        return await asyncio.shield(self._booting)

    async def _boot(self) -> Channel:
        started = time.monotonic()
        files = await asyncio.to_thread(image.ensure, log.info)
        channel = await self._with_kvm(files) or await self._emulated(files)
        self._serving = asyncio.create_task(self._serve(channel))
        await channel.ask("wake", now=time.time(), entropy=os.urandom(64).hex())
        log.info("the virtual machine is up after %.1f s", time.monotonic() - started)
        return channel

    async def _serve(self, channel: Channel) -> None:
        """When the virtual machine ends by itself, its nodes have lost their power; the next one starts another."""
        await channel.serve()
        if self._closing:
            return
        log.error("%s: %s", GONE, self._qemu.said() if self._qemu else "")
        for vlan in self._vlans:
            await run("ip", "link", "delete", _tap(vlan))
        lost = list(self._disks)
        self._booting = self._qemu = None
        for known in (self._vlans, self._images, self._disks):
            known.clear()
        for vmid in lost:
            self._on_exit(vmid)

    async def _with_kvm(self, files: image.VmImage) -> Channel | None:
        if not files.may_use_kvm():
            return None
        try:
            return await self._try(Qemu(files, self._console, "kvm"))
        except MachineError as error:
            log.info("without KVM, at a tenth of the speed: %s", error)
            files.give_up_kvm()
            return None

    async def _emulated(self, files: image.VmImage) -> Channel:
        """An emulated processor takes a while to boot: its state is kept then, and the next start goes on from there."""
        state = saved_state(files)
        if state.exists():
            try:
                return await self._try(Qemu(files, self._console, EMULATED, state))
            except MachineError as error:
                log.warning("the saved state is of no use, booting anew: %s", error)
                state.unlink(missing_ok=True)
        return await self._try(Qemu(files, self._console, EMULATED), save=state)

    async def _try(self, qemu: Qemu, save: Path | None = None) -> Channel:
        await qemu.start()
        if save:
            try:
                await asyncio.wait_for(qemu.save(save), BOOT_DEADLINE)
            except TimeoutError:
                log.warning("the state could not be saved: %s", qemu.said())
        reader, writer = await asyncio.open_connection(sock=qemu.port, limit=LIMIT)
        writer.write(program.packed())
        halted, ready = asyncio.create_task(qemu.halted()), asyncio.create_task(reader.readline())
        done, _ = await asyncio.wait((halted, ready), timeout=BOOT_DEADLINE, return_when=asyncio.FIRST_COMPLETED)
        halted.cancel()
        if ready not in done or not ready.result():
            ready.cancel()
            await qemu.stop()
            raise MachineError(f"the lab's virtual machine does not boot: {qemu.said()}")
        self._qemu = qemu
        return Channel(reader, writer, {"ended": self._ended})

    async def _prepare(self, channel: Channel, qemu: Qemu, spec: MachineSpec) -> None:
        """What the machines share: the image, and a cable for each VLAN."""
        async with self._lock:
            if spec.image not in self._images:
                self._images[spec.image] = await qemu.plug_disk(spec.image, read_only=True)
            for vlan in {UNTAGGED if nic.vlan is None else nic.vlan for nic in spec.nics} - self._vlans:
                tap, mac = _tap(vlan), f"52:54:00:00:{vlan >> 8:02x}:{vlan & 255:02x}"
                await run("ip", "tuntap", "add", "dev", tap, "mode", "tap")
                await run("ip", "link", "set", tap, "master", await self._network.bridge(vlan), "up")
                await qemu.plug_card(tap, mac)
                await channel.ask("card", vlan=vlan, mac=mac)
                self._vlans.add(vlan)

    async def _end(self, vmid: int, how: str, **arguments: float) -> None:
        if vmid in self._disks:
            await (await self.boot()).ask(how, vmid=vmid, **arguments)
            await self._release(vmid)

    async def _ended(self, vmid: int) -> None:
        """A machine ended by itself."""
        await self._release(vmid)
        self._on_exit(vmid)

    async def _release(self, vmid: int) -> None:
        async with self._releasing:
            if vmid in self._disks:  # not when two have asked for its end
                await (await self.boot()).ask("release", vmid=vmid)
                await self._unplug(vmid)

    async def _unplug(self, vmid: int) -> None:
        for number in self._disks[vmid]:
            if self._qemu:
                await self._qemu.unplug_disk(number)
        del self._disks[vmid]


def _tap(vlan: int) -> str:
    return f"lan{vlan}"


async def _volume(directory: Path) -> Path:
    """The disk of a machine's boot volume, with an empty file system when the machine is new."""
    file = directory / VOLUME
    if not file.exists():
        new = file.with_suffix(".new")
        new.unlink(missing_ok=True)
        await run("mke2fs", "-q", "-t", "ext4", "-E", "nodiscard", str(new), VOLUME_SIZE)
        new.rename(file)
    return file
