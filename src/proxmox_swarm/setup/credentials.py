"""What this machine keeps of a Proxmox VE cluster: its token and its authorities."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from dotenv import dotenv_values
from requests.utils import DEFAULT_CA_BUNDLE_PATH

from proxmox_swarm.runner.environment import config_home, environment_file

#: Where Debian, Red Hat and their relatives keep what they trust.
_BUNDLES = (Path("/etc/ssl/certs/ca-certificates.crt"), Path("/etc/pki/tls/certs/ca-bundle.crt"))


def kept(stack: str) -> Mapping[str, str | None]:
    """What the stack's environment file says."""
    return dotenv_values(environment_file(stack)) if environment_file(stack).exists() else {}


def bundle(pems: Iterable[str]) -> str:
    """The cluster's own authorities after those that this machine trusts."""
    known = next((file for file in _BUNDLES if file.exists()), Path(DEFAULT_CA_BUNDLE_PATH))
    return "\n".join([known.read_text().rstrip(), *pems, ""])


def keep_bundle(stack: str, text: str) -> Path:
    """Write the stack's bundle."""
    file = config_home() / f"{stack}-ca.pem"
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    file.write_text(text)
    return file
