"""Whether KVM can run the stock image here. Some nested hypervisors offer a /dev/kvm that boots no ordinary kernel."""

import os
import subprocess
import threading
from pathlib import Path

from proxmox_swarm.lab.image import cache
from proxmox_swarm.lab.qemu.command_line import PROGRAM

KVM = Path("/dev/kvm")
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
#: With KVM the kernel starts its first process after a second or two.
TIMEOUT = 30.0
_BOOTED, _FAILED = b"Run /init as init process", b"KVM internal error"


def kvm_works(image: Path) -> bool:
    """Boot ``image`` with KVM as far as its first process. The answer is cached until this machine restarts."""
    if not os.access(KVM, os.R_OK | os.W_OK):
        return False
    known, boot = cache.cache_root().with_name("kvm"), BOOT_ID.read_text().strip()
    answers = {f"{boot} yes": True, f"{boot} no": False}
    if known.exists() and (answer := known.read_text()) in answers:
        return answers[answer]
    works = _boots(image)
    known.write_text(f"{boot} {'yes' if works else 'no'}")
    return works


def _boots(image: Path) -> bool:
    command = [
        PROGRAM, "-nodefaults", "-no-user-config", "-no-reboot", "-display", "none", "-accel", "kvm", "-m", "512",
        "-device", "VGA", "-serial", "stdio",
        "-drive", f"file={str(image).replace(',', ',,')},format=raw,if=virtio,readonly=on",
    ]  # fmt: skip
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as qemu:
        timer = threading.Timer(TIMEOUT, qemu.kill)
        timer.start()
        try:
            return _BOOTED in next((line for line in qemu.stdout or () if _BOOTED in line or _FAILED in line), b"")
        finally:
            timer.cancel()
            qemu.kill()
