"""The shell scripts of the jobs, the same on every forge. They are POSIX sh: a container's steps may not run in Bash."""

from __future__ import annotations

import re
from collections.abc import Sequence

from proxmox_swarm.ci.spec import Layout

COMMAND = ".venv/bin/proxmox-swarm"
PASSPHRASE = "PULUMI_CONFIG_PASSPHRASE"  # noqa: S105 - a name
#: The address of the state, its passphrase, and the credentials of each kind of backend.
STATE = (
    "PULUMI_BACKEND_URL",
    PASSPHRASE,
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "PGPASSWORD",
    "PULUMI_ACCESS_TOKEN",
)
#: The secret with the certificates (PEM) of private CAs: the backend's and the forge's.
CA = "CA_CERTIFICATES"

#: For the plan job, which may get a bare container. On a runner's host it is not root, and installs nothing.
PACKAGES = """\
if [ "$(id -u)" = 0 ] && ! { command -v git && command -v make && python3 -c 'import ensurepip'; } >/dev/null 2>&1; then
  apt-get update -q
  DEBIAN_FRONTEND=noninteractive apt-get install -y -q ca-certificates git make python3-venv
fi
"""
DRIFT = f'{COMMAND} drift --stack "$STACK"'


def install(layout: Layout) -> str:
    """Create .venv. The command gets Pulumi and the other tools by itself."""
    if layout.clone:
        return "make toolchain"
    return "python3 -m venv .venv\n.venv/bin/pip install --quiet -r requirements.txt\n"


def passphrase_of(stack: str) -> str:
    """The secret with one stack's passphrase: `setup` gives each stack its own."""
    return f"{PASSPHRASE}_{re.sub(r'[^A-Z0-9]', '_', stack.upper())}"


def plan(stacks: Sequence[str]) -> str:
    """Comment with the plan of $STACK."""
    cases = "".join(f'  {stack}) own="${{{passphrase_of(stack)}:-}}" ;;\n' for stack in stacks)
    return f"""\
case "$STACK" in
{cases}esac
if [ -n "${{own:-}}" ]; then export {PASSPHRASE}="$own"; fi
if [ -n "${{{CA}:-}}" ]; then
  {{ cat "${{SSL_CERT_FILE:-$(.venv/bin/python -m certifi)}}"; printf '\\n%s\\n' "${CA}"; }} > .venv/ca.pem
  export SSL_CERT_FILE="$PWD/.venv/ca.pem"
fi
{COMMAND} plan --stack "$STACK" --comment
"""


def up(stacks: Sequence[str] = ()) -> str:
    """Deploy these stacks in order and stop at the first failure; without any, deploy $STACK."""
    return "\n".join(f"{COMMAND} up --stack {stack} --yes" for stack in stacks or ['"$STACK"'])
