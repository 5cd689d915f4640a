"""Run a hook's shell commands: as root on a node, or on this machine."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Mapping

from proxmox_swarm.common.errors import CommandTimeout
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

CONNECT_TIMEOUT = 20.0
#: By a file: its commands would read the rest of it from standard input, and everybody could read it on a command line.
SHELL = (
    "sh",
    "-c",
    'umask 077; file=$(mktemp); trap \'rm -f "$file"\' EXIT; cat > "$file"; '
    'DEBIAN_FRONTEND=noninteractive sh -e "$file" < /dev/null 2>&1',
)
#: All that a local hook inherits: the rest of the environment opens Proxmox VE and the state, and its output is shown.
INHERITED = ("PATH", "HOME", "USER", "LOGNAME", "LANG", "TZ", "TMPDIR", "SSH_AUTH_SOCK", "SSL_CERT_FILE")


def run_on(node: Target, script: str, variables: Mapping[str, str], timeout: float) -> tuple[int, bytes]:
    """Exit code and output. The variables travel by standard input. Raises HostError."""
    exported = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    with connect(node, CONNECT_TIMEOUT) as ssh:
        done = ssh.run(SHELL, input=f"{exported}{script}".encode(), sudo=True, timeout=timeout)
    return done.code, done.stdout + done.stderr


def run_here(script: str, variables: Mapping[str, str], timeout: float) -> tuple[int, bytes]:
    """Exit code and output. Raises CommandTimeout, once all that the script has started is ended."""
    environment = {**{name: os.environ[name] for name in INHERITED if name in os.environ}, **variables}
    # No pipe: what the script leaves running would hold it open.
    with tempfile.TemporaryFile() as output:
        with subprocess.Popen(
            ["sh", "-ec", script],
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            process_group=0,
        ) as shell:
            try:
                code = shell.wait(timeout)
            except subprocess.TimeoutExpired:
                os.killpg(shell.pid, signal.SIGKILL)
                raise CommandTimeout("running a hook") from None
        output.seek(0)
        return code, output.read()
