"""Store the API token and the CA certificates of a Proxmox VE cluster on this computer."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterable
from pathlib import Path

from requests.utils import DEFAULT_CA_BUNDLE_PATH

from proxmox_swarm.common.default_stack import config_home

#: The system CA bundles of Debian, Red Hat and their derivatives.
_BUNDLES = (Path("/etc/ssl/certs/ca-certificates.crt"), Path("/etc/pki/tls/certs/ca-bundle.crt"))


def bundle(pems: Iterable[str]) -> str:
    """Return a PEM bundle with the system's CA certificates, followed by ``pems``."""
    system_bundle = next((file for file in _BUNDLES if file.exists()), Path(DEFAULT_CA_BUNDLE_PATH))
    return "\n".join([system_bundle.read_text().rstrip(), *pems, ""])


def save_bundle(stack: str, text: str) -> Path:
    """Write the stack's CA bundle and return its path."""
    file = config_home() / f"{stack}-ca.pem"
    file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    file.write_text(text)
    return file


def keychain_commands(stack: str, pems: Iterable[str]) -> list[str]:
    """On macOS, write the cluster's CA certificates to files, and return the commands that add them to the keychain.

    The Proxmox VE provider is a Go program, and Go ignores SSL_CERT_FILE on macOS.
    """
    commands = []
    for number, pem in enumerate(pems if sys.platform == "darwin" else (), 1):
        file = config_home() / f"{stack}-authority-{number}.pem"
        file.write_text(pem)
        keychain = "~/Library/Keychains/login.keychain-db"
        commands.append(f"security add-trusted-cert -p ssl -k {keychain} {shlex.quote(str(file))}")
    return commands
