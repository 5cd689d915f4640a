"""The settings as the Pulumi program passes them to the commands, through the state or a file. They have no secrets."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any

from proxmox_swarm.settings.errors import ENCRYPTED
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.resolve import resolve
from proxmox_swarm.settings.schema import Generate

#: The output of the ``SwarmCluster`` component that has the record.
OUTPUT = "settings"
_WORKLOADS = ("stacks", "overlays", "secrets", "registries")


@dataclass(frozen=True)
class Record:
    """Raw settings, merged with their included files, with a placeholder for each secret value."""

    values: Mapping[str, Any]
    #: Whether the program read them from the stack file.
    from_file: bool

    @classmethod
    def of(cls, settings: Settings, hidden: Mapping[str, Collection[str]]) -> Record:
        """Return the record of settings. ``hidden`` names more secret ``env`` variables of each Docker stack."""
        values = json.loads(json.dumps(settings.raw, default=dict))
        # A secret's command is left out too, because its arguments may contain a token.
        values["secrets"] = {
            name: {"generate": secret.generate} if isinstance(secret, Generate) else ENCRYPTED
            for name, secret in settings.secrets.items()
        }
        for name, stack in values.get("stacks", {}).items():
            for variable in {*hidden.get(name, ()), *settings.secret_variables.get(name, ())} & {*stack.get("env", ())}:
                stack["env"][variable] = ENCRYPTED
        return cls(values, settings.from_file)

    @classmethod
    def read(cls, text: str) -> Record:
        """Return the record in the result of :meth:`text`."""
        found = json.loads(text)
        return cls(found["values"], found["fromFile"])

    def text(self) -> str:
        """Return the record as JSON. In a mapping, Pulumi would turn integers into floats and drop nulls."""
        return json.dumps({"values": self.values, "fromFile": self.from_file}, sort_keys=True, separators=(",", ":"))

    def settings(self, *, project: str, stack: str) -> Settings:
        """Return the validated settings. Raises SettingsError."""
        return replace(resolve(self.values, project=project, stack=stack), from_file=self.from_file)

    def with_workloads_of(self, newer: Record) -> Record:
        """Return this record with the Docker stacks of a newer one, and their objects. Removed entries are kept."""
        merged = {name: {**self.values.get(name, {}), **newer.values.get(name, {})} for name in _WORKLOADS}
        return replace(self, values={**self.values, **merged})
