"""``Images``: the images that one Docker stack builds. All its services wait for them, so a failed build changes none."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Generic, Unpack, cast

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import CommandFailed, OperationError
from proxmox_swarm.common.steps import BUILD, OUTPUT
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Addresses, Props, S, Workload, inputs_of, say, swarm_of, targets
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

if TYPE_CHECKING:
    from proxmox_swarm.host.target import Target
    from proxmox_swarm.swarm.services.built_images import Copies, Users

#: The input with the ``recipes`` by image, and the registry ``logins``. It has secrets and local paths, so ``check``
#: keeps it in memory and removes it, and it never reaches the state.
SOURCES = "sources"
#: Seconds for the containers of a removed stack to stop.
STOP_TIMEOUT = 30.0


class Inputs(Workload[S], Generic[S]):
    """The inputs of ``Images``."""

    stack: str
    nodes: Addresses
    #: The ``image`` and the ``constraints`` of each service that runs a built image.
    services: pulumi.Input[Mapping[str, Any]]
    #: The engine ID of each manager. A rebuilt manager may have had the only copy.
    engines: Mapping[str, S]
    timeout: int


class State(Inputs[str]):
    """The inputs and outputs. ``missing`` lists the nodes on which a refresh did not find an image."""

    missing: list[str]


class ImagesProvider(Provider[State]):
    """The provider that builds each image on one node, and copies it to the others."""

    __module__ = state_name(__name__)
    watched = ("services", "cluster_id", "engines", "missing", "nodes", "managers")
    defaults: ClassVar[Props] = {"missing": []}
    kept_logins = ("managers", "nodes")

    def on_check(self, _olds: State, news: State) -> CheckResult:
        """Move the sources from the inputs to this run's memory."""
        provider_run.current.build_sources[news["stack"]] = plain(news.get(SOURCES))
        return CheckResult({key: value for key, value in news.items() if key != SOURCES}, [])

    def on_create(self, props: State) -> CreateResult:
        """Build and copy the images."""
        return CreateResult(props["stack"], _provide(props))

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Build the new images, copy the missing ones, and remove the outdated ones."""
        return UpdateResult(_provide(news))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Find the nodes that lack an image, or keep the recorded list if no manager responds."""
        outputs: dict[str, Any] = {**props}
        with suppress(OperationError):
            copies = _copies(props)
            outputs["missing"] = sorted({node for entry in _users(props).items() for node in copies.lacking(*entry)})
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "missing"))

    def on_delete(self, _id: str, props: State) -> None:
        """Remove the build contexts and the unused images from the nodes that respond."""
        with suppress(OperationError):
            copies = _copies(props)
            copies.remove_contexts(props["stack"])
            copies.prune(props["stack"], (), wait=STOP_TIMEOUT)


def _copies(props: State) -> Copies:
    from proxmox_swarm.swarm.services.built_images import Copies

    return Copies(swarm_of(props), targets(cast(Sequence[Props], props["nodes"])))


def _users(props: State) -> Users:
    found: dict[str, list[ServiceSpec]] = {}
    for name, fields in sorted(plain(props["services"]).items()):
        found.setdefault(fields["image"], []).append(recorded_spec({**fields, "name": name}))
    return found


def _provide(props: State) -> dict[str, Any]:
    copies, declared = _copies(props), _users(props)
    copies.ask_again()
    copies.prune(props["stack"], declared)
    missing = [image for image, users in declared.items() if copies.lacking(image, users)]
    for image, users in declared.items():
        names = ", ".join(spec.name for spec in users)
        report = partial(_report, names)
        copied, failed = copies.provide(image, users, partial(_build, props, image, names), report)
        if copied:
            report(f"copied to {', '.join(copied)}")
        for node, error in failed.items():
            cause = error.cause.partition("\n")[0].rstrip(".")
            text = f"the image of {names} was not copied to {node}: {cause}. Fix that node, then run `up`"
            say(props["stack"], f"warning: {text}")
        if offline := ", ".join(copies.offline(users)):
            say(
                props["stack"],
                f"warning: the image of {names} was not copied to {offline}. Run `up` when all nodes respond",
            )
    copies.restore_previous(props["stack"], declared)
    copies.await_users(missing)
    return {**props, "missing": []}


def _report(names: str, text: str) -> None:
    say(BUILD, f"{names}: {text}")


def _build(props: State, image: str, names: str, host: Target) -> None:
    from proxmox_swarm.compose.build.recipe import Recipe
    from proxmox_swarm.host import images
    from proxmox_swarm.swarm.objects import secret_text

    sources = provider_run.current.build_sources[props["stack"]]
    recipe, action = Recipe(**sources["recipes"][image]), f"building the image of {names}"
    if recipe.image(props["stack"], context := recipe.context()) != image:
        hint = "Run this again. List files that keep changing in its .dockerignore file."
        raise OperationError(action, cause=f"files in {recipe.folder} changed during the run", hint=hint)
    _report(names, f"building on {host.node}")
    owners = {built: users[0].name for built, users in _users(props).items()}
    try:
        images.build(
            host,
            image,
            images.Files(Path(recipe.folder), context.listing(), props["stack"], owners[image], [*owners.values()]),
            dockerfile=recipe.dockerfile,
            options=recipe.options,
            secrets={name: base64.b64decode(secret_text.to_base64(value)) for name, value in recipe.secrets.items()},
            logins=sources["logins"],
            timeout=props["timeout"],
            report=partial(_report, names),
        )
    except CommandFailed as error:
        cause, *log = error.cause.splitlines()
        for line in log:
            say(props["stack"], f"{OUTPUT}{line}")
        raise type(error)(action, target=error.target, cause=cause, hint=error.hint) from None


class Images(Resource, module="swarm", name="Images"):
    """The built images of a Docker stack."""

    def __init__(
        self,
        *,
        sources: pulumi.Input[Mapping[str, Any]],
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        props = {**inputs, SOURCES: pulumi.Output.secret(sources), "missing": []}
        super().__init__(ImagesProvider(), inputs["stack"], props, opts)
