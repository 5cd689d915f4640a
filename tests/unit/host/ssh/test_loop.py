"""A process must exit with its own status, whatever the SSH event loop is doing at that moment."""

import subprocess
import sys

#: Exits while the loop is inside `cryptography`, which calls back into Python to read the algorithm's name.
EXIT_DURING_A_CALL = """
import sys, threading, time
from cryptography.hazmat.primitives import hashes
from proxmox_swarm.host.ssh.loop import background_loop

class SlowSha256(hashes.SHA256):
    @property
    def name(self):
        entered.set()
        time.sleep(0.2)
        return "sha256"

class SlowExit:
    def __del__(self, sleep=time.sleep):
        sleep(0.5)

entered = threading.Event()
sys.modules["slow_exit"] = SlowExit()  # released while the interpreter shuts down
background_loop().call_soon_threadsafe(hashes.Hash, SlowSha256())
entered.wait()
sys.exit(3)
"""

EXIT_WITH_A_PENDING_TASK = """
import asyncio, sys
from proxmox_swarm.host.ssh.loop import background_loop, call

asyncio.run_coroutine_threadsafe(asyncio.sleep(3600), background_loop())
call(asyncio.sleep(0))
sys.exit(3)
"""


def run(script):
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=False, timeout=60)
    return done.returncode, done.stderr


def test_exit_during_a_call_into_cryptography_does_not_abort():
    assert run(EXIT_DURING_A_CALL) == (3, "")


def test_a_pending_task_neither_blocks_the_exit_nor_prints_a_warning():
    assert run(EXIT_WITH_A_PENDING_TASK) == (3, "")
