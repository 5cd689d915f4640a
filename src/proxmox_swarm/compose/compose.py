"""Convert a Docker stack's Compose files to engine specs with the real Docker CLI, without contacting an engine.

The files are resolved into one (:mod:`resolve`) and translated for a swarm (:mod:`translate`). ``docker stack deploy`` then
validates that file and sends finished specs to a local socket that records them (:mod:`recorder`), so no node is needed.
"""

from __future__ import annotations

import base64
import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path, PurePosixPath
from types import MappingProxyType
from typing import Any

from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.compose import (
    env_files,
    fault_search,
    manual_services,
    networks,
    project_files,
    routes,
    stack_deploy,
    start_order,
    volume_prefix,
)
from proxmox_swarm.compose.build import unrelated
from proxmox_swarm.compose.build.recipe import Recipe
from proxmox_swarm.compose.document import Place, Table, listed
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.compose.report import Report, Stop, redact_values
from proxmox_swarm.compose.resolve.readings import resolve
from proxmox_swarm.compose.shipped import variables as shipped
from proxmox_swarm.compose.sources import Sources, default_files
from proxmox_swarm.compose.translate import dialect
from proxmox_swarm.compose.translate.translation import Exposure, Folder
from proxmox_swarm.settings import schema
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.objects.labels import BY_HAND

#: Networks that every engine has.
BUILT_IN = frozenset({"host", "bridge", "none", "ingress"})
#: The label in which the CLI records the image. It is dropped, or a new image would show up as two changed fields.
IMAGE_LABEL = "com.docker.stack.image"


@dataclass(frozen=True)
class StackSpec:
    """The engine's specs for one Docker stack. Services refer to networks, secrets and configs by name instead of id.

    ``networks``, ``secrets`` and ``configs`` are the objects that the Compose files declare, by their full names without a
    version. The ``external_…`` fields name the objects that the files use but do not create.
    """

    name: str
    services: Mapping[str, Json] = field(default_factory=dict)
    networks: Mapping[str, Json] = field(default_factory=dict)
    secrets: Mapping[str, Content] = field(default_factory=dict)
    configs: Mapping[str, Content] = field(default_factory=dict)
    external_networks: frozenset[str] = frozenset()
    external_secrets: frozenset[str] = frozenset()
    external_configs: frozenset[str] = frozenset()
    #: for each service, the services of this stack that must be healthy or completed before it is deployed
    after: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    #: the driver (``Name`` and ``Options``) of each secret that a driver provides; such a secret has no content
    secret_drivers: Mapping[str, Json] = field(default_factory=dict)
    #: warnings from the reader and the CLI, for example about keys that Swarm ignores
    warnings: tuple[str, ...] = ()
    #: what was translated without needing the user's attention
    translations: tuple[str, ...] = field(default=(), compare=False)
    #: the inputs of :mod:`deployed`, which needs the state to judge them
    exposures: tuple[Exposure, ...] = ()
    folders: tuple[Folder, ...] = ()
    #: the recipe of each image that is built, and the migrations that get no second attempt
    builds: Mapping[str, Recipe] = field(default_factory=dict)
    run_once: frozenset[str] = frozenset()
    #: the result of checking the variables, if the stack is a copy of a shipped one
    variables: shipped.Checked = field(default_factory=shipped.Checked, compare=False, repr=False)
    #: the resolved and translated Compose file
    written: Table | None = field(default=None, compare=False, repr=False)
    #: the values of secret variables, which must not appear in the state, in logs or in errors
    hidden: frozenset[str] = field(default=frozenset(), repr=False)
    hidden_commands: tuple[tuple[str, ...], ...] = field(default=(), repr=False)

    @property
    def service_specs(self) -> dict[str, ServiceSpec]:
        """The views of the request bodies in ``services``."""
        return {name: ServiceSpec(body) for name, body in self.services.items()}

    @property
    def network_fields(self) -> dict[str, network_spec.Fields]:
        """The fields of the request bodies in ``networks``."""
        return {name: network_spec.read(Network(body)) for name, body in self.networks.items()}

    def hides(self, value: Any) -> bool:
        """Return whether a value contains the value of a secret variable, at any depth."""
        if isinstance(value, Mapping):
            return any(map(self.hides, (*value, *value.values())))
        if isinstance(value, list | tuple):
            return tuple(value) in self.hidden_commands or any(map(self.hides, value))
        # A command is split into words, so a single word of a secret value counts too.
        return any(text and (text in str(value) or value in text.split()) for text in self.hidden)

    def without_hidden(self, text: str) -> str:
        """Return the text with the values of secret variables redacted."""
        return redact_values(self.hidden, text)

    def place(self, service: str, key: str) -> Place | None:
        """Return the file and line of a service's key, or of the service itself if no file has the key.

        ``service`` is the full name. Return None if no file defines the service.
        """
        found = (
            self.written.table("services").entries.get(service.removeprefix(f"{self.name}_")) if self.written else None
        )
        return found.entries.get(key, found).place if isinstance(found, Table) else None


class Faults(StackUnreadable):
    """All errors in the Compose files of one or more stacks, one per line.

    ``readable`` contains the stacks with only the services that could be read. Use it for further checks; never deploy it.
    """

    def __init__(self, text: str, readable: Mapping[str, StackSpec] = MappingProxyType({})) -> None:
        super().__init__(text)
        self.readable = readable


def read_stack(
    name: str,
    file: Path,
    env: Mapping[str, str],
    docker: Path,
    *,
    over: Sequence[Path] = (),
    profiles: Collection[str] = (),
    read_as: schema.ReadAs | None = None,
    data_folders: Collection[str] = (),
    encrypted: Collection[str] = (),
) -> StackSpec:
    """Return the specs that ``docker stack deploy`` creates from a Compose file.

    ``docker`` is the path of a Docker CLI, version 26.1 or newer. Variables come from ``env`` only, not from the environment
    of this process. Files and folders that are mounted by a relative path become configs; see :mod:`project_files`. The
    files in ``over`` are merged on top. ``encrypted`` names the secret variables. For the other arguments, see
    :class:`Sources`. Raises StackUnreadable with all errors.
    """
    hidden = _hidden(env, encrypted)
    sources = Sources([file, *over], env, profiles, read_as, data_folders)
    return replace(_read_or_raise(Report(name, hidden), sources, docker, Path.cwd()), hidden=hidden)


def _hidden(env: Mapping[str, str], encrypted: Collection[str]) -> frozenset[str]:
    values = [env[variable] for variable in encrypted]
    return frozenset([*values, *map(dialect.as_literal, values)])


def _read_or_raise(
    report: Report, sources: Sources, docker: Path, project: Path, env_file: Sequence[Path] = ()
) -> StackSpec:
    spec, env = StackSpec(report.stack), sources.env
    with suppress(Stop), report.collecting():
        env = {**env_files.read(env_file, sources.env, report), **sources.env}
        files = [Path(os.path.abspath(path)) for path in sources.files]  # noqa: PTH100 - keeps links, as Docker does
        spec = _read(report, replace(sources, files=files, env=env), docker, project, env_file)
    given, scripts = shipped.Given(spec.name, env, sources.env, env_file), [one.data for one in spec.configs.values()]
    checked = shipped.examine(given, sources.files, None if report.failed else spec.written, scripts)
    if report.failed:
        raise Faults("\n".join([*refusals_in(checked.findings.values()), report.text()]), {spec.name: spec})
    return replace(spec, variables=checked)


def _read(report: Report, sources: Sources, docker: Path, project: Path, env_file: Sequence[Path]) -> StackSpec:
    name = report.stack
    resolved = resolve(sources, report)
    written, translation = dialect.translate(resolved, sources, report)
    own_files = [*sources.files, *env_file, sources.base / ".env", *sorted(project.glob("Pulumi.*.yaml"))]
    unrelated.warn(resolved, written, translation.builds, own_files, report)
    outcome, incomplete = fault_search.search(written, partial(stack_deploy.run, name, docker=docker), report)
    recorded = outcome.recorded
    sent = {service: ServiceSpec(body) for service, body in recorded.made["services"].items()}
    after = start_order.order(name, start_order.waits_of(resolved), sent, report)
    # The CLI sends the objects in a different order each time.
    made = {kind: dict(sorted(bodies.items())) for kind, bodies in recorded.made.items()}
    dialect.warn_dropped_subpaths(written, sent, report)
    networks.check({network: Network(body) for network, body in made["networks"].items()}, written, report)
    secrets = {secret: _content(body) for secret, body in made["secrets"].items()}
    configs = {config: _content(body) for config, body in made["configs"].items()}
    for service, spec in made["services"].items():
        (spec.get("Labels") or {}).pop(IMAGE_LABEL, None)
        translation.options[service.removeprefix(f"{name}_")].add_to(spec)
        definition = written.table("services").table(service.removeprefix(f"{name}_"))
        configs |= project_files.convert_mounts(
            name,
            service,
            spec,
            base=sources.base,
            project=project,
            warn=partial(_warn_mount, report, definition),
            refuse=partial(_refuse_mount, report, definition),
        )
    services = {key: spec for key, spec in made["services"].items() if key.removeprefix(f"{name}_") not in incomplete}
    if sources.as_compose:
        services = {key: routes.with_start_first(ServiceSpec(body)).raw for key, body in services.items()}
    services = manual_services.keep_manual_specs(name, services)
    deployed_as = {key: spec.labels.get(BY_HAND) or key for key, spec in sent.items()}
    named = recorded.named(services)
    return StackSpec(
        name=name,
        services=services,
        networks={network: body for network, body in made["networks"].items() if network in named["networks"]},
        secrets=secrets,
        configs=configs,
        external_networks=frozenset(named["networks"] - made["networks"].keys() - BUILT_IN),
        external_secrets=frozenset(named["secrets"] - made["secrets"].keys()),
        external_configs=frozenset(named["configs"] - configs.keys()),
        after=after,
        secret_drivers={secret: body["Driver"] for secret, body in made["secrets"].items() if body.get("Driver")},
        warnings=(*report.warnings, *outcome.warnings),
        translations=tuple(report.notes),
        exposures=tuple(
            replace(one, service=deployed_as.get(one.service, one.service)) for one in translation.exposures
        ),
        folders=tuple(replace(one, service=deployed_as.get(one.service, one.service)) for one in translation.folders),
        builds=translation.builds,
        run_once=frozenset(translation.run_once),
        written=written,
        hidden_commands=tuple(sorted(report.hidden_commands)),
    )


def read_declared(
    stacks: Mapping[str, schema.Stack],
    project: Path,
    docker: Path,
    encrypted: Mapping[str, Collection[str]] = MappingProxyType({}),
) -> dict[str, StackSpec]:
    """Read all declared stacks, in parallel because the CLI is slow.

    ``encrypted`` names each stack's secret variables; see :func:`settings.stackfile.encrypted_variables`.
    Raises StackUnreadable with the errors of all stacks.
    """

    def hidden_in(name: str) -> frozenset[str]:
        return _hidden(stacks[name].env, encrypted.get(name, ()))

    def read(name: str) -> StackSpec | Faults:
        declared = stacks[name]
        files = [project / file for file in declared.files or [declared.file]]
        env_file = [project / file for file in declared.env_file]
        report = Report(name, hidden_in(name))
        if not declared.files and declared.read_as != "stack":
            _warn_unread_override(files[0], report)
        sources = Sources(files, declared.env, declared.profiles, declared.read_as, declared.data_folders)
        try:
            spec = _read_or_raise(report, sources, docker, project, env_file)
        except Faults as error:
            return error
        if (first := declared.renamed_from) and spec.written:
            return replace(spec, services=volume_prefix.with_prefix(name, first, spec.services, spec.written))
        return spec

    specs: dict[str, StackSpec] = {}
    faults = []
    for name, result in zip(stacks, map_parallel(read, list(stacks)), strict=True):
        if isinstance(result, Faults):
            faults.append(str(result))
        specs[name] = replace(result.readable[name] if isinstance(result, Faults) else result, hidden=hidden_in(name))
    if faults:
        raise Faults("\n".join(faults), specs)
    return specs


def services_of(stacks: Iterable[StackSpec]) -> dict[str, ServiceSpec]:
    """Return the services of all these stacks, by full name."""
    return {name: spec for stack in stacks for name, spec in stack.service_specs.items()}


def images_of(specs: Iterable[StackSpec]) -> list[str]:
    """Return the images that the stacks run or build from, sorted and without duplicates."""
    found: set[str] = set()
    for spec in specs:
        found |= {service.image for service in spec.service_specs.values()} - spec.builds.keys()
        found.update(image for recipe in spec.builds.values() for image in recipe.base_images)
    return sorted(found)


def _warn_unread_override(file: Path, report: Report) -> None:
    found = default_files(file.parent)
    if len(found) > 1 and found[0] == file:
        report.warn(
            Place(found[1], 1),
            f"docker compose would merge this file, but it is not read. List the files to read in "
            f"stacks.{report.stack}.files, with or without this one",
        )


def _warn_mount(report: Report, service: Table, target: str, text: str) -> None:
    report.warn(_mount_place(service, target), text)


def _refuse_mount(report: Report, service: Table, target: str, error: StackUnreadable) -> None:
    report.refuse(_mount_place(service, target), f"{error.action}: {error.cause}", error.hint)


def _mount_place(service: Table, target: str) -> Place:
    """Return the line that mounts something at a target, or else the first line of the service."""
    for mount in listed(service.entries.get("volumes")):
        if isinstance(mount, Table) and PurePosixPath(mount.text("target")) == PurePosixPath(target):
            return mount.place
    return service.place


def _content(body: Json) -> Content:
    labels = dict(body.get("Labels") or {})
    written = labels.pop(dialect.CONTENT_LABEL, None)
    return Content(
        data=base64.b64decode(body.get("Data") or "") if written is None else written.encode(),
        labels=labels,
        templating=(body.get("Templating") or {}).get("Name"),
    )
