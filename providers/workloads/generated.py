"""``Generated``: a random value, made once: passwords, and the key that secrets' versions are made with."""

from __future__ import annotations

import secrets
import string
from typing import Any

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.providers.support.rotating import Numbered, Rotating

#: Nothing that a shell, a URL or a configuration file would take for more than text.
ALPHABET = string.ascii_letters + string.digits


class State(Numbered):
    """The inputs."""

    length: int


class GeneratedProvider(Rotating[State]):
    """Makes a value at first, and another one for each higher number."""

    watched = ("generation", "length")

    def setting(self, news: State) -> str:
        """The key in settings that the number comes from."""
        return "generate"

    def words(self, olds: State, news: State) -> str:
        """Nothing: what uses the value shows the change."""
        return ""

    def create(self, props: State) -> CreateResult:
        """The first value."""
        return CreateResult("generated", _made(props))

    def update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Another value."""
        return UpdateResult(_made(news))


def _made(props: State) -> dict[str, Any]:
    return {**props, "value": "".join(secrets.choice(ALPHABET) for _ in range(props["length"]))}


class Generated(Resource, module="swarm", name="Generated"):
    """A random text of letters and digits. Output ``value``, a secret; it stays until ``number`` rises."""

    value: pulumi.Output[str]

    def __init__(self, name: str, *, length: int, number: int, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__(
            GeneratedProvider(),
            name,
            {"length": length, "generation": number, "value": None},
            pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=["value"])),
        )
