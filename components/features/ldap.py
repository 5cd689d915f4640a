"""Logins from an LDAP directory: ``access.ldap``."""

from __future__ import annotations

from pathlib import Path

import pulumi

from proxmox_swarm.components.features.base import FeatureNode
from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.providers.nodes.ldap import Ldap


def after_join(node: FeatureNode, after: Resources) -> Resources:
    """Declare LDAP logins after the join, so that wrong LDAP settings do not keep a node out of the swarm.

    Raises pulumi.RunError if the CA certificate cannot be read.
    """
    settings, ldap = node.settings, node.settings.access.ldap
    if ldap is None:
        return []
    directory = ldap.model_dump(mode="json", warnings=False, exclude={"password"}, exclude_none=True)
    if ldap.ca:
        directory["ca"] = _certificate(Path(ldap.ca))
    password, timeout = settings.typed_secret(ldap.password), settings.deadlines.boot
    return [
        Ldap(
            node.name,
            node.feature_inputs,
            node.options(after),
            directory=directory,
            password=password,
            install_timeout=timeout,
        )
    ]


def _certificate(file: Path) -> str:
    """Read the CA certificate. The state stores it unencrypted, so a file with a private key is refused."""
    try:
        text = file.read_text()
    except (OSError, UnicodeDecodeError) as error:
        raise pulumi.RunError(f"access.ldap.ca: {file} cannot be read: {error}") from None
    if "-----BEGIN CERTIFICATE-----" not in text:
        raise pulumi.RunError(f"access.ldap.ca: {file} contains no PEM certificate (-----BEGIN CERTIFICATE-----)")
    if "PRIVATE KEY" in text:
        raise pulumi.RunError(f"access.ldap.ca: {file} contains a private key. Remove everything but the certificate")
    return text
