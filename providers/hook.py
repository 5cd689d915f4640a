"""Commands of one's own on a node: before it joins the swarm, while it is in it, before it leaves, and when all is up."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, ClassVar

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.host.errors import CommandFailed, OperationError
from proxmox_swarm.providers.support.base import Address, Props, Provider, say, target
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import CONNECT_TIMEOUT
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh import connection
else:
    connection = Lazy("proxmox_swarm.host.ssh.connection")

#: By a file: its commands would read the rest of it from standard input, and everybody could read it on a command line.
SHELL = (
    "sh",
    "-c",
    'umask 077; file=$(mktemp); trap \'rm -f "$file"\' EXIT; cat > "$file"; '
    'DEBIAN_FRONTEND=noninteractive sh -e "$file" < /dev/null',
)
#: Lines of what a hook wrote that its error shows.
SHOWN = 10


class HookProvider(Provider):
    """``run`` and ``undo`` are shell scripts, run as root. ``run`` again where it changed, or the machine did."""

    watched = ("run", "undo", "secrets", "there", "machine")
    replacing = ("machine",)

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Run it. Raises CommandFailed: what comes after it in the graph then waits for the next `up`."""
        _run(props, "run")
        return CreateResult(props["node"], props)

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """Run it again where it is another one, or finds another secret or something else there."""
        if any(self._differs(key, _olds, _news) for key in ("run", "secrets", "there")):
            _run(_news, "run")
        return UpdateResult(_news)

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Run the other one. A node that is to go is not kept by what fails on it."""
        try:
            _run(_props, "undo")
        except OperationError as error:
            say(_props["node"], str(error))


def _run(props: Props, which: str) -> None:
    if not (script := props.get(which)):
        return
    moment = props["moments"][which]
    secrets: dict[str, str] = plain(props.get("secrets")) or {}
    exported = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in secrets.items())
    say(props["node"], f"runs {moment}")
    with connection.connect(target(props), CONNECT_TIMEOUT) as ssh:
        done = ssh.run(SHELL, input=f"{exported}{script}".encode(), sudo=True, timeout=float(props["timeout"]))
    if done.code != 0:
        told = (done.stdout + done.stderr).decode(errors="replace")
        for name, value in secrets.items():
            told = told.replace(value, f"({name})")
        said = told.strip().splitlines()[-SHOWN:]
        raise CommandFailed(
            f"running {moment}",
            target=str(target(props)),
            cause="\n".join([f"exit code {done.code}{f': {said[-1]}' if said else ''}", *said]),
            hint="Correct it, then run `up` again.",
        )


class _Hook(Resource):
    """``run`` and ``undo`` of a node, told by the ``moments`` that each kind has."""

    moments: ClassVar[Mapping[str, str]]

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        machine: pulumi.Input[str],
        run: str | None,
        undo: str | None = None,
        there: pulumi.Input[str] | None = None,
        timeout: int,
        secrets: Mapping[str, str],
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        """``there``: a text for the state of something, with which ``run`` goes again. ``secrets``: values by variable."""
        props = {**at, "machine": machine, "run": run, "undo": undo, "there": there}
        props |= {"moments": dict(self.moments), "timeout": timeout}
        if secrets:
            props["secrets"] = pulumi.Output.secret(dict(secrets))
            opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=["secrets"]))
        super().__init__(HookProvider(), name, props, opts)


class BeforeJoin(_Hook, module="swarm", name="BeforeJoin"):
    """Of a node that is ready and not in the swarm yet."""

    moments: ClassVar = {"run": "hooks.beforeJoin"}


class InSwarm(_Hook, module="swarm", name="InSwarm"):
    """Of a node that is in the swarm: ``run`` after its join, ``undo`` before it leaves."""

    moments: ClassVar = {"run": "hooks.afterJoin", "undo": "hooks.beforeLeave"}


class AfterUp(_Hook, module="swarm", name="AfterUp"):
    """Of a swarm whose nodes and services are up, as ``there`` says."""

    moments: ClassVar = {"run": "hooks.afterUp"}
