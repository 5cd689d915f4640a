"""``Ldap``: a node that people log in to with their account from an LDAP directory."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import Address, Props, Provider, say
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import as_found, log_in
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.host.features import ldap
else:
    ldap = Lazy("proxmox_swarm.host.features.ldap")


class LdapProvider(Provider):
    """``differing`` is what a refresh found otherwise on the node: a preview shows it, and the next ``up`` puts it right."""

    watched = ("directory", "password", "user", "machine", "recreated", "differing")
    replacing = ("machine",)

    def check(self, _olds: dict[str, Any], news: dict[str, Any]) -> CheckResult:
        """Remember that this node is to have it still."""
        declared_now.declare_version("ldap", news["node"], news["node"], 0)
        return CheckResult(news, [])

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Let people in. Pulumi forgets one that fails here, so nothing of it stays."""
        try:
            return CreateResult(props["node"], _admit(props))
        except OperationError:
            with suppress(OperationError):
                _dismiss(props)
            raise

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Whether it is as declared; what was recorded stays where the node does not answer."""
        return as_found(
            id_,
            props,
            "logins from the LDAP directory",
            lambda ssh: {"differing": ldap.differing(ssh, _directory(props))},
        )

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """As declared now."""
        return UpdateResult(_admit(_news))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Let them in no more. It fails where they still could: only a machine that is being replaced may be out of reach."""
        try:
            _dismiss(_props)
        except OperationError as error:
            if not declared_now.versions("ldap", _props["node"]):
                raise
            say(_props["node"], f"logins from the LDAP directory not removed: {str(error).splitlines()[0]}")


def _admit(props: Props) -> dict[str, Any]:
    with log_in(props) as ssh:
        away = ldap.admit(ssh, _directory(props), install_timeout=float(props["install_timeout"]))
    for server in away:
        say(props["node"], f"a server of the LDAP directory does not answer, {server}")
    say(props["node"], "people from the LDAP directory may log in")
    return {**props, "differing": []}


def _dismiss(props: Props) -> None:
    with log_in(props) as ssh:
        ldap.dismiss(ssh)


def _directory(props: Props) -> ldap.Directory:
    return ldap.Directory(**plain(props["directory"]), password=props.get("password"))


class Ldap(Resource, module="swarm", name="Ldap"):
    """``directory`` has the fields of :class:`proxmox_swarm.host.features.ldap.Directory` but for the password."""

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        machine: pulumi.Input[str],
        directory: dict[str, Any],
        password: str | None,
        install_timeout: int,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            LdapProvider(),
            name,
            {
                **at,
                "machine": machine,
                "directory": directory,
                "password": pulumi.Output.secret(password) if password else None,
                "install_timeout": install_timeout,
                "differing": [],
            },
            pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=["password"])),
        )
