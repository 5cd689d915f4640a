"""Find what the engine would reject in a service's spec on any node, before anything is changed.

Each rule yields the field as a Compose file has it, and what to write instead. They are those of swarmkit
(manager/controlapi/service.go, common.go, template/expand.go) and moby (daemon/cluster/convert/service.go,
daemon/cluster/executor/container/validate.go), without what the Docker CLI refuses by itself. A field that is not in the spec
breaks none of them.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

from proxmox_swarm.compose.capacity import placeholders
from proxmox_swarm.compose.capacity.constraints import NANO, constraints_of, is_valid_constraint, names, why_invalid
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.services.rollout.health import mode_of

_LONGEST_NAME = 63
_NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9_-]*[A-Za-z0-9])?")
_MIB = 1 << 20
_CONTAINER = "TaskTemplate.ContainerSpec"
#: Fields with a few possible words, by their path in the spec.
_WORDS = {
    "EndpointSpec.Mode": ("endpoint_mode", ("vip", "dnsrr")),
    "TaskTemplate.RestartPolicy.Condition": ("restart_policy.condition", ("any", "on-failure", "none")),
    **{
        f"{key}.{part}": (f"{field}.{name}", words)
        for key, field in (("UpdateConfig", "update_config"), ("RollbackConfig", "rollback_config"))
        for part, name, words in (
            ("FailureAction", "failure_action", ("pause", "continue", "rollback")),
            ("Order", "order", ("stop-first", "start-first")),
        )
    },
}
#: Numbers with a least value, by their path in the spec: the field, the size of a unit, its name, and the least.
_LEAST = {
    **{
        f"TaskTemplate.Resources.{kind}.{key}": (f"deploy.resources.{kind.lower()}.{name}", unit, called, least)
        for kind in ("Limits", "Reservations")
        for key, name, unit, called, least in (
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


def refusals(name: str, spec: Json) -> list[str]:
    """Why the engine would reject this service, each reason with what to write instead."""
    return [*_name(name), *(reason for rule in _RULES for reason in rule(spec))]


def _name(name: str) -> Iterator[str]:
    if len(name) > _LONGEST_NAME:
        yield f"its name has {len(name)} characters, and at most {_LONGEST_NAME} are taken. Shorten it, or the stack's"
    if not _NAME.fullmatch(name):
        yield "a service's name takes letters, digits, - and _, and ends with a letter or digit. Rename it"


def _ingress_without_address(spec: Json) -> Iterator[str]:
    ports = [port for port in _at(spec, "EndpointSpec.Ports") or () if port.get("PublishMode") in (None, "", "ingress")]
    if ports and _at(spec, "EndpointSpec.Mode") == "dnsrr":
        inside, outside = ports[0]["TargetPort"], ports[0].get("PublishedPort")
        yield (
            f"ports: {outside or inside} is published in mode ingress, which needs the virtual address that endpoint_mode: "
            "dnsrr leaves out. Write endpoint_mode: vip, or publish it on the nodes that run a task: "
            f"{{target: {inside}, {f'published: {outside}, ' if outside else ''}mode: host}}"
        )


def _port_twice(spec: Json) -> Iterator[str]:
    ports = _at(spec, "EndpointSpec.Ports") or ()
    found = Counter((p["PublishedPort"], p.get("Protocol") or "tcp") for p in ports if p.get("PublishedPort"))
    for (port, protocol), count in found.items():
        if count > 1:
            yield f"ports: {port}/{protocol} is published {count} times. Give each a port of its own"


def _job_with_update(spec: Json) -> Iterator[str]:
    if _at(spec, "UpdateConfig") is not None and mode_of({"Spec": spec}).endswith("-job"):
        yield "deploy.update_config: a job has none. Remove it: a changed job runs anew, all of it"


def _unknown_words(spec: Json) -> Iterator[str]:
    for path, (field, words) in _WORDS.items():
        value = _at(spec, path)
        if value and value not in words:
            yield f"deploy.{field} is {value!r}. Write one of {names(words)}"


def _too_small(spec: Json) -> Iterator[str]:
    for path, (field, unit, called, least) in _LEAST.items():
        value = _at(spec, path)
        if value and value / unit < least:
            yield f"{field} is {value / unit:.3g}{called}. Write {least}{called} or more"


def _no_share(spec: Json) -> Iterator[str]:
    ratio = _at(spec, "UpdateConfig.MaxFailureRatio") or 0
    if not 0 <= ratio <= 1:
        yield f"deploy.update_config.max_failure_ratio is {ratio:g}. Write a share from 0 to 1, such as 0.3 for 30 %"


def _mounts(spec: Json) -> Iterator[str]:
    targets = [mount["Target"] for mount in _at(spec, f"{_CONTAINER}.Mounts") or ()]
    for target, count in Counter(targets).items():
        if count > 1:
            yield f"volumes: {count} of them are mounted at {target}. Give each a path of its own"
        if not target.startswith(("/", "{{")):
            # The CLI takes a name of one letter for a Windows drive, and the whole entry for a path.
            yield f"volumes: {target} is no full path in a container. Write NAME:/path, with a NAME of two letters or more"


def _files_twice(spec: Json) -> Iterator[str]:
    for kind in ("Secrets", "Configs"):
        files = Counter((used.get("File") or {}).get("Name") for used in _at(spec, f"{_CONTAINER}.{kind}") or ())
        for target, count in files.items():
            if target and count > 1:
                yield f"{kind.lower()}: {count} of them are put at {target}. Give each a path of its own"


def _routing_mesh(spec: Json) -> Iterator[str]:
    if any(network.get("Target") == "ingress" for network in _at(spec, "TaskTemplate.Networks") or ()):
        yield "networks: ingress belongs to the engine. Remove it: published ports are on it by themselves"


def _constraints(spec: Json) -> Iterator[str]:
    for constraint in constraints_of(spec):
        if not is_valid_constraint(constraint):
            yield why_invalid(constraint)


def _placeholders(spec: Json) -> Iterator[str]:
    labels = spec.get("Labels") or {}
    container = _at(spec, _CONTAINER) or {}
    texts = [("hostname", container.get("Hostname") or "")]
    texts += [
        (f"environment: {entry.partition('=')[0]}", entry.partition("=")[2]) for entry in container.get("Env") or ()
    ]
    texts += [
        ("volumes", mount.get(part) or "") for mount in container.get("Mounts") or () for part in ("Source", "Target")
    ]
    for field, text in texts:
        if wrong := placeholders.unknown(text, labels):
            yield (
                f"{field} has {wrong}, which the engine cannot fill in. Write a placeholder that it has, such as "
                f"{{{{.Node.Hostname}}}}, or for that text itself {placeholders.escaped(wrong)}"
            )


_RULES: tuple[Callable[[Json], Iterator[str]], ...] = (
    _ingress_without_address,
    _port_twice,
    _job_with_update,
    _unknown_words,
    _too_small,
    _no_share,
    _mounts,
    _files_twice,
    _routing_mesh,
    _constraints,
    _placeholders,
)


def _at(spec: Json, path: str) -> Any:
    """The value at a path, None where a part of it is missing."""
    found: Any = spec
    for key in path.split("."):
        found = (found or {}).get(key)
    return found
