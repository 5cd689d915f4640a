"""A project that declares backups."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).parents[4]


def declare(project: Path, backup: dict[str, Any] | None, **sections: Any) -> Path:
    """Write the settings of stack prod, without Docker stacks unless ``sections`` has some."""
    project.mkdir(exist_ok=True)
    shutil.copy(ROOT / "Pulumi.yaml", project)
    content = yaml.safe_load((ROOT / "Pulumi.prod.yaml").read_text())
    content["config"] |= {"swarm:stacks": {}, **{f"swarm:{name}": value for name, value in sections.items()}}
    if backup is not None:
        content["config"]["swarm:cluster"]["backup"] = backup
    (project / "Pulumi.prod.yaml").write_text(yaml.safe_dump(content))
    return project
