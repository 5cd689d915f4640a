"""Run the providers' checks of workloads before any resource is registered.

When Pulumi replaces a network, it deletes the services on that network before it checks their new inputs. In a run
without a preview, a provider would refuse the change only after the services were deleted.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from pydantic import SecretStr

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components import login
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.docker_stacks.handover import Handover
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.providers.base.inputs import targets
from proxmox_swarm.providers.workloads.config import ConfigProvider
from proxmox_swarm.providers.workloads.secret import SecretProvider
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.schema import Generate
from proxmox_swarm.settings.stackfile import ENCRYPTED
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import labels
from proxmox_swarm.swarm.services import service_spec


def examine(
    settings: Settings, planned: Planned, recorded: State, handover: Handover, only: Collection[str] | None
) -> Iterator[Finding]:
    """Yield the reasons why the Docker stacks in ``only`` cannot be deployed. None selects all stacks."""
    for stack in (spec for name, spec in planned.specs.items() if only is None or name in only):
        yield from (_refusal(stack, reason) for reason in _invalid(settings, stack))
        yield from _missing_images(settings, stack, recorded, handover)


def _refusal(stack: StackSpec, reason: str) -> Finding:
    return Finding.refusal(stack.without_hidden(reason).rstrip("."))


def _invalid(settings: Settings, stack: StackSpec) -> Iterator[str]:
    for name, spec in stack.service_specs.items():
        yield from (f"{name}: {reason}" for reason in labels.objections(spec.labels))
    for name in sorted(stack.external_secrets):
        if isinstance(value := settings.secrets.get(name), SecretStr):
            yield from SecretProvider.objections(name, len(value.get_secret_value().encode()))
    for name in sorted(stack.secrets.keys() - stack.secret_drivers.keys()):
        yield from SecretProvider.objections(name, len(stack.secrets[name].data))
    for name, content in stack.configs.items():
        yield from ConfigProvider.objections(name, len(content.data))


def _missing_images(settings: Settings, stack: StackSpec, recorded: State, handover: Handover) -> Iterator[Finding]:
    """Yield the unavailable images of services that a network replacement stops, and of their possible successors.

    The provider checks other services when it changes them.
    """
    from proxmox_swarm.swarm.engine.managers import Swarm

    deployed = recorded.named(Kind.SERVICE, Kind.WORKLOADS)
    stopped = {name for network in handover.stopping.values() for name in network["services"]}
    if not stopped:
        return
    from proxmox_swarm.swarm.services import image_check  # loads the Docker and SSH libraries

    logins = Logins.recorded(recorded)
    managers = targets(logins.managers)
    cluster_id = deployed[min(stopped)].outputs["cluster_id"]
    for name, spec in stack.service_specs.items():
        fields = service_spec.fields_of(stack.services[name])
        predecessors = {name} & stopped if name in deployed else _replaced_by(name, spec, handover) & stopped
        if not predecessors or any(deployed[old].outputs.get("image") == fields["image"] for old in predecessors):
            continue
        if (auth := _auth(settings, recorded, fields["image"])) is None:
            continue
        try:
            image_check.check(Swarm(managers, cluster_id), fields, auth=auth, hosts=targets(logins.nodes.values()))
        except image_check.ImageUnavailable as error:
            yield _refusal(stack, f"{name}: {error.cause}. {error.hint}")
        except OperationError as error:
            yield Finding.note(stack.without_hidden(f"the new image of {name} was not checked: {error.cause}"))
            return


def _replaced_by(name: str, spec: ServiceSpec, handover: Handover) -> set[str]:
    """Return the services that a new service may replace: its predecessors, and the services on its replaced networks."""
    networks = {old for new in spec.networks for old in (new, *handover.networks.get(new, ()))}
    attached = {
        service for old in networks & handover.stopping.keys() for service in handover.stopping[old]["services"]
    }
    return attached | set(handover.services.get(name, {}).get("removed", ()))


def _auth(settings: Settings, recorded: State, image: str) -> str | None:
    """Return the registry login for an image: "" if there is none, and None if its password is not known yet."""
    host = login.registry_of(image)
    if (registry := settings.registries.get(host)) is None:
        return ""
    secret = settings.secrets[registry.password]
    if not isinstance(secret, Generate):
        password = settings.typed_secret(registry.password) or ""
        return None if password == ENCRYPTED else login.encode(host, registry.username, password)
    generated = recorded.named(Kind.GENERATED, Kind.WORKLOADS).get(registry.password)
    if generated is None or generated.outputs.get("generation") != secret.generate:
        return None
    return login.encode(host, registry.username, generated.outputs["value"])
