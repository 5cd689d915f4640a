"""The user's commands on a node: before it joins, after it joined, before it leaves, and after each `up`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar, Literal, NotRequired

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.common.errors import CommandFailed, CommandTimeout, OperationError
from proxmox_swarm.providers.support.base import Address, OnNode, Provider, say, target
from proxmox_swarm.providers.workarounds import declared_now, unknown_outputs
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain

#: So many of the last lines that a hook wrote are shown.
SHOWN = 10
#: What is said under this name is shown by `proxmox-swarm up`.
HOOK = "hook"
#: A change of one of these runs the hook again.
TRIGGERS = ("run", "local", "env", "secrets", "there", "recreated")


class State(OnNode[str]):
    """``run`` and ``undo`` are shell scripts, and ``moments`` has the settings key of each."""

    run: NotRequired[str | None]
    undo: NotRequired[str | None]
    moments: Mapping[str, str]
    timeout: int
    local: NotRequired[bool | None]
    env: NotRequired[Mapping[str, str] | None]
    secrets: NotRequired[Mapping[str, str]]


class HookProvider(Provider[State]):
    """Runs a hook, and again when it or the machine changes. A script cannot be checked, so there is no drift."""

    watched = (*TRIGGERS, "undo", "timeout", "machine")
    replacing = ("machine",)

    def _differs(self, key: str, olds: State, news: State) -> bool:
        if key == "there" and is_unknown(news.get(key)):  # also after a change of a member that keeps its id
            return super()._differs("parts", olds, news) or bool(unknown_outputs.changing("node_id"))
        return super()._differs(key, olds, news)

    def create(self, props: State) -> CreateResult:
        """Run it. Raises CommandFailed: what comes after it in the graph then waits for the next `up`."""
        _run(props, "run")
        return CreateResult(props["node"], {**props})

    def update(self, _id: str, _olds: State, _news: State) -> UpdateResult:
        """Run it again if the script, its variables or its trigger changed."""
        if any(self._differs(key, _olds, _news) for key in TRIGGERS):
            _run(_news, "run")
        return UpdateResult({**_news})

    def delete(self, _id: str, _props: State) -> None:
        """Run the other one, unless only the hook goes. A node that is to go is not kept by what fails on it."""
        if _props["node"] in declared_now.run.members:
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
            code, output = shell.run_here(script, variables, timeout)
        else:
            code, output = shell.run_on(node, script, variables, timeout)
    except CommandTimeout:
        hint = "Correct it or raise hooks.timeout, then run `up` again."
        raise CommandTimeout(action, target=where, cause=f"not done after {timeout:g} s", hint=hint) from None
    said = _lines(output.decode(errors="replace"), secrets)[-SHOWN:]
    if code != 0:
        commands = [f"$ {line}" for line in _lines(script, secrets)[:SHOWN]]
        cause = "\n".join([f"exit code {code}{f': {said[-1]}' if said else ''}", *commands, *said])
        raise CommandFailed(action, target=where, cause=cause, hint="Correct it, then run `up` again.")
    for line in said:
        say(HOOK, f"{node.node}: {line}")


def _lines(text: str, secrets: Mapping[str, str]) -> list[str]:
    """Without secrets, and without what a terminal would obey. A shell reflows a secret of several lines: each is one."""
    parts = {line.strip(): name for name, value in secrets.items() for line in value.splitlines() if line.strip()}
    for part in sorted(parts, key=len, reverse=True):
        text = text.replace(part, f"({parts[part]})")
    return ["".join(sign if sign.isprintable() else " " for sign in line) for line in text.strip().splitlines()]


class _Hook(Resource):
    """``run`` and ``undo`` of a node, told by the ``MOMENTS`` that each kind has."""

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
        """``there``: a text for the state of something, with which ``run`` goes again. ``secrets``: values by variable.

        ``parts``: ``there`` with the nodes' names for their ids, which a preview compares where ``there`` is unknown.
        """
        props: dict[str, Any] = {**at, "run": run, "undo": undo, "there": there, "parts": parts}
        props |= {"moments": dict(self.MOMENTS), "timeout": timeout, "local": local or None, "env": dict(env) or None}
        if secrets:
            props["secrets"] = pulumi.Output.secret(dict(secrets))
            opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=["secrets"]))
        super().__init__(HookProvider(), name, props, opts)


class BeforeJoin(_Hook, module="swarm", name="BeforeJoin"):
    """Of a node that is ready and not in the swarm yet."""

    MOMENTS: ClassVar = {"run": "hooks.beforeJoin"}


class InSwarm(_Hook, module="swarm", name="InSwarm"):
    """Of a node that is in the swarm: ``run`` after its join, ``undo`` before it leaves."""

    MOMENTS: ClassVar = {"run": "hooks.afterJoin", "undo": "hooks.beforeLeave"}


class AfterUp(_Hook, module="swarm", name="AfterUp"):
    """Of a swarm whose nodes and services are up, as ``there`` says."""

    MOMENTS: ClassVar = {"run": "hooks.afterUp"}
