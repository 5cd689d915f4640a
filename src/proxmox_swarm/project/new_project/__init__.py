"""Create a project folder, with a requirement that pins this version of the package."""

from __future__ import annotations

import json
from importlib import metadata
from pathlib import Path

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form
from proxmox_swarm.runner.virtualenv import forward_if_missing
from proxmox_swarm.toolchain import versions

FILES = Path(__file__).parent / "files"
PROJECT = "Pulumi.yaml"
#: The template's name and the real name of the ignore file. Under its real name, Git would apply it to the template.
IGNORED = ("gitignore", ".gitignore")


def write(folder: Path) -> list[str]:
    """Write the project's files and return their names. Raises CommandError if any of them already exists."""
    if (folder / PROJECT).exists():
        raise CommandError(f"{folder} is already a Pulumi project. Nothing was written")
    texts = {
        str(path.relative_to(FILES)): manual.with_references(path.read_text())
        for path in sorted(FILES.rglob("*"))
        if path.is_file() and path.suffix != ".pyc"
    }
    texts[IGNORED[1]] = texts.pop(IGNORED[0])
    texts["requirements.txt"] = (
        f"{requirement()}\n"
        "# Optional. With this version, `pulumi install` downloads the plugin that the cluster uses.\n"
        f"pulumi-proxmoxve=={versions.pinned().proxmoxve}\n"
    )
    if existing := [name for name in texts if (folder / name).exists()]:
        raise CommandError(
            f"{', '.join(existing)} already {form(existing, 'exists', 'exist')} in {folder}. Nothing was written"
        )
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    forward_if_missing(folder / ".venv")  # Pulumi.yaml refers to .venv
    return sorted(texts)


def requirement() -> str:
    """Return the pip requirement for this package, from the source that it was installed from."""
    distribution = metadata.distribution("proxmox-swarm")
    origin = json.loads(distribution.read_text("direct_url.json") or "{}")
    if vcs := origin.get("vcs_info"):
        return f"proxmox-swarm @ {vcs['vcs']}+{origin['url']}@{vcs['commit_id']}"
    return f"proxmox-swarm @ {origin['url']}" if "url" in origin else f"proxmox-swarm=={distribution.version}"
