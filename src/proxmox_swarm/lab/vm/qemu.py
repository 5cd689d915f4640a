"""The QEMU process of the kernel VM, and its hot-plugged devices."""

import asyncio
import contextlib
import os
import shlex
import shutil
import socket
import zlib
from pathlib import Path
from typing import cast

from qemu.qmp import QMPClient, QMPError

from proxmox_swarm.lab.machines.machine import MachineError
from proxmox_swarm.lab.vm.image import VmImage

#: The SCSI targets for hot-plugged disks. The root file system has target 0.
TARGETS = range(1, 256)
UNPLUG_TIMEOUT = 20.0
# Flushes are ignored, because the lab's data must survive its processes but not a power cut.
CACHE = {"no-flush": True, "direct": False}
# Without nokmem, the first node's cgroup makes the kernel patch its allocator while other CPUs run it. Before 8.1, QEMU
# then executes stale code, and the kernel panics with "Oops: int3" (Ubuntu bug 2051965).
KERNEL_OPTIONS = (
    "console=ttyS0 quiet panic=-1 mitigations=off init_on_alloc=0 cgroup.memory=nokmem "
    "root=/dev/sda ro init=/usr/local/sbin/run-nodes"
)
# With ERMS, programs copy memory with an instruction that QEMU emulates byte by byte. LA57 adds a page table level.
CPU = "max,erms=off,la57=off"
PROGRAM = "qemu-system-x86_64"


class Qemu:
    """The kernel VM. `port` is the lab's end of its serial port. The VM resumes from ``state`` if that is given."""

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
        """Start QEMU. Does not wait for the kernel to boot."""
        monitor, qemu_monitor = socket.socketpair()
        self.port, port = socket.socketpair()
        arguments = [
            *("-nodefaults", "-no-user-config", "-display", "none", "-no-reboot"),
            *("-machine", "pc", "-accel", self._accelerator, "-cpu", CPU),
            *("-smp", str(os.cpu_count() or 2), "-m", f"{_memory()}M"),
            *("-kernel", str(self._image.kernel), "-initrd", str(self._image.initrd)),
            *("-append", KERNEL_OPTIONS),
            *("-chardev", f"file,id=console,path={_escaped(self._console)}", "-serial", "chardev:console"),
            *("-chardev", f"socket,id=monitor,fd={qemu_monitor.fileno()}", "-mon", "chardev=monitor,mode=control"),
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
                pass_fds=(qemu_monitor.fileno(), port.fileno()),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=console,
                stderr=console,
            )
        qemu_monitor.close()
        port.close()
        try:
            await self._client.connect(monitor)
        except QMPError as error:
            await self.stop()
            raise MachineError(f"the VM that runs the lab's nodes failed to start: {self.console_tail()}") from error

    async def save(self, state: Path) -> None:
        """Wait until a program in the VM opens the serial port, save the VM's state to a file, and resume the VM."""
        with self._client.listener("VSERPORT_CHANGE") as port_events:
            await port_events.get()
        new = state.with_suffix(f".{os.getpid()}")
        await self._execute("migrate-set-parameters", {"max-bandwidth": 1 << 40})
        await self._execute("migrate", {"uri": f"exec:cat > {shlex.quote(str(new))}"})
        if await self._migrated():
            new.rename(state)
            await self._execute("cont", {})
        else:
            new.unlink(missing_ok=True)

    async def _migrated(self) -> bool:
        while True:
            status = cast("dict[str, object]", await self._client.execute("query-migrate")).get("status")
            if status in ("completed", "failed"):
                return status == "completed"
            await asyncio.sleep(0.05)

    async def halted(self) -> None:
        """Wait until the VM halts, which happens for example if KVM cannot run its kernel."""
        with self._client.listener(("STOP", "GUEST_PANICKED", "SHUTDOWN")) as events:
            await events.get()

    @property
    def pid(self) -> int | None:
        """The PID of QEMU, or None if QEMU is not running."""
        return self._process.pid if self._process and self._process.returncode is None else None

    def console_tail(self) -> str:
        """Return the last lines of the VM's console output."""
        return "\n".join(self._console.read_text(errors="replace").strip().splitlines()[-10:])

    async def plug_disk(self, file: Path, read_only: bool = False) -> int:
        """Attach a raw image as a SCSI disk and return its target number."""
        number = next(n for n in TARGETS if n not in self._targets)
        self._targets.add(number)
        storage = {"driver": "file", "filename": str(file), "discard": "unmap"}
        await self._execute(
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
        await self._execute("device_add", {"id": f"disk{number}", **device})
        return number

    async def unplug_disk(self, number: int) -> None:
        """Detach a disk that the VM no longer uses."""
        device_id = f"disk{number}"
        with self._client.listener(
            "DEVICE_DELETED", lambda event: cast("dict[str, object]", event["data"]).get("device") == device_id
        ) as deletions:
            await self._execute("device_del", {"id": device_id})
            async with asyncio.timeout(UNPLUG_TIMEOUT):
                await deletions.get()
        await self._execute("blockdev-del", {"node-name": f"file{number}"})
        self._targets.discard(number)

    async def plug_card(self, tap: str, mac: str) -> None:
        """Attach a network interface that is connected to the tap device ``tap``."""
        await self._execute("netdev_add", {"type": "tap", "id": tap, "ifname": tap, "script": "no", "downscript": "no"})
        await self._execute("device_add", {"driver": "virtio-net-pci", "netdev": tap, "mac": mac, "romfile": ""})

    async def stop(self) -> None:
        """Kill QEMU and close the connections to it."""
        if self._process and self._process.returncode is None:
            self._process.kill()
            await self._process.wait()
        with contextlib.suppress(EOFError, OSError, QMPError):  # QEMU has already closed the connection
            await self._client.disconnect()
        self.port.close()

    async def _execute(self, command: str, arguments: dict[str, object]) -> None:
        try:
            await self._client.execute(command, arguments)
        except QMPError as error:
            raise MachineError(f"QEMU command {command} failed on the VM that runs the lab's nodes: {error}") from error


def saved_state(image: VmImage) -> Path:
    """Return the path of the saved VM state. It is valid only for the same QEMU, CPUs, memory and kernel options."""
    program = Path(shutil.which(PROGRAM) or PROGRAM)
    modified = program.stat().st_mtime_ns if program.exists() else 0
    options = zlib.crc32(f"{CPU} {KERNEL_OPTIONS}".encode())
    return image.directory / f"state-{modified:x}-{os.cpu_count()}-{_memory()}-{options:x}"


def _memory() -> int:
    """Return the VM's memory size in MiB: half of the physical memory. QEMU allocates only the pages in use."""
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") // 2 >> 20


def _escaped(path: Path) -> str:
    return str(path).replace(",", ",,")
