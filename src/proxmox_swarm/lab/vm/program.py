"""The program for the inside of the virtual machine, packed from the lab's own modules."""

import base64
import io
import zipfile
from pathlib import Path

LAB = Path(__file__).parent.parent
#: Packages on the way to these modules are empty there: what they import is not needed.
EMPTY = ("proxmox_swarm/__init__.py", "proxmox_swarm/lab/__init__.py", "proxmox_swarm/lab/vm/__init__.py")


def packed() -> bytes:
    """One line for `receive.py`: a zip archive in base64."""
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as files:
        for name in EMPTY:
            files.writestr(name, "")
        for path in [*sorted((LAB / "machines").glob("*.py")), LAB / "network.py", *(LAB / "vm").glob("[!_]*.py")]:
            files.write(path, Path("proxmox_swarm/lab") / path.relative_to(LAB))
    return base64.b64encode(archive.getvalue()) + b"\n"
