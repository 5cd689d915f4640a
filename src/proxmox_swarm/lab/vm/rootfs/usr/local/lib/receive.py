"""Waits at the serial port for a program (a zip archive in base64, one line) and becomes it.

So the machine's state can be saved before it has one, and later versions of the program start from the same state.
"""

import base64
import os
import sys
from pathlib import Path

PROGRAM = "/run/program.zip"

[port] = Path("/dev").glob("vport*p1")
with port.open("rb") as stream:
    Path(PROGRAM).write_bytes(base64.b64decode(stream.readline()))
os.environ["PYTHONPATH"] = PROGRAM
os.execv(sys.executable, [sys.executable, "-m", "proxmox_swarm.lab.vm.inside", str(port)])
