"""The file layout of a lab. Each lab has its own directory, so several labs can run side by side."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.common import atomic
from proxmox_swarm.common.hints import LAB_VARIABLE
from proxmox_swarm.common.lab_directory import lab_directory

VARIABLE = LAB_VARIABLE
default_directory = lab_directory


@dataclass(frozen=True)
class Paths:
    """The files of the lab in ``root``."""

    root: Path

    @property
    def secrets(self) -> Path:
        """The directory with the private keys, the API token and the passphrase. It survives ``lab down``."""
        return self.root / "secrets"

    @property
    def identity(self) -> Path:
        """The operator's SSH key, for the nodes and for the Proxmox VE hosts."""
        return self.secrets / "id_ed25519"

    @property
    def passphrase(self) -> Path:
        """The file with the passphrase that encrypts Pulumi's secrets."""
        return self.secrets / "passphrase"

    @property
    def token(self) -> Path:
        """The file with the API token, in the form ``user@realm!name=secret``."""
        return self.secrets / "api-token"

    @property
    def ca(self) -> Path:
        """The certificate of the CA that signed the API certificates."""
        return self.root / "ca.pem"

    @property
    def run(self) -> Path:
        """The directory for runtime files, including the machines' mount points and console logs."""
        return self.root / "run"

    @property
    def control(self) -> Path:
        """The daemon's control socket."""
        return self.run / "control.sock"

    @property
    def log(self) -> Path:
        """The directory for log files."""
        return self.root / "log"

    @property
    def record(self) -> Path:
        """The API log, with one JSON line for each request and task event."""
        return self.log / "api.jsonl"

    @property
    def pve(self) -> Path:
        """The directory with the state of the emulated Proxmox VE cluster."""
        return self.root / "pve"

    @property
    def storage(self) -> Path:
        """The directory with the contents of the Proxmox VE storages."""
        return self.root / "storage"

    @property
    def bare_hosts(self) -> Path:
        """The directory with the disks of the bare hosts."""
        return self.root / "bare"

    @property
    def images(self) -> Path:
        """The directory with the machine images in use, named by digest."""
        return self.root / "images"

    @property
    def registry(self) -> Path:
        """The storage directory of the image registry."""
        return self.root / "registry"

    @property
    def bin(self) -> Path:
        """The directory that ``lab exec`` puts first on PATH."""
        return self.root / "bin"

    @property
    def home(self) -> Path:
        """The HOME directory for ``lab exec``."""
        return self.root / "home"

    @property
    def state(self) -> Path:
        """Pulumi's state backend."""
        return self.root / "state"

    @property
    def pulumi_home(self) -> Path:
        """The PULUMI_HOME directory for ``lab exec``."""
        return self.root / "pulumi-home"

    @property
    def resolv_conf(self) -> Path:
        """The file that ``lab exec`` mounts at ``/etc/resolv.conf``."""
        return self.root / "resolv.conf"

    @property
    def nsswitch(self) -> Path:
        """The file that ``lab exec`` mounts at ``/etc/nsswitch.conf``, so that lookups bypass a local resolver."""
        return self.root / "nsswitch.conf"

    @property
    def ssh_config(self) -> Path:
        """The SSH client's configuration in ``lab exec``."""
        return self.root / "ssh_config"

    @property
    def known_hosts(self) -> Path:
        """The pinned host keys for the SSH client in ``lab exec``."""
        return self.root / "known_hosts"

    @property
    def machine_kind(self) -> Path:
        """The file with the kind of machine. It is absent for containers on this computer's kernel."""
        return self.root / "kernel"

    #: The former name of ``machine_kind``.
    kernel = machine_kind

    @property
    def pve_version(self) -> Path:
        """The file with the emulated Proxmox VE version. It is absent until a version is chosen."""
        return self.pve / "version"

    @property
    def settings(self) -> Path:
        """The settings that are specific to this computer. The lab's stack files include this file."""
        return self.root / "settings.yaml"

    def make(self) -> None:
        """Create the lab's directories, accessible only to their owner."""
        for path in (
            self.root, self.secrets, self.run, self.log, self.pve, self.storage, self.images, self.bin, self.home,
            self.home / ".ssh", self.state, self.pulumi_home,
        ):  # fmt: skip
            path.mkdir(parents=True, exist_ok=True, mode=0o700)
        self.root.chmod(0o700)


def write(path: Path, text: str | bytes, mode: int = 0o600) -> None:
    """Write a file of the lab atomically.

    An identical file is not replaced, because a command in the lab may have it bind-mounted.
    """
    content = text.encode() if isinstance(text, str) else text
    if path.is_file() and path.stat().st_mode & 0o777 == mode and path.read_bytes() == content:
        return
    # A link on a machine's disk would resolve to a file of this computer.
    atomic.write(path, content, mode=mode, follow_links=False, durable=False)
