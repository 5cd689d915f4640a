"""``Recipe``: everything that one image is built from."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.compose.build.context import Context
from proxmox_swarm.swarm.services.images import BUILT


@dataclass(frozen=True)
class Recipe:
    """A build. ``dockerfile`` and ``ignore`` are the texts of those files, and ``options`` go to ``docker build``."""

    folder: str
    dockerfile: str
    ignore: str = ""
    options: Sequence[str] = ()
    #: The service's ``platform``. The nodes decide the architecture, but a change must give the image a new name.
    platform: str = ""
    #: The value of each build secret by its ID, encoded by :mod:`proxmox_swarm.swarm.objects.secret_text`.
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)
    #: The name in the settings of each external build secret, by its ID.
    external_secrets: Mapping[str, str] = field(default_factory=dict)

    @property
    def base_images(self) -> list[str]:
        """The tagged images that the Dockerfile's stages start from, except those that contain a variable."""
        return re.findall(r"(?im)^FROM +(?:--\S+ +)?([^\s$]+:[^\s$]+)(?!\S)", self.dockerfile)

    def context(self) -> Context:
        """List the files. Raises InvalidContext, OSError."""
        return Context(Path(self.folder), self.ignore)

    def image(self, stack: str, context: Context | None = None) -> str:
        """Return the image's name. As in Docker's cache, a secret's value is no input. Raises InvalidContext, OSError."""
        secrets = sorted({*self.secrets, *self.external_secrets})
        inputs = [(context or self.context()).digest(), self.dockerfile, list(self.options), self.platform, secrets]
        return f"{BUILT}{stack.lower()}:{hashlib.sha256(json.dumps(inputs).encode()).hexdigest()[:16]}"
