"""``Generated``: a random value that is generated once. It serves as a password, or as the key for secret versions."""

from __future__ import annotations

import secrets
import string
from typing import Any

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.providers.base.rotating import Numbered, Rotating
from proxmox_swarm.providers.state_paths import state_name

#: Letters and digits only, because they need no escaping in a shell, a URL or a configuration file.
ALPHABET = string.ascii_letters + string.digits


class State(Numbered):
    """The inputs."""

    length: int


class GeneratedProvider(Rotating[State]):
    """The provider that generates a value on creation, and a new value for each higher number."""

    __module__ = state_name(__name__)
    watched = ("generation", "length")

    def setting(self, news: State) -> str:
        """Return the settings key of the rotation number."""
        return "generate"

    def describe_change(self, olds: State, news: State) -> str:
        """Return "", because the resources that use the value show the change."""
        return ""

    def on_create(self, props: State) -> CreateResult:
        """Generate the first value."""
        return CreateResult("generated", _with_new_value(props))

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Generate a new value."""
        return UpdateResult(_with_new_value(news))


def _with_new_value(props: State) -> dict[str, Any]:
    return {**props, "value": "".join(secrets.choice(ALPHABET) for _ in range(props["length"]))}


class Generated(Resource, module="swarm", name="Generated"):
    """A random string of letters and digits. The secret output ``value`` changes only when ``number`` increases."""

    value: pulumi.Output[str]

    def __init__(self, name: str, *, length: int, number: int, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__(
            GeneratedProvider(),
            name,
            {"length": length, "generation": number, "value": None},
            pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=["value"])),
        )
