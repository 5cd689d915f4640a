"""Settings for the workloads in the swarm: overlay networks, secrets, registries and Docker stacks."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from proxmox_swarm.settings.checks.values import refuse
from proxmox_swarm.settings.errors import ENCRYPTED
from proxmox_swarm.settings.schema.types import (
    DURATION,
    Address4,
    Deadline,
    Keys,
    Labels,
    Maybe,
    Name,
    NodeSubnet,
    StackName,
    Variable,
    key,
)

ReadAs = Literal["compose", "stack"]
FilePath = Annotated[str, Field(min_length=1)]
#: A list of paths. A single path may be written without the list.
FilePaths = Annotated[list[FilePath], BeforeValidator(lambda value: [value] if isinstance(value, str) else value)]


def _argument(argument: str) -> str:
    """Validate a command argument. It cannot be encrypted: messages show it, and `up` runs the command before Pulumi."""
    if "\0" in argument or argument == ENCRYPTED:
        refuse("not a valid command argument")
    return argument


Argument = Annotated[str, AfterValidator(_argument)]


class Overlay(Keys):
    """`overlays.<overlay>`: An overlay network that Docker stacks share. A Compose file refers to it with `external:
    true`. The name `ingress` configures the network of the routing mesh. Any change recreates the network and the
    services that use it.
    """

    attachable: bool = key(
        "Allows standalone containers to attach to the network.", "true or false", default=False, example="true"
    )
    encrypted: bool = key(
        "Encrypts the network's traffic between nodes with IPsec. Every node needs Docker 29.8.2 or newer, and IP "
        "protocol 50 (ESP) must be open between the nodes.",
        "true or false",
        default=False,
        example="true",
    )
    internal: bool = key(
        "Blocks connections from the network to external addresses.", "true or false", default=False, example="true"
    )
    subnet: Maybe[NodeSubnet] = key(
        "The IPv4 subnet of the network.",
        "an IPv4 subnet",
        default=None,
        example="10.201.9.0/24",
        otherwise="the next free subnet of `cluster.addressPool`",
    )
    gateway: Maybe[Address4] = key(
        "The gateway address of the network. This key requires `subnet`.",
        "an address in the overlay's subnet",
        default=None,
        example="10.201.9.1",
        otherwise="the first address of the subnet",
    )
    mtu: Maybe[int] = key(
        "The MTU in bytes of the underlying network between the nodes. The MTU of the overlay itself is 50 bytes "
        "lower.",
        "a whole number, 1280 to 9216",
        default=None,
        example="1450",
        otherwise="`1500`, regardless of the MTU of the nodes' networks",
        ge=1280,
        le=9216,
    )
    labels: Labels = key(
        "The labels of the network.", "a mapping of label name to text", default=dict, example="{team: web}"
    )


class SecretSource(Keys):
    """`secrets.<secret>`: A secret whose value is generated, or is printed by a command. To store your own value
    instead, use [`proxmox-swarm secret set`](secrets.md).
    """

    generate: Maybe[int] = key(
        "Generates a random value once and stores it, encrypted, in the Pulumi state. Increase the number to "
        "generate a new value.",
        "a whole number, 1 or more",
        default=None,
        example="1",
        otherwise="none",
        ge=1,
    )
    command: Maybe[list[Argument]] = key(
        "A program that prints the value, followed by its arguments, as an alternative to `generate`. `up` runs the "
        "program in the project folder, without a shell.",
        "a list of the program and its arguments",
        default=None,
        example="[sops, -d, secrets/tls.key]",
        otherwise="none",
        min_length=1,
    )
    timeout: Deadline = key(
        "The timeout for `command`.", f"1s to 1d: {DURATION}", default=120, example="5m", otherwise="2m"
    )


class Generate(Keys):
    """A secret with a generated value. A higher ``generate`` number produces a new value."""

    generate: int


class Registry(Keys):
    """`registries.<host>`: The credentials that nodes use to pull images from the registry `<host>`. Use `docker.io`
    for Docker Hub.
    """

    username: str = key("The user name for the registry.", "text", example="robot", min_length=1)
    password: Name = key(
        "The name of the secret that contains the password or access token.",
        "a key of `secrets`",
        example="registry_password",
    )


class Stack(Keys):
    """`stacks.<stack>`: A Docker stack to deploy from a Compose file. Only the stacks listed here are deployed. If you
    delete an entry, `up` removes that stack from the swarm.
    """

    file: str = key(
        "The path of the Compose file, relative to the project.",
        "a path relative to the project",
        default=None,
        example="apps/shop/compose.yaml",
        otherwise="`stacks/<stack>/compose.yaml`",
        min_length=1,
    )
    files: list[FilePath] = key(
        "Several Compose files to use instead of `file`, each merged over the earlier ones. Relative paths "
        "in all files start from the folder of the first file.",
        "a list of paths relative to the project, instead of `file`",
        default=list,
        example="[apps/shop/compose.yaml, apps/shop/compose.prod.yaml]",
    )
    after: list[Name] = key(
        "The Docker stacks that must be running before this stack is deployed.",
        "a list of keys of `stacks`",
        default=list,
        example="[storage]",
    )
    env: dict[Variable, str] = key(
        "The values of the variables in the Compose file.",
        "a mapping of variable name to text. Quote values that look like a number, boolean or date",
        default=dict,
        example='{PORT: "8080"}',
    )
    env_file: FilePaths = key(
        "One or more files with values for the variables in the Compose file. Values in `env` take precedence.",
        "a path or a list of paths",
        default=list,
        example="apps/shop/.env",
    )
    profiles: list[Name] = key(
        "The Compose profiles to enable. Services with these profiles are deployed in addition to the services "
        "without a profile.",
        "a list of profiles in the Compose file",
        default=list,
        example="[debug]",
    )
    read_as: Maybe[ReadAs] = key(
        "Whether the files are read like `docker compose` or like `docker stack deploy`, [where the two "
        "differ](compose.md#two-readings). Changing it can change the passwords of a running application.",
        "`compose` or `stack`",
        default=None,
        example="compose",
        otherwise="`stack`, with a warning for each difference",
    )
    data_folders: FilePaths = key(
        "The mounted relative folders that are [stored on a node](compose.md#data-folders), even if the project has "
        "files in them.",
        "a list of paths relative to the first Compose file",
        default=list,
        example="[./data]",
    )
    timeout: Deadline = key(
        "The timeout for each service of the stack to converge to its declared state.",
        f"1s to 1d: {DURATION}",
        default=None,
        example="15m",
        otherwise="`deadlines.deploy`",
    )
    remove_volumes: bool = key(
        "Deletes the stack's named volumes when the stack is removed.", "true or false", default=False, example="true"
    )
    renamed_from: StackName = key(
        "The original name of a renamed stack. The volumes keep that name and their data, so do not remove this key "
        "later.",
        "a former key of `stacks`",
        default=None,
        example="blog",
        otherwise="not renamed",
    )
