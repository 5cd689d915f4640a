"""``NodeCommand``: run a shell script on a node with pulumi-command.

Nothing else in this package imports this module, so only programs that use it load ``pulumi_command`` and need its plugin.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pulumi
from pulumi_command import remote

from proxmox_swarm.common.errors import HostKeyMismatch
from proxmox_swarm.common.plural import form
from proxmox_swarm.components.node_ref import NodeRef
from proxmox_swarm.host.ssh.credentials import jump_host, known_hosts
from proxmox_swarm.host.ssh.pinned import pinned_key
from proxmox_swarm.state import Kind

_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


@dataclass(frozen=True)
class NodeCommandArgs:
    """The arguments of :class:`NodeCommand`."""

    #: The node that runs the script, from ``SwarmCluster.node`` or ``SwarmRef.node``.
    node: NodeRef
    #: The shell commands. They run as root with ``sh -e``.
    script: pulumi.Input[str]
    #: Environment variables for the script. ``NODE_NAME`` and ``NODE_ADDRESS`` are always set.
    env: Mapping[str, pulumi.Input[str]] = field(default_factory=dict)
    #: Secret environment variables. If there are any, the output is a secret too, and is shown only if the script fails.
    secrets: Mapping[str, pulumi.Input[str]] = field(default_factory=dict)
    #: Additional values. The script runs again when one of them changes.
    triggers: Sequence[pulumi.Input[Any]] = ()
    #: The time limit in seconds. A script that exceeds it is stopped with exit code 124.
    timeout: int = 600


class NodeCommand(pulumi.ComponentResource):
    """A shell script that runs on a node after the node has joined the swarm.

    The script runs again when the node is rebuilt, or when the script, a variable or a trigger changes. Deleting the
    resource runs nothing, so an offline node cannot block the deletion. The SSH login uses the agent at ``SSH_AUTH_SOCK``.

    Example::

        NodeCommand("scratch", NodeCommandArgs(node=swarm.node("docker-app-1"), script="mkdir -p /srv/scratch"))

    Args:
        name: The Pulumi name of the component.
        args: The node, the script and its variables.
        opts: The Pulumi resource options.

    Raises:
        ValueError: A variable name or the timeout is invalid.
        HostError: The jump host is invalid, or has no usable key in ``known_hosts``.
    """

    #: The standard output of the script.
    stdout: pulumi.Output[str]
    #: The standard error of the script.
    stderr: pulumi.Output[str]

    def __init__(self, name: str, args: NodeCommandArgs, opts: pulumi.ResourceOptions | None = None) -> None:
        node = args.node
        secrets = {key: pulumi.Output.secret(value) for key, value in args.secrets.items()}
        variables = {"NODE_NAME": node.name, "NODE_ADDRESS": node.address, **args.env, **secrets}
        if invalid := [key for key in variables if not _VARIABLE.fullmatch(key)]:
            raise ValueError(
                f"NodeCommand {name}: invalid variable {form(invalid, 'name')} {invalid}. Use letters, digits and _"
            )
        if args.timeout <= 0:
            raise ValueError(f"NodeCommand {name}: timeout is {args.timeout}. Use a positive number of seconds")
        login = connection(node)
        super().__init__(Kind.NODE_COMMAND, name, None, opts)
        if not os.environ.get("SSH_AUTH_SOCK") and not pulumi.runtime.is_dry_run():
            pulumi.log.warn(
                f"no SSH agent: the script cannot run on {node.name}. Start ssh-agent and add your key with ssh-add",
                self,
            )
        command = remote.Command(
            name,
            connection=login,
            create=pulumi.Output.from_input(node.user).apply(lambda user: _shell(user, args.timeout)),
            # Standard input keeps values out of the process list, and sshd accepts no variables without AcceptEnv.
            stdin=pulumi.Output.concat(pulumi.Output.from_input(variables).apply(_exports), args.script),
            add_previous_output_in_env=False,
            logging=remote.Logging.NONE if secrets else remote.Logging.STDOUT_AND_STDERR,
            triggers=[node.engine_id, *args.triggers],
            opts=pulumi.ResourceOptions(
                parent=self,
                depends_on=list(node.ready),
                # The provider runs the script at every update, even if only the user's jump host differs. So the
                # resource is only ever replaced, and a replacement takes the current values of ignored inputs.
                ignore_changes=["connection", "create"],
                replace_on_changes=["stdin", "logging"],
                additional_secret_outputs=["stdout", "stderr"] if secrets else [],
            ),
        )
        self.stdout, self.stderr = command.stdout, command.stderr
        self.register_outputs({"stdout": self.stdout, "stderr": self.stderr})


def connection(node: NodeRef) -> remote.ConnectionArgs:
    """Return the SSH connection to a node, for any resource of ``pulumi_command.remote``.

    The connection contains no private key and no agent socket: the provider reads ``SSH_AUTH_SOCK`` when it connects.

    Example::

        remote.CopyToRemote(
            "motd",
            connection=connection(node),
            source=pulumi.FileAsset("motd"),
            remote_path="/tmp/motd",
            triggers=[node.engine_id],
            opts=pulumi.ResourceOptions(depends_on=list(node.ready)),
        )

    Raises:
        HostError: The jump host is invalid, or has no usable key in ``known_hosts``.
    """
    return remote.ConnectionArgs(
        host=node.address, port=node.port, user=node.user, host_key=node.host_key, proxy=_proxy()
    )


def _proxy() -> remote.ProxyConnectionArgs | None:
    if (jump := jump_host()) is None:
        return None
    key = pinned_key(known_hosts(), jump.host, jump.port)
    # Without a key, the provider accepts any host. With a key, it offers only the algorithm named after the key type.
    # For RSA that is SHA-1, disabled since OpenSSH 8.8 (pulumi-command 1.2.1, provider/pkg/provider/remote/connection.go).
    if key is None or key.startswith("ssh-rsa "):
        raise HostKeyMismatch(
            "reading the pinned host key",
            target=f"jump host {jump.user}@{jump.host}:{jump.port}",
            cause=f"{known_hosts()} has no Ed25519 or ECDSA key for this host",
            hint=f"Get the key with `ssh-keyscan -p {jump.port} {jump.host}`, compare it with the key on the jump host, "
            "and add it to that file.",
        )
    return remote.ProxyConnectionArgs(host=jump.host, port=jump.port, user=jump.user, host_key=key)


def _shell(user: str, timeout: int) -> str:
    """Return the command that runs a script from stdin. It reads the whole script first, so no command can consume it."""
    sudo = [] if user == "root" else ["sudo", "-n", "--"]
    return shlex.join([*sudo, "timeout", "-k", "10", str(timeout), "sh", "-ec", 'eval "$(cat)"'])


def _exports(variables: Mapping[str, Any]) -> str:
    return "".join(f"export {key}={shlex.quote(str(value))}\n" for key, value in sorted(variables.items()))
