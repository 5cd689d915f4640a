"""The first boot of a VM: the minimal cloud-init user-data that makes the VM reachable, and its SSH host key.

All other settings are applied later over SSH, because user-data cannot change without replacing the VM.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import takewhile

import asyncssh
import yaml

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import CommandFailed, Unreachable
from proxmox_swarm.host.ssh.connection import Connection, wait_for_ssh
from proxmox_swarm.host.target import Target

HOST_KEY = "/etc/ssh/ssh_host_ed25519_key"
INSTALL_AGENT = """\
command -v qemu-ga >/dev/null && exit 0
for attempt in 1 2 3 4 5; do
  apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends qemu-guest-agent && break
  sleep 10
done
systemctl start qemu-guest-agent
"""
#: Exits when cloud-init's config stage is done. The final stage, which installs the guest agent, may still be running.
WAIT_FOR_CONFIG = (
    "while systemctl list-jobs --no-legend 2>/dev/null | grep -qF cloud-config.service; do sleep 0.2; done"
)
#: Writes the text $1 to the file $0, unless the file exists.
WRITE_IF_MISSING = '[ -e "$0" ] || { mkdir -p "$(dirname "$0")" && printf %s "$1" >"$0"; }'
#: The file that cloud-init generates for ``ssh_pwauth``. Writing it before sshd starts avoids a restart of sshd.
NO_PASSWORDS = {"/etc/ssh/sshd_config.d/50-cloud-init.conf": "PasswordAuthentication no\n"}
#: If the image includes Docker, dockerd would start, be stopped to mount the data disk, and start again. This avoids that.
SKIP_ENGINE_START = "lsblk -dno SERIAL | grep -qx 'data-[0-9]*' && systemctl stop --no-block docker.service || true"


@dataclass(frozen=True)
class HostKey:
    """An SSH host key: the private key in OpenSSH format, and the public key as one line."""

    private: str
    public: str


def new_host_key() -> HostKey:
    """Generate an Ed25519 host key."""
    key = asyncssh.generate_private_key("ssh-ed25519")
    public = " ".join(key.export_public_key().decode().split()[:2])
    return HostKey(private=key.export_private_key().decode(), public=public)


def wait(target: Target, timeout: float) -> None:
    """Wait until a new VM accepts logins and sshd will not restart again. Raises HostError after ``timeout`` seconds.

    sshd starts before cloud-init's config stage, which restarts sshd if it has to apply ``ssh_pwauth``.
    """
    deadline = Deadline.after(timeout)
    while True:
        ssh = wait_for_ssh(target, deadline.left)
        try:
            ssh.run(["sh", "-c", WAIT_FOR_CONFIG], timeout=max(deadline.left, 1.0))
        except Unreachable:
            if deadline.over:
                raise
            deadline.clock.sleep(0.2)
        else:
            return


def read_host_key(conn: Connection) -> HostKey:
    """Read the host key of a VM that is about to be rebuilt, so that the new VM can reuse it. Raises HostError."""
    text = (conn.read_file(HOST_KEY) or b"").decode(errors="replace")
    try:
        key = asyncssh.import_private_key(text)
    except (asyncssh.KeyImportError, asyncssh.KeyEncryptionError) as error:
        raise CommandFailed(
            f"reading the host key {HOST_KEY}",
            target=str(conn.target),
            cause=str(error),
            hint="Remove hostKey from this node's settings: the node then gets a new key.",
        ) from None
    public = " ".join(key.export_public_key().decode().split()[:2])
    if public != conn.target.host_key:
        raise CommandFailed(
            f"reading the host key {HOST_KEY}",
            target=str(conn.target),
            cause=f"its public key is {public}, and hostKey in the settings is {conn.target.host_key}",
            hint="Correct hostKey in this node's settings, or remove it: the node then gets a new key.",
        )
    return HostKey(private=text, public=public)


def user_data(
    *,
    hostname: str,
    generation: int,
    user: str,
    keys: Sequence[str],
    host_key: HostKey,
    files: Mapping[str, str] | None = None,
) -> str:
    """Render the cloud-init user-data of one VM.

    ``user`` logs in with ``keys`` only and has passwordless sudo. The VM presents only ``host_key``, so the key is known
    before the first connection.

    ``files`` (path to text) are written before the network is online, and therefore before the engine starts. Existing
    files are not overwritten: after a change to the network configuration, cloud-init treats the VM as a new instance and
    runs all of this again at the next boot.

    ``generation`` is written as a comment. A preview cannot know whether a new rendering differs, so it shows a new file;
    the comment ensures that the file does differ.

    See cloud-init's documentation of the modules Users and Groups, SSH, Bootcmd and Runcmd.
    """
    first_files = sorted({**(files or {}), **NO_PASSWORDS}.items())
    document = {
        "hostname": hostname,
        "prefer_fqdn_over_hostname": False,
        "manage_etc_hosts": "localhost",  # otherwise sudo waits for DNS to resolve the VM's own host name
        "users": [
            {
                "name": user,
                "shell": "/bin/bash",
                "sudo": "ALL=(ALL) NOPASSWD:ALL",
                "lock_passwd": True,
                "ssh_authorized_keys": list(keys),
            }
        ],
        "disable_root": True,
        "ssh_pwauth": False,
        "ssh_deletekeys": True,
        "ssh_keys": {"ed25519_private": host_key.private, "ed25519_public": host_key.public},
        "bootcmd": [
            *(["sh", "-c", WRITE_IF_MISSING, path, text] for path, text in first_files),
            ["cloud-init-per", "once", "hold-docker", "sh", "-c", SKIP_ENGINE_START],
        ],
        "runcmd": [["sh", "-c", INSTALL_AGENT]],
    }
    return f"#cloud-config\n# generation {generation}\n" + yaml.safe_dump(document, sort_keys=False, width=10_000)


def with_keys(text: str, keys: Sequence[str]) -> str:
    """Return user-data from :func:`user_data` with its authorized SSH keys replaced by ``keys``."""
    header = "".join(takewhile(lambda line: line.startswith("#"), text.splitlines(keepends=True)))
    document = yaml.safe_load(text)
    document["users"][0]["ssh_authorized_keys"] = list(keys)
    return header + yaml.safe_dump(document, sort_keys=False, width=10_000)
