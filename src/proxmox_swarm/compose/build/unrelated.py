"""Warn about the files in a build context that belong to the deployment. Each change to them gives the image a new name."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path

from proxmox_swarm.common.plural import form
from proxmox_swarm.compose.build.recipe import Recipe
from proxmox_swarm.compose.document import OBJECT_KINDS, Table, listed, scalars
from proxmox_swarm.compose.report import Report

_COPY = re.compile(r"(?im)^\s*(?:COPY|ADD)\s+(?!.*--from=)(.*)\s\S+\s*$")
_MOUNT = re.compile(r"--mount=\S*\b(?:source|src)=([^\s,]+)")


def warn(resolved: Table, written: Table, builds: Mapping[str, Recipe], read: Iterable[Path], report: Report) -> None:
    """Warn once for each image. ``read`` has the stack's files that the Compose file itself does not name."""
    waiting = dict(builds)
    paths = dict.fromkeys([*read, *_used_by(resolved)]) if builds else {}
    for name, service in resolved.tables("services"):
        build, image = service.entries.get("build"), written.table("services").table(name).text("image")
        if not isinstance(build, Table) or (recipe := waiting.pop(image, None)) is None:
            continue
        with suppress(OSError):
            if not (found := _in_context(recipe, paths)):
                continue
            folder = Path(recipe.folder)
            own = folder / f"{build.text('dockerfile') or 'Dockerfile'}.dockerignore"
            lines = ", ".join("`/" + re.sub(r"[*?[\\]", r"\\\g<0>", one) + "`" for one in found)
            report.warn(
                build.place,
                f"each change to {', '.join(found)} builds and restarts {name}, because "
                f"{form(found, 'it is', 'they are')} in its build context. Unless the build needs "
                f"{form(found, 'it', 'them')}, add the {form(found, 'line', 'lines')} {lines} to "
                f"{own if own.is_file() else folder / '.dockerignore'}",
            )


def _used_by(tree: Table) -> Iterator[Path]:
    """Yield the Compose and env files that values came from, and the paths of secrets, configs and bind mounts."""
    yield from (value.place.file for value in scalars(tree))
    yield from (Path(declared.text("file")) for kind in OBJECT_KINDS for _, declared in tree.tables(kind))
    for _, service in tree.tables("services"):
        mounts = (mount for mount in listed(service.entries.get("volumes")) if isinstance(mount, Table))
        yield from (Path(mount.text("source")) for mount in mounts if mount.text("type") == "bind")


def _in_context(recipe: Recipe, paths: Iterable[Path]) -> list[str]:
    """Return the paths that are in the context, except those that the Dockerfile or a ``!`` line asks for by name."""
    folder, context, text = Path(recipe.folder).resolve(), recipe.context(), recipe.dockerfile.replace("\\\n", " ")
    words = [*re.findall(r'[^\s",\[\]]+', " ".join(_COPY.findall(text))), *_MOUNT.findall(text)]
    copied = {posixpath.normpath(word).lstrip("/") for word in words} - {"", ".", "*"}
    real = (path.resolve() for path in (folder / ".git", *paths) if path.is_absolute())
    names = dict.fromkeys(path.relative_to(folder).as_posix() for path in real if folder in path.parents)
    return [
        name
        for name in names
        if not any(fnmatchcase(name, one) or one.startswith(f"{name}/") for one in copied) and context.has_unasked(name)
    ]
