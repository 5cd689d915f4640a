"""The program inside the virtual machine: runs nodes as the lab's daemon asks for them over the serial port.

Only the standard library is here, and what `program` packs.
"""

import asyncio
import fcntl
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from proxmox_swarm.lab.machines import DiskSpec, Machines, MachineSpec, NicSpec
from proxmox_swarm.lab.machines.command import run
from proxmox_swarm.lab.network import Network
from proxmox_swarm.lab.vm.channel import LIMIT, Channel

RUN = Path("/run/lab")
VOLUMES = Path("/mnt")
DISKS = Path("/sys/bus/scsi/devices")
CARDS = Path("/sys/class/net")
RANDOM, RNDRESEEDCRNG = Path("/dev/urandom"), 0x5207  # linux/random.h
#: Seconds until the kernel has found what was plugged in.
PLUG_DEADLINE = 20.0


class Inside:
    """The machines of this kernel, on disks and network cards that the lab plugs in."""

    def __init__(self) -> None:
        self._network = Network(addresses={})
        self._machines = Machines(RUN, self._network, self._ended)
        self._tasks: set[asyncio.Task[Any]] = set()
        self.channel: Channel

    async def main(self, port: str) -> None:
        """Serves until the virtual machine ends."""
        await self._network.start()
        loop = asyncio.get_running_loop()
        descriptor = os.open(port, os.O_RDWR | os.O_NONBLOCK)
        reader = asyncio.StreamReader(LIMIT)
        protocol = asyncio.StreamReaderProtocol(reader)
        await loop.connect_read_pipe(lambda: protocol, os.fdopen(os.dup(descriptor), "rb", 0))
        transport, flow = await loop.connect_write_pipe(
            asyncio.streams.FlowControlMixin, os.fdopen(descriptor, "wb", 0)
        )
        writer = asyncio.StreamWriter(transport, flow, None, loop)
        machines = self._machines
        self.channel = Channel(
            reader,
            writer,
            {
                "wake": self.wake,
                "card": self.card,
                "start": self.start,
                "release": self.release,
                "shutdown": machines.shutdown,
                "kill": machines.kill,
                "agent": machines.agent,
                "set_link": machines.set_link,
            },
        )
        writer.write(b"\n")  # the program runs: the other side may speak
        await self.channel.serve()

    async def wake(self, now: float, entropy: str) -> None:
        """Sets the clock, which stood still since the machine's state was saved, and makes its random numbers its own."""
        time.clock_settime(time.CLOCK_REALTIME, now)
        _stir(bytes.fromhex(entropy))

    async def card(self, vlan: int, mac: str) -> None:
        """Puts a new network card on the VLAN's bridge: the way to the lab outside."""
        bridge = await self._network.bridge(vlan)
        await run("ip", "link", "set", await _plugged(lambda: _cards(mac)), "master", bridge, "up")

    async def start(
        self,
        vmid: int,
        name: str,
        volume: int,
        image: int,
        nics: Sequence[Mapping[str, Any]],
        disks: Sequence[Mapping[str, Any]],
        seed: Mapping[str, str],
    ) -> None:
        """Starts a machine; volume, image and disks are numbers of SCSI disks."""
        point = VOLUMES / str(vmid)
        point.mkdir(exist_ok=True)
        # noinit_itable: the file behind it is sparse, its empty tables need not be written
        await run("mount", "-t", "ext4", "-o", "noatime,noinit_itable", str(await _disk(volume)), str(point))
        try:
            spec = MachineSpec(
                vmid=vmid,
                name=name,
                volume=point,
                image=await _disk(image),
                nics=tuple(NicSpec(**nic) for nic in nics),
                disks=tuple([DiskSpec(await _disk(d["number"]), d["serial"], d["size"]) for d in disks]),
                seed=seed,
            )
            await self._machines.start(spec)
        except BaseException:
            await run("umount", str(point))
            raise

    async def release(self, vmid: int) -> None:
        """Unmounts the volume of a machine that has ended, so that its disk can be unplugged."""
        await run("umount", str(VOLUMES / str(vmid)))

    def _ended(self, vmid: int) -> None:
        task = asyncio.create_task(self.channel.ask("ended", vmid=vmid))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


def _stir(entropy: bytes) -> None:
    with RANDOM.open("wb", buffering=0) as device:
        device.write(entropy)
        fcntl.ioctl(device, RNDRESEEDCRNG)


async def _disk(number: int) -> Path:
    """The device of the disk that was plugged in with this SCSI target."""
    return Path("/dev") / await _plugged(lambda: [d.name for d in DISKS.glob(f"*:0:{number}:0/block/*")])


async def _plugged(look: Callable[[], list[str]]) -> str:
    """The name of what the kernel is about to find."""
    async with asyncio.timeout(PLUG_DEADLINE):
        while True:
            if found := look():
                return found[0]
            await asyncio.sleep(0.02)


def _cards(mac: str) -> list[str]:
    return [card.name for card in CARDS.iterdir() if (card / "address").read_text().strip() == mac]


if __name__ == "__main__":
    asyncio.run(Inside().main(sys.argv[1]))
