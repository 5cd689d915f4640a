"""The QEMU process, and what is plugged into it while it runs."""

import asyncio
import contextlib
import os
import shlex
import shutil
import socket
from pathlib import Path
from typing import cast

from qemu.qmp import QMPClient, QMPError

from proxmox_swarm.lab.machines.machine import MachineError
from proxmox_swarm.lab.vm.image import VmImage

#: The root file system has the first SCSI target, all others come and go.
TARGETS = range(1, 256)
UNPLUG_DEADLINE = 20.0
# Nothing is asked of the host's disk: what the lab writes has to outlive its processes, not a power cut.
CACHE = {"no-flush": True, "direct": False}


PROGRAM = "qemu-system-x86_64"


class Qemu:
    """One virtual machine. `port` is this end of its serial port. With a saved ``state`` it goes on from there."""

    def __init__(self, image: VmImage, console: Path, accelerator: str, state: Path | None = None) -> None:
        self._image = image
        self._state = state
        self._accelerator = accelerator
        self._console = console
        self._client = QMPClient("lab")
        self._targets: set[int] = set()
        self._process: asyncio.subprocess.Process | None = None
        self.port: socket.socket

    async def start(self) -> None:
        """Returns when QEMU runs; its kernel then boots."""
        monitor, theirs = socket.socketpair()
        self.port, port = socket.socketpair()
        arguments = [
            *("-nodefaults", "-no-user-config", "-display", "none", "-no-reboot"),
            *("-machine", "pc", "-accel", self._accelerator, "-cpu", "max"),
            *("-smp", str(os.cpu_count() or 2), "-m", f"{_memory()}M"),
            *("-kernel", str(self._image.kernel), "-initrd", str(self._image.initrd)),
            *(
                "-append",
                "console=ttyS0 quiet panic=-1 mitigations=off root=/dev/sda ro init=/usr/local/sbin/run-nodes",
            ),
            *("-chardev", f"file,id=console,path={_escaped(self._console)}", "-serial", "chardev:console"),
            *("-chardev", f"socket,id=monitor,fd={theirs.fileno()}", "-mon", "chardev=monitor,mode=control"),
            *("-device", "virtio-rng-pci"),
            *("-device", "virtio-scsi-pci,id=scsi"),
            *("-drive", f"if=none,id=root,format=raw,readonly=on,file={_escaped(self._image.root)}"),
            *("-device", "scsi-hd,bus=scsi.0,scsi-id=0,drive=root"),
            *("-device", "virtio-serial-pci"),
            *("-chardev", f"socket,id=port,fd={port.fileno()}", "-device", "virtserialport,id=port,chardev=port"),
            *(("-incoming", f"exec:cat {shlex.quote(str(self._state))}") if self._state else ()),
        ]
        with self._console.open("ab") as console:
            self._process = await asyncio.create_subprocess_exec(
                PROGRAM,
                *arguments,
                pass_fds=(theirs.fileno(), port.fileno()),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=console,
                stderr=console,
            )
        theirs.close()
        port.close()
        try:
            await self._client.connect(monitor)
        except QMPError as error:
            await self.stop()
            raise MachineError(f"the lab's virtual machine does not start: {self.said()}") from error

    async def save(self, state: Path) -> None:
        """Waits until a program inside listens at the port, then keeps the machine's state in a file and goes on."""
        with self._client.listener("VSERPORT_CHANGE") as listens:
            await listens.get()
        new = state.with_suffix(f".{os.getpid()}")
        await self._do("migrate-set-parameters", {"max-bandwidth": 1 << 40})
        await self._do("migrate", {"uri": f"exec:cat > {shlex.quote(str(new))}"})
        if await self._migrated():
            new.rename(state)
            await self._do("cont", {})
        else:
            new.unlink(missing_ok=True)

    async def _migrated(self) -> bool:
        while True:
            status = cast("dict[str, object]", await self._client.execute("query-migrate")).get("status")
            if status in ("completed", "failed"):
                return status == "completed"
            await asyncio.sleep(0.05)

    async def halted(self) -> None:
        """Returns when it has stopped by itself, as where KVM cannot run this kernel."""
        with self._client.listener(("STOP", "GUEST_PANICKED", "SHUTDOWN")) as events:
            await events.get()

    @property
    def pid(self) -> int | None:
        """QEMU's process, while it runs."""
        return self._process.pid if self._process and self._process.returncode is None else None

    def said(self) -> str:
        """The end of its console."""
        return "\n".join(self._console.read_text(errors="replace").strip().splitlines()[-10:])

    async def plug_disk(self, file: Path, read_only: bool = False) -> int:
        """Plugs a raw image in as a SCSI disk; returns its target."""
        number = next(n for n in TARGETS if n not in self._targets)
        self._targets.add(number)
        storage = {"driver": "file", "filename": str(file), "discard": "unmap"}
        await self._do(
            "blockdev-add",
            {
                "node-name": f"file{number}",
                "driver": "raw",
                "read-only": read_only,
                "discard": "unmap",
                "cache": CACHE,
                "file": storage | {"cache": CACHE},
            },
        )
        device = {"driver": "scsi-hd", "bus": "scsi.0", "scsi-id": number, "drive": f"file{number}"}
        await self._do("device_add", {"id": f"disk{number}", **device})
        return number

    async def unplug_disk(self, number: int) -> None:
        """Takes a disk out that nothing in the machine uses any more."""
        mine = f"disk{number}"
        with self._client.listener(
            "DEVICE_DELETED", lambda event: cast("dict[str, object]", event["data"]).get("device") == mine
        ) as gone:
            await self._do("device_del", {"id": mine})
            async with asyncio.timeout(UNPLUG_DEADLINE):
                await gone.get()
        await self._do("blockdev-del", {"node-name": f"file{number}"})
        self._targets.discard(number)

    async def plug_card(self, tap: str, mac: str) -> None:
        """Plugs a network card in, with its cable in the tap device."""
        await self._do("netdev_add", {"type": "tap", "id": tap, "ifname": tap, "script": "no", "downscript": "no"})
        await self._do("device_add", {"driver": "virtio-net-pci", "netdev": tap, "mac": mac, "romfile": ""})

    async def stop(self) -> None:
        """Ends it at once."""
        if self._process and self._process.returncode is None:
            self._process.kill()
            await self._process.wait()
        with contextlib.suppress(EOFError, OSError, QMPError):  # it has hung up first
            await self._client.disconnect()
        self.port.close()

    async def _do(self, command: str, arguments: dict[str, object]) -> None:
        try:
            await self._client.execute(command, arguments)
        except QMPError as error:
            raise MachineError(f"the lab's virtual machine refuses {command}: {error}") from error


def saved_state(image: VmImage) -> Path:
    """Where the state of this image's machine is kept: it fits the same QEMU with the same processors and memory only."""
    program = Path(shutil.which(PROGRAM) or PROGRAM)
    made = program.stat().st_mtime_ns if program.exists() else 0
    return image.directory / f"state-{made:x}-{os.cpu_count()}-{_memory()}"


def _memory() -> int:
    """MiB: half of what there is; QEMU takes only what is used."""
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") // 2 >> 20


def _escaped(path: Path) -> str:
    return str(path).replace(",", ",,")
