"""Hooks: the user's scripts that run before a node joins, after it joins, before it leaves, and after each `up`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Literal, NotRequired

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.common.errors import CommandFailed, CommandTimeout, OperationError
from proxmox_swarm.common.text import printable
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Address, OnNode, say, target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

#: The number of lines that are shown from the end of a hook's output.
SHOWN = 10
#: The message prefix for hooks. `proxmox-swarm up` prints the messages that have this prefix.
HOOK = "hook"
#: The inputs whose change runs the hook again.
TRIGGERS = ("run", "local", "env", "secrets", "there", "recreated")


class State(OnNode[str]):
    """The inputs of a hook. ``run`` and ``undo`` are shell scripts, and ``moments`` maps each to its settings key."""

    run: NotRequired[str | None]
    undo: NotRequired[str | None]
    moments: Mapping[str, str]
    timeout: int
    local: NotRequired[bool | None]
    env: NotRequired[Mapping[str, str] | None]
    secrets: NotRequired[Mapping[str, str]]


class HookProvider(Provider[State]):
    """The provider that runs a hook, and again when the hook or the machine changes. A hook never reports drift."""

    __module__ = state_name(__name__)
    watched = (*TRIGGERS, "undo", "timeout", "machine")
    replacing = ("machine",)

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == "there" and is_unknown(news.get(key)):  # It is also unknown if an updated member keeps its ID.
            return super()._differs("parts", olds, news) or bool(provider_run.current.changing.node_id)
        return super()._differs(key, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Run the hook. Raises CommandFailed, and the resources that depend on the hook then wait for the next `up`."""
        _run(props, "run")
        return CreateResult(props["node"], {**props})

    def on_update(self, _id: str, _olds: State, _news: State) -> UpdateResult:
        """Run the hook again if its script, its variables or its trigger changed."""
        if any(self._differs(key, _olds, _news) for key in TRIGGERS):
            _run(_news, "run")
        return UpdateResult({**_news})

    def on_delete(self, _id: str, _props: State) -> None:
        """Run the ``undo`` script if the node is leaving. A failure is reported, and does not block the node's removal."""
        if _props["node"] in provider_run.current.declared.members:
            return
        try:
            _run(_props, "undo")
        except OperationError as error:
            say(HOOK, str(error))


def _run(props: State, which: Literal["run", "undo"]) -> None:
    from proxmox_swarm.host.features import hook as shell

    if not (script := props.get(which)):
        return
    node, moment, timeout = target(props), props["moments"][which], props["timeout"]
    secrets: dict[str, str] = plain(props.get("secrets")) or {}
    variables = {"NODE_NAME": node.node, "NODE_ADDRESS": node.address, **(props.get("env") or {}), **secrets}
    action, where = f"running {moment}", f"this machine, for {node.node}" if props.get("local") else str(node)
    say(HOOK, f"{node.node} runs {moment}")
    try:
        if props.get("local"):
            code, output = shell.run_locally(script, variables, timeout)
        else:
            code, output = shell.run_on_node(node, script, variables, timeout)
    except CommandTimeout:
        hint = "Fix the hook or raise hooks.timeout, then run `up` again."
        raise CommandTimeout(action, target=where, cause=f"timed out after {timeout:g} s", hint=hint) from None
    output_lines = _safe_lines(output.decode(errors="replace"), secrets)[-SHOWN:]
    if code != 0:
        commands = [f"$ {line}" for line in _safe_lines(script, secrets)[:SHOWN]]
        cause = "\n".join(
            [f"exit code {code}{f': {output_lines[-1]}' if output_lines else ''}", *commands, *output_lines]
        )
        raise CommandFailed(action, target=where, cause=cause, hint="Fix the hook, then run `up` again.")
    for line in output_lines:
        say(HOOK, f"{node.node}: {line}")


def _safe_lines(text: str, secrets: Mapping[str, str]) -> list[str]:
    """Return the lines of ``text`` without secrets and control characters.

    Each line of a multi-line secret is masked separately, because a shell may reflow the secret.
    """
    parts = {line.strip(): name for name, value in secrets.items() for line in value.splitlines() if line.strip()}
    for part in sorted(parts, key=len, reverse=True):
        text = text.replace(part, f"({parts[part]})")
    return [printable(line, keep="") for line in text.strip().splitlines()]


class _Hook(Resource):
    """The base class of the hook resources. ``MOMENTS`` maps ``run`` and ``undo`` to their settings keys."""

    MOMENTS: ClassVar[Mapping[str, str]]

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        run: str | None,
        undo: str | None = None,
        there: pulumi.Input[str] | None = None,
        parts: pulumi.Input[str] | None = None,
        timeout: int,
        local: bool,
        env: Mapping[str, str],
        secrets: Mapping[str, str],
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        """Declare a hook. ``secrets`` maps variable names to secret values.

        ``there`` is a digest of the members and services, and ``run`` runs again when it changes. ``parts`` is the same
        digest with node names in place of node IDs. A preview compares ``parts`` while ``there`` is unknown.
        """
        props: dict[str, Any] = {**at, "run": run, "undo": undo, "there": there, "parts": parts}
        props |= {"moments": dict(self.MOMENTS), "timeout": timeout, "local": local or None, "env": dict(env) or None}
        if secrets:
            props["secrets"] = pulumi.Output.secret(dict(secrets))
            opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=["secrets"]))
        super().__init__(HookProvider(), name, props, opts)


class BeforeJoin(_Hook, module="swarm", name="BeforeJoin"):
    """The hook that runs when a node is prepared, before it joins the swarm."""

    MOMENTS: ClassVar = {"run": "hooks.beforeJoin"}


class InSwarm(_Hook, module="swarm", name="InSwarm"):
    """The hooks of a member: ``run`` runs after the node joins, and ``undo`` before it leaves."""

    MOMENTS: ClassVar = {"run": "hooks.afterJoin", "undo": "hooks.beforeLeave"}


class AfterUp(_Hook, module="swarm", name="AfterUp"):
    """The hook that runs when all nodes and services are up, and again whenever they change."""

    MOMENTS: ClassVar = {"run": "hooks.afterUp"}
