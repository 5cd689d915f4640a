"""Choose an SSH key and check that each host accepts it. `up` needs it to upload first-boot files."""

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
    """The key for hosts and nodes: its public half, and the file of the private one unless an agent has it."""

    user: str
    public: str
    file: Path | None

    def login(self) -> Login:
        """How the provider will log in with it."""
        if self.file is None:
            return Login(self.user, agent=os.environ["SSH_AUTH_SOCK"])
        return Login(self.user, key=self.file.read_text(), key_file=str(self.file))

    def variables(self) -> dict[str, str]:
        """Its lines in the stack's environment file."""
        return {_USER: self.user, **({_KEY: str(self.file)} if self.file else {_AGENT: "true"})}


def choose_key(kept: Mapping[str, str | None], hosts: Sequence[tuple[str, int]]) -> Key:
    """The configured key; else one that these hosts accept; else the first. Raises CommandError."""
    keys = candidates(kept)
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


def candidates(kept: Mapping[str, str | None]) -> list[Key]:
    """The keys that can be used without a passphrase, best first. One is made where there is none."""
    user = os.environ.get(_USER) or kept.get(_USER) or "root"
    found = []
    if os.environ.get("SSH_AUTH_SOCK"):
        listed = subprocess.run(["ssh-add", "-L"], capture_output=True, text=True, check=False)
        if listed.returncode == 0 and listed.stdout:
            found.append(Key(user, listed.stdout.splitlines()[0].strip(), None))
    # An earlier choice stays: the nodes accept no other key.
    if kept.get(_AGENT) == "true":
        if not found:
            raise CommandError("this stack uses an SSH agent, and none has a key: `eval $(ssh-agent) && ssh-add`")
        return found
    if named := os.environ.get(_KEY) or kept.get(_KEY):
        file = Path(named).expanduser().absolute()
        if not (public := _public(file)):
            raise CommandError(f"{_KEY} names {file}, which is missing, has a passphrase, or can be read by others")
        return [Key(user, public, file)]
    folder = Path.home() / ".ssh"
    files = [folder / name for name in _KEYS if (folder / name).exists()]
    found += [Key(user, public, file) for file in files if (public := _public(file))]
    if found:
        return found
    if files:
        raise CommandError(
            f"{files[0]} has a passphrase, and nobody types it in `up`: `eval $(ssh-agent) && ssh-add`, then this again"
        )
    folder.mkdir(mode=0o700, exist_ok=True)
    words = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(folder / _KEYS[0])]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CommandError(f"no SSH key was found, and none could be made: {done.stderr.strip()}")
    return [Key(user, _public(folder / _KEYS[0]), folder / _KEYS[0])]


def _public(file: Path) -> str:
    """The public half of a key; empty for one that cannot be read without a passphrase."""
    words = ["ssh-keygen", "-y", "-P", "", "-f", str(file)]
    return subprocess.run(words, capture_output=True, text=True, check=False).stdout.strip()


def open_hosts(shells: Sequence[Shell], given: Answers, *, change: bool) -> list[Shell]:
    """The hosts that accept the key. Offers to pin their host keys and, with ``change``, to copy the key."""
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
        except SshError:  # the checks at the end report it
            return False
    if unknown and given.person:
        kind, text = unknown.export_public_key().decode().split()[:2]
        say(f"The SSH host key of {shell.address} is {unknown.get_fingerprint()} ({kind})")
        if given.agree("Does `ssh-keygen -lf` show the same for that key in /etc/ssh on the host?"):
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
