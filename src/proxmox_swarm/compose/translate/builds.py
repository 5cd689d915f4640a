"""Replace each service's ``build`` with the name of the image that a node will build."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

from proxmox_swarm.common import manual
from proxmox_swarm.compose import document
from proxmox_swarm.compose.build import submodules
from proxmox_swarm.compose.build.context import InvalidContext
from proxmox_swarm.compose.build.recipe import Recipe
from proxmox_swarm.compose.document import Invalid, Node, Refused, Scalar, Table, is_null, is_text, listed, scalars
from proxmox_swarm.compose.fault_search import NO_IMAGE
from proxmox_swarm.compose.resolve.merge import source_of
from proxmox_swarm.compose.translate.translation import Translation
from proxmox_swarm.swarm.objects import secret_text

_VALUES = {"target": "--target", "network": "--network", "shm_size": "--shm-size", "extra_hosts": "--add-host"}
_FLAGS = {"no_cache": "--no-cache", "pull": "--pull"}
_PAIRS = {"args": "--build-arg", "labels": "--label"}
SUPPORTED = ("context", "dockerfile", "dockerfile_inline", "secrets", *_VALUES, *_FLAGS, *_PAIRS)
#: Keys that matter only for an image in a registry.
UNUSED = ("cache_from", "cache_to", "tags", "platforms", "provenance", "sbom")


def translate(tree: Table, work: Translation) -> Table:
    """Return the file with an ``image`` for each service that is built, and record the recipes in ``work``."""
    services, named, build_secrets = dict(tree.tables("services")), {}, set[str]()
    for name, service in services.items():
        build = service.entries.get("build")
        services[name] = service.without("build")
        if build is None or is_null(build):
            continue
        if "image" in service.entries and service.text("pull_policy") != "build":
            if not service.text("pull_policy"):
                advice = "Add pull_policy: build to build it, or pull_policy: missing to keep pulling"
                work.report.warn(build.place, f"{name} has both image and build, so its image is pulled. {advice}")
            continue
        image = NO_IMAGE
        with work.report.collecting():
            image = _image(build, service, tree, work)
        work.report.note(build.place, f"{name}: the image is built on a node")
        services[name] = services[name].updated({"image": Scalar(image, build.place)})
        named[service.text("image")] = image
        build_secrets.update(map(source_of, listed(service.table("build").entries.get("secrets"))))
    for name, service in services.items():
        build_secrets.difference_update(map(source_of, listed(service.entries.get("secrets"))))
        if service.text("image") and (built := named.get(service.text("image"))):  # such as a worker of the same app
            services[name] = service.updated({"image": Scalar(built, service.entries["image"].place)})
    if build_secrets:  # They would otherwise become secrets of the swarm, and be stored in the state.
        tree = tree.updated({"secrets": tree.table("secrets").without(*build_secrets)})
    return tree.with_tables("services", services)


def _image(build: Node, service: Table, tree: Table, work: Translation) -> str:
    if any(isinstance(value, Invalid) for value in scalars(build)):
        work.report.reject_invalid(build)
        return NO_IMAGE
    if not isinstance(build, Table):
        raise Refused(build.place, "build is neither a path nor a mapping", "Write build: . for this folder.")
    for key, value in build.entries.items():
        if key not in (*SUPPORTED, *UNUSED) and not key.startswith("x-"):
            raise Refused(value.place, f"build.{key} is not supported", f"Use only {', '.join(SUPPORTED)}.")
    folder = Path(build.text("context") or work.sources.base)
    try:
        recipe = _recipe(folder, build, service, tree, work)
        if any(map(work.report.hides, (recipe.dockerfile if build.text("dockerfile_inline") else "", *recipe.options))):
            hint = f"Use build.secrets; see {manual.page('deploy#build-secrets')}."
            raise Refused(build.place, "build uses a secret variable, which would be readable in the image", hint)
        if not (image := next((image for image, other in work.builds.items() if other == recipe), "")):
            image = recipe.image(work.report.stack, context := recipe.context())
            for repository, path in submodules.missing(context.empty_folders()):
                command = f"git -C {shlex.quote(str(repository))} submodule update --init --recursive"
                work.report.warn(
                    build.place, f"the submodule {path} is not checked out, and is built empty. Run `{command}`"
                )
    except OSError as error:
        hint = "The context must be a local folder with a Dockerfile. Exclude unreadable files in its .dockerignore."
        raise Refused(build.place, f"cannot read {error.filename}: {error.strerror}", hint) from None
    except InvalidContext as error:
        raise Refused(build.place, f"cannot build from {folder}: {error}", "Edit its .dockerignore file.") from None
    work.builds[image] = recipe
    return image


def _recipe(folder: Path, build: Table, service: Table, tree: Table, work: Translation) -> Recipe:
    file = folder / (build.text("dockerfile") or "Dockerfile")
    ignore = (path for path in (Path(f"{file}.dockerignore"), folder / ".dockerignore") if path.is_file())
    secrets, external, private = {}, {}, ""
    for entry in listed(build.entries.get("secrets")):
        source = source_of(entry)
        declared = tree.table("secrets").table(source)
        secret_id = (entry.text("target") if isinstance(entry, Table) else "") or source
        if declared.flag("external"):
            external[secret_id] = declared.text("name") or source
        elif "content" in declared.entries:
            secrets[secret_id] = declared.text("content")
        elif Path(declared.text("file")).is_file():
            secrets[secret_id] = secret_text.of_bytes(Path(declared.text("file")).read_bytes())
            if (path := Path(declared.text("file"))).is_relative_to(folder):  # `COPY . .` would put it in the image
                private += "\n/" + re.sub(r"[*?[\\]", r"\\\g<0>", str(path.relative_to(folder)))
        else:
            hint = "Declare it under the top-level secrets: with an existing file, a variable or external: true."
            raise Refused(entry.place, f"build secret {source} has no value", hint)
    return Recipe(
        str(folder),
        build.text("dockerfile_inline") or document.text_of(file),
        next(map(document.text_of, ignore), "") + private,
        sorted(_options(build, work)),
        service.text("platform"),
        secrets,
        external,
    )


def _options(build: Table, work: Translation) -> Iterator[str]:
    yield from (flag for key, flag in _FLAGS.items() if build.flag(key))
    for key, option in _VALUES.items():
        yield from (f"{option}={value.text}" for value in listed(build.entries.get(key)) if is_text(value))
    for key, option in _PAIRS.items():
        for name, value in build.table(key).entries.items():
            if (text := value.text if is_text(value) else work.sources.env.get(name)) is not None:
                yield f"{option}={name}={text}"
