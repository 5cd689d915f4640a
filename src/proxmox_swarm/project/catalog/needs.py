"""The schema of ``needs.yaml``, in which a shipped Docker stack lists the settings that it needs."""

from __future__ import annotations

from typing import Any

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel

from proxmox_swarm.common import shipped
from proxmox_swarm.settings.yaml_values import read_yaml

FILE = "needs.yaml"


class _Keys(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True, alias_generator=to_camel)


class Secret(_Keys):
    """A secret that a stack needs. It is generated, unless ``ask`` has a question for the user."""

    ask: str = ""
    #: Whether the value has several lines.
    lines: bool = False
    min_length: int = 1


class Node(_Keys):
    """A node that the user chooses. Its name is the value of a variable."""

    ask: str
    #: The labels that the chosen nodes get. No other node may have them.
    labels: dict[str, str] = {}
    #: The names of the variables for the node's storage address and for the mount point of its data disk.
    address: str = ""
    data_path: str = ""


class Dependent(_Keys):
    """The questions for variables that are needed only if the value of ``variable`` starts with ``prefix``."""

    variable: str
    prefix: str
    env: dict[str, str]


class Fault(_Keys):
    """A fault of earlier copies. A Compose file has it if it ``contains`` one text and ``lacks`` the other."""

    problem: str
    contains: str = ""
    lacks: str = ""


class Needs(_Keys):
    """The content of a ``needs.yaml`` file."""

    summary: str = ""
    #: The stacks that are added together with this stack, and deployed before it.
    after: list[str] = []
    #: The files outside the stack's folder that it uses, relative to ``stacks/``.
    files: list[str] = []
    #: The stack's ``timeout`` setting, if the default is too short.
    timeout: str = ""
    overlays: dict[str, dict[str, Any]] = {}
    #: The question for each variable that the user must provide.
    env: dict[str, str] = {}
    dependent: list[Dependent] = []
    nodes: dict[str, Node] = {}
    secrets: dict[str, Secret] = {}
    faults: list[Fault] = []


def shipped_stacks() -> dict[str, Needs]:
    """Return the requirements of each shipped stack, by stack name."""
    files = sorted(shipped.folder("stacks").glob(f"*/{FILE}"))
    return {file.parent.name: Needs.model_validate(read_yaml(file)) for file in files}
