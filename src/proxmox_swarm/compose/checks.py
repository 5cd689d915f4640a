"""The checks of the declared Docker stacks that need no cluster. `plan`, `up` and `stacks add` all run them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import form
from proxmox_swarm.compose import capacity, full_names, policy
from proxmox_swarm.compose.capacity.constraints import DeclaredNode, accept_host_names
from proxmox_swarm.compose.compose import StackSpec, services_of
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import network_spec


def examine(
    settings: Settings, specs: Mapping[str, StackSpec], nodes: Sequence[DeclaredNode], *, enforce_policy: bool = True
) -> list[Finding]:
    """Return the refusals, or the warnings if nothing is refused. Without ``enforce_policy``, rules only warn.

    The specs are first changed in place by :func:`accept_host_names`.
    """
    for spec in specs.values():
        for body in spec.services.values():
            accept_host_names(body, nodes)
    verdicts = [one.blocking_if(enforce_policy) for spec in specs.values() for one in spec.variables.findings.values()]
    if invalid := [one for one in verdicts if one.blocks]:
        return invalid  # The other checks would report their consequences.
    rules = [*full_names.among(specs.values()), *policy.judge(settings, specs)]
    verdicts += [verdict.blocking_if(enforce_policy) for verdict in rules]
    verdicts += [found for spec in specs.values() for found in missing_build_secrets(spec, settings.secrets)]
    refusals = [*capacity.objections(services_of(specs.values()), nodes), *(one for one in verdicts if one.blocks)]
    if refusals := refusals or list(_unsupported_encryption(settings, specs)):
        return refusals
    as_read, shared = [node.with_last_labels() for node in nodes], [mount.path for mount in settings.mounts]
    return [*capacity.risks(specs.values(), as_read, settings.docker.version, shared), *verdicts]


def unmatched_entries(stacks: Collection[StackSpec], others: Collection[ServiceSpec] = ()) -> Iterator[Finding]:
    """Warn about the entries of a stack `backup` that match nothing in these stacks or in the ``others``."""
    for selection in (one for stack in stacks for one in stack.variables.selections):
        services = [*services_of(stacks).values(), *others]
        yield from selection.unmatched(services, lambda text: any(stack.hides(text) for stack in stacks))


def missing_build_secrets(stack: StackSpec, declared: Collection[str]) -> Iterator[Finding]:
    """Refuse the external build secrets that have no declared value. A swarm does not reveal its own secrets."""
    used = {name for recipe in stack.builds.values() for name in recipe.external_secrets.values()}
    for name in sorted(used.difference(declared)):
        yield Finding.refusal(
            f"stack {stack.name}: build secret {name} has no value. Run `proxmox-swarm secret set {name}`"
        )


def _unsupported_encryption(settings: Settings, specs: Mapping[str, StackSpec]) -> Iterator[Finding]:
    """Refuse encrypted networks if the declared Docker Engine is too old. ``up`` checks the installed engines later."""
    networks = {name: fields for spec in specs.values() for name, fields in spec.network_fields.items()}
    encrypted = [name for name, overlay in settings.overlays.items() if overlay.encrypted]
    encrypted += [name for name, fields in networks.items() if fields["encrypted"]]
    version = settings.docker.version
    if encrypted and version and network_spec.too_old_to_encrypt([version]):
        yield Finding.refusal(
            f"{form(encrypted, 'network')} {', '.join(encrypted)} {form(encrypted, 'is', 'are')} encrypted, which requires "
            f"Docker Engine {network_spec.MIN_ENCRYPTION_VERSION} or newer (CVE-2026-92542). "
            f"Set docker.version to {network_spec.MIN_ENCRYPTION_VERSION}"
        )
