"""Find what the engine would reject in a service's spec on any node, before anything is changed.

Each rule yields a message with the field's Compose name and a fix. The rules come from swarmkit
(manager/controlapi/service.go, common.go, template/expand.go) and moby (daemon/cluster/convert/service.go,
daemon/cluster/executor/container/validate.go), except for those that the Docker CLI already enforces. A field that is
missing from the spec never violates a rule.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

from proxmox_swarm.compose.capacity import placeholders
from proxmox_swarm.compose.capacity.constraints import NANO, explain_invalid, names
from proxmox_swarm.compose.volume_options import unmountable
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.data.backup_labels import backup_objections
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

_MAX_NAME_LENGTH = 63
_NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_-]*[A-Za-z0-9])?")
_MIB = 1 << 20
_CONTAINER = "TaskTemplate.ContainerSpec"
#: Enumerated fields by their path in the spec, each with its Compose name and its valid values.
_CHOICES = {
    "EndpointSpec.Mode": ("endpoint_mode", ("vip", "dnsrr")),
    "TaskTemplate.RestartPolicy.Condition": ("restart_policy.condition", ("any", "on-failure", "none")),
    **{
        f"{key}.{part}": (f"{field}.{name}", choices)
        for key, field in (("UpdateConfig", "update_config"), ("RollbackConfig", "rollback_config"))
        for part, name, choices in (
            ("FailureAction", "failure_action", ("pause", "continue", "rollback")),
            ("Order", "order", ("stop-first", "start-first")),
        )
    },
}
#: Numeric fields by their path in the spec, each with its Compose name, unit size, unit name and minimum.
_MINIMUMS = {
    **{
        f"TaskTemplate.Resources.{kind}.{key}": (f"deploy.resources.{kind.lower()}.{name}", unit, unit_name, minimum)
        for kind in ("Limits", "Reservations")
        for key, name, unit, unit_name, minimum in (
            ("NanoCPUs", "cpus", NANO, "", 0.001),
            ("MemoryBytes", "memory", _MIB, "M", 4),
        )
    },
    "TaskTemplate.RestartPolicy.Delay": ("deploy.restart_policy.delay", NANO, "s", 0),
    "TaskTemplate.RestartPolicy.Window": ("deploy.restart_policy.window", NANO, "s", 0),
    "UpdateConfig.Delay": ("deploy.update_config.delay", NANO, "s", 0),
    "UpdateConfig.Monitor": ("deploy.update_config.monitor", NANO, "s", 0),
    **{
        f"{_CONTAINER}.Healthcheck.{key}": (f"healthcheck.{name}", NANO / 1000, "ms", 1)
        for key, name in (
            ("Interval", "interval"),
            ("Timeout", "timeout"),
            ("StartPeriod", "start_period"),
            ("StartInterval", "start_interval"),
        )
    },
}


def refusals(name: str, spec: ServiceSpec) -> list[str]:
    """Return the reasons why the engine would reject this service, each with a fix."""
    return [*_name(name), *(reason for rule in _RULES for reason in rule(spec)), *backup_objections(spec)]


def _name(name: str) -> Iterator[str]:
    if len(name) > _MAX_NAME_LENGTH:
        yield (
            f"the service name has {len(name)} characters, but the limit is {_MAX_NAME_LENGTH}. "
            "Shorten the name of the service or of its stack"
        )
    if not _NAME.fullmatch(name):
        yield (
            "a service name may contain only letters, digits, - and _, and must start and end with a letter or digit. "
            "Rename the service"
        )


def _ingress_with_dnsrr(spec: ServiceSpec) -> Iterator[str]:
    ports = [port for port in spec.ports if not port.on_host]
    if ports and not spec.has_virtual_ip:
        inside, outside = ports[0].target, ports[0].published
        yield (
            f"ports: {outside or inside} is published in mode ingress, which needs a virtual IP, but endpoint_mode: dnsrr "
            "has none. Set endpoint_mode: vip, or publish the port on the nodes that run a task: "
            f"{{target: {inside}, {f'published: {outside}, ' if outside else ''}mode: host}}"
        )


def _duplicate_ports(spec: ServiceSpec) -> Iterator[str]:
    for port, count in Counter(port.number for port in spec.fixed_ports).items():
        if count > 1:
            yield f"ports: {port} is published {count} times. Give each entry its own published port"


def _job_with_update(spec: ServiceSpec) -> Iterator[str]:
    if _at(spec, "UpdateConfig") is not None and spec.is_job:
        yield "deploy.update_config is not allowed for a job. Remove it: a changed job always runs again from the start"


def _invalid_choices(spec: ServiceSpec) -> Iterator[str]:
    for path, (field, choices) in _CHOICES.items():
        value = _at(spec, path)
        if value and value not in choices:
            yield f"deploy.{field} is {value!r}. Use one of {names(choices)}"


def _too_small(spec: ServiceSpec) -> Iterator[str]:
    for path, (field, unit, unit_name, minimum) in _MINIMUMS.items():
        value = _at(spec, path)
        if value and value / unit < minimum:
            yield f"{field} is {value / unit:.3g}{unit_name}. Use {minimum}{unit_name} or more"


def _invalid_failure_ratio(spec: ServiceSpec) -> Iterator[str]:
    ratio = _at(spec, "UpdateConfig.MaxFailureRatio") or 0
    if not 0 <= ratio <= 1:
        yield f"deploy.update_config.max_failure_ratio is {ratio:g}. Use a fraction from 0 to 1, such as 0.3 for 30%"


def _mounts(spec: ServiceSpec) -> Iterator[str]:
    targets = [entry.target for entry in mounts.entries(spec.template)]
    for target, count in Counter(targets).items():
        if count > 1:
            yield f"volumes: {count} entries are mounted at {target}. Give each entry its own path"
        if not target.startswith(("/", "{{")):
            # The CLI treats a one-letter name as a Windows drive, and then the whole entry as a path.
            yield (
                f"volumes: {target} is not an absolute path in the container. "
                "Write NAME:/path, with a NAME of at least two characters"
            )


def _duplicate_file_targets(spec: ServiceSpec) -> Iterator[str]:
    for (kind, target), count in Counter((used.kind, used.file) for used in spec.template.references).items():
        if target and count > 1:
            yield f"{kind}s: {count} entries have the target {target}. Give each entry its own target"


def _routing_mesh(spec: ServiceSpec) -> Iterator[str]:
    if "ingress" in spec.networks:
        yield "networks: a service cannot join the ingress network. Remove it: published ports use it automatically"


def _constraints(spec: ServiceSpec) -> Iterator[str]:
    for constraint in spec.constraints:
        if not constraint.is_valid:
            yield explain_invalid(constraint)


def _placeholders(spec: ServiceSpec) -> Iterator[str]:
    template = spec.template
    texts = [("hostname", template.hostname)]
    texts += [(f"environment: {entry.partition('=')[0]}", entry.partition("=")[2]) for entry in template.env]
    texts += [("volumes", path) for entry in mounts.entries(template) for path in (entry.source, entry.target)]
    for field, text in texts:
        if invalid := placeholders.unknown(text, spec.labels):
            yield (
                f"{field} contains {invalid}, which the engine cannot expand. Use a supported placeholder, such as "
                f"{{{{.Node.Hostname}}}}, or escape the text as {placeholders.escaped(invalid)}"
            )


_RULES: tuple[Callable[[ServiceSpec], Iterator[str]], ...] = (
    _ingress_with_dnsrr,
    _duplicate_ports,
    _job_with_update,
    _invalid_choices,
    _too_small,
    _invalid_failure_ratio,
    _mounts,
    unmountable,
    _duplicate_file_targets,
    _routing_mesh,
    _constraints,
    _placeholders,
)


def _at(spec: ServiceSpec, path: str) -> Any:
    """Return the value at a dotted path as the engine would receive it, without a view's defaults, or None."""
    found: Any = spec.raw
    for key in path.split("."):
        found = (found or {}).get(key)
    return found
