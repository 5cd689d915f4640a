"""People from an LDAP directory, on every node."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import pulumi

from proxmox_swarm.components.machines.base import Machine
from proxmox_swarm.providers.nodes.ldap import Ldap
from proxmox_swarm.providers.support.base import Address
from proxmox_swarm.settings.model import Node, Settings


def admit_people(
    settings: Settings,
    address: Callable[[Node], Address],
    machines: Mapping[str, Machine],
    after: Mapping[str, Sequence[pulumi.Resource]],
    parent: pulumi.Resource,
) -> None:
    """Have them log in to every node, where a directory is declared; ``after`` its member, so that a wrong one stops nothing.

    Raises pulumi.RunError where the authority's certificate cannot be read.
    """
    ldap = settings.access.ldap
    if ldap is None:
        return
    directory = ldap.model_dump(mode="json", warnings=False, exclude={"password"}, exclude_none=True)
    if ldap.ca:
        directory["ca"] = _certificate(Path(ldap.ca))
    for name, node in settings.nodes.items():
        Ldap(
            name,
            at=address(node),
            machine=machines[name].id,
            directory=directory,
            password=settings.typed_secret(ldap.password),
            install_timeout=settings.deadlines.boot,
            opts=pulumi.ResourceOptions(
                parent=parent, depends_on=after[name], deleted_with=machines[name].resource, delete_before_replace=True
            ),
        )


def _certificate(file: Path) -> str:
    """The text is in the state, readable: a key that was put into the file, too, must not get there."""
    try:
        text = file.read_text()
    except (OSError, UnicodeDecodeError) as error:
        raise pulumi.RunError(f"access.ldap.ca: {file} cannot be read: {error}") from None
    if "-----BEGIN CERTIFICATE-----" not in text:
        raise pulumi.RunError(f"access.ldap.ca: {file} holds no certificate in PEM (-----BEGIN CERTIFICATE-----)")
    if "PRIVATE KEY" in text:
        raise pulumi.RunError(f"access.ldap.ca: {file} holds a private key. Leave only the certificate in it")
    return text
