"""Registry logins, in the format that Docker Engine accepts with a service. Nodes use them to pull images."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass

import pulumi

DOCKER_HUB = "docker.io"
#: The server address of Docker Hub in a login (docker/cli, registry.IndexServer).
_HUB_ADDRESS = "https://index.docker.io/v1/"


@dataclass(frozen=True)
class Login:
    """The credentials for one image registry.

    Example::

        StackArgs(swarm=swarm, registries={"ghcr.io": Login("deploy", config.require_secret("token"))})
    """

    #: The account name.
    username: str
    #: The password or access token. It is stored as a Pulumi secret.
    password: pulumi.Input[str]


def registry_of(image: str) -> str:
    """Return the registry host of an image reference, or ``docker.io`` if the reference names no registry."""
    first, slash, _ = image.partition("/")
    return first if slash and ("." in first or ":" in first or first == "localhost") else DOCKER_HUB


def server(host: str) -> str:
    """Return the address under which Docker looks up a registry's login."""
    return _HUB_ADDRESS if host == DOCKER_HUB else host


def encode(host: str, username: str, password: str) -> str:
    """Return the value of the ``X-Registry-Auth`` header for a registry."""
    fields = {"username": username, "password": password, "serveraddress": server(host)}
    return base64.urlsafe_b64encode(json.dumps(fields).encode()).decode()


def header(image: pulumi.Input[str], logins: Mapping[str, Login]) -> pulumi.Output[str] | None:
    """Return the ``X-Registry-Auth`` header for an image as a secret, or None if its registry has no login."""
    if isinstance(image, str):
        logins = {host: login for host, login in logins.items() if host == registry_of(image)}
    if not logins:
        return None

    def encoded(image: str, passwords: Mapping[str, str]) -> str:
        host = registry_of(image)
        return encode(host, logins[host].username, passwords[host]) if host in logins else ""

    passwords = pulumi.Output.all(**{host: login.password for host, login in logins.items()})
    return pulumi.Output.secret(pulumi.Output.all(image, passwords).apply(lambda both: encoded(*both)))
