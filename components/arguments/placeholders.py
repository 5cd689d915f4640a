"""Placeholders for the values that a preview does not know. The checks read them, and resources get unknown inputs."""

from __future__ import annotations

import base64
import hashlib
import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import pulumi

from proxmox_swarm.settings.errors import ENCRYPTED, UNKNOWN_IN_PREVIEW
from proxmox_swarm.state.urn import DYNAMIC
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.toolchain import ToolchainError

TEXT = UNKNOWN_IN_PREVIEW
#: Numbers that are valid ports and unlikely to be in use. Each is used once, so that two unknown ports do not conflict.
_NUMBERS = itertools.cycle(range(59731, 59999))
#: The most combinations of text and numbers to try for one Docker stack. Each runs the Docker CLI.
_ATTEMPTS = 32


class Placeholders:
    """The placeholders of one component."""

    def __init__(self) -> None:
        self._used: set[str] = set()

    def text(self) -> str:
        """Return the placeholder for a variable."""
        return self._use(TEXT)

    def secret(self) -> str:
        """Return the placeholder for a secret, which the checks of secrets skip."""
        return self._use(ENCRYPTED)

    def ssh_key(self) -> str:
        """Return a new, well-formed public key that nobody has the private key of."""
        blob = b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + hashlib.sha256(f"{TEXT} {len(self._used)}".encode()).digest()
        return f"ssh-ed25519 {self._use(base64.b64encode(blob).decode())}"

    def variables(self, owner: str, names: Sequence[str], read: Callable[[dict[str, str]], object]) -> dict[str, str]:
        """Return placeholders with which ``read`` accepts a Compose file: text if possible, and otherwise numbers.

        Raises pulumi.RunError if it accepts none.
        """
        numbers, first = {name: str(next(_NUMBERS)) for name in names}, None
        choices = (some for count in range(len(names) + 1) for some in itertools.combinations(names, count))
        for as_numbers in itertools.islice(choices, _ATTEMPTS):
            values = {name: numbers[name] if name in as_numbers else TEXT for name in names}
            try:
                read(values)
            except ToolchainError as error:
                raise pulumi.RunError(str(error)) from None
            except StackUnreadable as error:
                first = first or error
            else:
                return {name: self._use(value) for name, value in values.items()}
        raise pulumi.RunError(
            f"{first}\n{owner}: the preview read the Compose file with `{TEXT}` for {', '.join(names)}, because only `up` "
            "knows the value. If the error above is about that text, pass a plain value, or create the resource that the "
            "value comes from first"
        )

    def options(self) -> pulumi.ResourceOptions:
        """Return the options that make each input with a placeholder unknown, in all children of a component."""
        return pulumi.ResourceOptions(transformations=[self._transform] if self._used else None)

    def _use(self, placeholder: str) -> str:
        self._used.add(placeholder)
        return placeholder

    def _transform(self, child: pulumi.ResourceTransformationArgs) -> pulumi.ResourceTransformationResult | None:
        if not child.type_.startswith(DYNAMIC):
            return None
        props = {key: value if key.startswith("__") else self._masked(value) for key, value in child.props.items()}
        return pulumi.ResourceTransformationResult(props, child.opts)

    def _masked(self, value: Any) -> Any:
        if isinstance(value, pulumi.Output):
            return value.apply(lambda inner: pulumi.Output.from_input(self._masked(inner)))
        if isinstance(value, Mapping) and not any(map(self._is_in, value)):
            return {key: self._masked(entry) for key, entry in value.items()}
        if isinstance(value, list | tuple):
            return [self._masked(entry) for entry in value]
        return unknown() if isinstance(value, Mapping) or self._is_in(value) else value

    def _is_in(self, value: object) -> bool:
        return any(placeholder in str(value) for placeholder in self._used)


def unknown() -> pulumi.Output[Any]:
    """Return an output whose value is unknown."""
    return pulumi.Output.from_input(pulumi.UNKNOWN)
