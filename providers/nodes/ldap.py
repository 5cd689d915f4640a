"""``Ldap``: logins to a node with accounts from an LDAP directory."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, NotRequired, TypedDict, Unpack

from pulumi import Output, ResourceOptions
from pulumi.dynamic import Resource

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base.inputs import Address, OnNode, Props, say
from proxmox_swarm.providers.nodes.host_feature import HostFeatureProvider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.host.features import ldap
    from proxmox_swarm.host.ssh.connection import Connection


class Inputs(TypedDict):
    """``directory`` has the fields of :class:`proxmox_swarm.host.features.ldap.Directory`, except the password."""

    directory: Props
    password: NotRequired[str | None]
    install_timeout: int


class State(OnNode[str], Inputs):
    """The inputs and outputs of ``Ldap``."""


class LdapProvider(HostFeatureProvider[State]):
    """The provider that runs SSSD on a node."""

    __module__ = state_name(__name__)
    feature, title = "ldap", "LDAP logins"
    watched = ("directory", "password", "user")
    strict = True

    def apply_on(self, ssh: Connection, props: State, previous: State | None) -> None:
        """Set up LDAP logins. Undo a failed creation, because Pulumi does not record it and no later run would undo it."""
        from proxmox_swarm.host.features import ldap

        try:
            offline = ldap.apply(ssh, _directory(props), install_timeout=props["install_timeout"])
        except OperationError:
            if previous is None:
                with suppress(OperationError):
                    ldap.remove(ssh)
            raise
        for server in offline:
            say(props["node"], f"an LDAP server is unreachable: {server}")
        say(props["node"], "LDAP users can log in")

    def check_on(self, ssh: Connection, props: State) -> list[str]:
        """Check SSSD, NSS, PAM, sudo and sshd."""
        from proxmox_swarm.host.features import ldap

        return ldap.check(ssh, _directory(props))

    def remove_from(self, ssh: Connection, _props: State) -> None:
        """Disable LDAP logins."""
        from proxmox_swarm.host.features import ldap

        ldap.remove(ssh)

    def drift(self, differences: list[str]) -> Props:
        """Return the differences as ``differing``, because existing states have that key instead of ``in_force``."""
        return {"differing": differences}


def _directory(props: State) -> ldap.Directory:
    from proxmox_swarm.host.features import ldap

    return ldap.Directory(**plain(props["directory"]), password=props.get("password"))


class Ldap(Resource, module="swarm", name="Ldap"):
    """LDAP logins on one node."""

    def __init__(self, name: str, at: Address, opts: ResourceOptions, **inputs: Unpack[Inputs]) -> None:
        password = Output.secret(inputs["password"]) if inputs.get("password") else None
        opts = ResourceOptions.merge(opts, ResourceOptions(additional_secret_outputs=["password"]))
        super().__init__(LdapProvider(), name, {**at, **inputs, "password": password, "differing": []}, opts)
