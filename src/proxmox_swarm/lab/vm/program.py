"""Pack the lab's modules into the program that runs in the kernel VM."""

import base64
import io
import zipfile
from pathlib import Path

LAB = Path(__file__).parent.parent
#: These ``__init__`` files are empty in the archive, because the program does not need their imports.
EMPTY = tuple(f"proxmox_swarm/{package}__init__.py" for package in ("", "common/", "lab/", "lab/vm/"))


def packed() -> bytes:
    """Return the program for `receive.py`: a zip archive, encoded as one line of base64."""
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as files:
        for name in EMPTY:
            files.writestr(name, "")
        for path in [*sorted((LAB / "machines").glob("*.py")), LAB / "network.py", *(LAB / "vm").glob("[!_]*.py")]:
            files.write(path, Path("proxmox_swarm/lab") / path.relative_to(LAB))
        files.write(LAB.parent / "common/atomic.py", "proxmox_swarm/common/atomic.py")
    return base64.b64encode(archive.getvalue()) + b"\n"
