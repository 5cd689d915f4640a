"""Choose an SSH key and check that each Proxmox VE host accepts it. `up` needs SSH to upload first-boot files."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.ssh.credentials import known_hosts
from proxmox_swarm.proxmox.shell import KeyRefused, Login, Shell, SshError
from proxmox_swarm.setup.answers import Answers, say

_KEYS = ("id_ed25519", "id_ecdsa", "id_rsa")
_KEY, _AGENT, _USER = "PROXMOX_SWARM_SSH_KEY", "PROXMOX_VE_SSH_AGENT", "PROXMOX_VE_SSH_USERNAME"


@dataclass(frozen=True)
class Key:
    """The SSH key for Proxmox VE hosts and nodes. ``file`` is the private key, or None if an SSH agent has the key."""

    user: str
    public: str
    file: Path | None

    def login(self) -> Login:
        """Return the SSH login that the Proxmox VE provider will use with this key."""
        if self.file is None:
            return Login(self.user, agent=os.environ["SSH_AUTH_SOCK"])
        return Login(self.user, key=self.file.read_text(), key_file=str(self.file))

    def variables(self) -> dict[str, str]:
        """Return the variables that select this key in the stack's environment file."""
        return {_USER: self.user, **({_KEY: str(self.file)} if self.file else {_AGENT: "true"})}


def choose_key(stored: Mapping[str, str | None], hosts: Sequence[tuple[str, int]]) -> Key:
    """Return the configured key, else a key that all ``hosts`` accept, else the first candidate. Raises CommandError."""
    keys = candidates(stored)
    if len(keys) > 1:
        for key in keys:
            try:
                for host in hosts:
                    Shell(*host, key.login()).log_in()
            except KeyRefused:
                continue
            except SshError:
                break
            return key
    return keys[0]


def candidates(stored: Mapping[str, str | None]) -> list[Key]:
    """Return the keys that are usable without a passphrase, best first. Create a key if none exists."""
    user = os.environ.get(_USER) or stored.get(_USER) or "root"
    found = []
    if os.environ.get("SSH_AUTH_SOCK"):
        listed = subprocess.run(["ssh-add", "-L"], capture_output=True, text=True, check=False)
        if listed.returncode == 0 and listed.stdout:
            found.append(Key(user, listed.stdout.splitlines()[0].strip(), None))
    # Keep the key that an earlier run chose, because the nodes accept no other key.
    if stored.get(_AGENT) == "true":
        if not found:
            raise CommandError(
                "this stack uses an SSH agent, but no agent with a key is running. Run `eval $(ssh-agent) && ssh-add`"
            )
        return found
    if named := os.environ.get(_KEY) or stored.get(_KEY):
        file = Path(named).expanduser().absolute()
        if not (public := _public_key(file)):
            raise CommandError(
                f"cannot use the SSH key {file} from {_KEY}: it is missing, has a passphrase, or is "
                "readable by other users"
            )
        return [Key(user, public, file)]
    folder = Path.home() / ".ssh"
    files = [folder / name for name in _KEYS if (folder / name).exists()]
    found += [Key(user, public, file) for file in files if (public := _public_key(file))]
    if found:
        return found
    if files:
        raise CommandError(
            f"{files[0]} has a passphrase, and `up` cannot prompt for it. Run `eval $(ssh-agent) && ssh-add`, then "
            "try again"
        )
    folder.mkdir(mode=0o700, exist_ok=True)
    command = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / _KEYS[0])]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise CommandError(f"no SSH key was found, and ssh-keygen could not create one: {result.stderr.strip()}")
    return [Key(user, _public_key(folder / _KEYS[0]), folder / _KEYS[0])]


def _public_key(file: Path) -> str:
    """Return the public key of a private key file, or "" if the file cannot be read without a passphrase."""
    command = ["ssh-keygen", "-y", "-P", "", "-f", str(file)]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


def open_hosts(shells: Sequence[Shell], given: Answers, *, change: bool) -> list[Shell]:
    """Return the hosts that accept the key. Offer to pin their host keys and, with ``change``, to copy the key."""
    return [shell for shell in shells if _open(shell, given, change=change)]


def _open(shell: Shell, given: Answers, *, change: bool) -> bool:
    while True:
        try:
            unknown = shell.log_in()
            break
        except KeyRefused as error:
            command = shell.copy_key()
            may_copy = change and given.person and shutil.which(command[0])
            if not (may_copy and given.agree(f"{error}. Run `{shlex.join(command)}`?")):
                say(f"to do        {error.fix}")
                return False
            subprocess.run(command, check=False)
        except SshError:  # the final checks of `setup` report this error
            return False
    if unknown and given.person:
        kind, text = unknown.export_public_key().decode().split()[:2]
        say(f"The SSH host key of {shell.address} is {unknown.get_fingerprint()} ({kind})")
        if given.agree("Does `ssh-keygen -lf` on the host show the same fingerprint for that key in /etc/ssh?"):
            _pin(f"{shell.known_as} {kind} {text}")
        else:
            raise CommandError(f"the host key of {shell.address} was not confirmed. Nothing was changed on Proxmox VE")
    return True


def _pin(line: str) -> None:
    file = known_hosts()
    file.parent.mkdir(mode=0o700, exist_ok=True)
    file.touch(mode=0o600)
    with file.open("a") as stream:
        stream.write(f"{line}\n" if file.read_bytes()[-1:] in (b"", b"\n") else f"\n{line}\n")
