"""The jobs' shell scripts, shared by all forges. They are POSIX sh, because a container might not run steps in Bash."""

from __future__ import annotations

import re
from collections.abc import Sequence

from proxmox_swarm.ci.spec import Layout

COMMAND = ".venv/bin/proxmox-swarm"
PASSPHRASE = "PULUMI_CONFIG_PASSPHRASE"  # noqa: S105 - a variable name
#: The variables for the backend's URL, the passphrase, and the credentials of each kind of backend.
STATE = (
    "PULUMI_BACKEND_URL",
    PASSPHRASE,
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "PGPASSWORD",
    "PULUMI_ACCESS_TOKEN",
)
#: The CI secret that contains the certificates (PEM) of the backend's and the forge's private CAs.
CA = "CA_CERTIFICATES"

#: Installs system packages if the plan job runs in a bare container. It does nothing as a non-root user on a runner.
PACKAGES = """\
if [ "$(id -u)" = 0 ] && ! { command -v git && command -v make && python3 -c 'import ensurepip'; } >/dev/null 2>&1; then
  apt-get update -q
  DEBIAN_FRONTEND=noninteractive apt-get install -y -q ca-certificates git make python3-venv
fi
"""
#: How long a deployment waits for another run, such as a `deploy` from an application's pipeline.
LOCK_TIMEOUT = "30m"
DRIFT = f'{COMMAND} drift --stack "$STACK"'


def install(layout: Layout) -> str:
    """Return the script that creates .venv. The command downloads Pulumi and the other tools itself."""
    if layout.clone:
        return "make toolchain"
    return "python3 -m venv .venv\n.venv/bin/pip install --quiet -r requirements.txt\n"


def passphrase_of(stack: str) -> str:
    """Return the name of the CI secret for one stack's passphrase. `setup` gives each stack its own passphrase."""
    return f"{PASSPHRASE}_{re.sub(r'[^A-Z0-9]', '_', stack.upper())}"


def plan(stacks: Sequence[str]) -> str:
    """Return the script that posts the plan of $STACK as a comment."""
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
    """Return the script that deploys these stacks in order, stopping at the first failure. The default is $STACK."""
    return "\n".join(
        f"{COMMAND} up --stack {stack} --yes --lock-timeout {LOCK_TIMEOUT}" for stack in stacks or ['"$STACK"']
    )
