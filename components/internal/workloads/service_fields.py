"""A service declared in Python as the fields that the Docker CLI gives the same service of a Compose file."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import asdict
from pathlib import PurePosixPath
from typing import Any

import pulumi

from proxmox_swarm.components.service import Bind, File, Resources, Service, Tmpfs, Volume
from proxmox_swarm.swarm.services.labels import ACCEPT, STACK
from proxmox_swarm.swarm.services.service_spec import Mode

#: What the Docker CLI marks everything of a stack with (docker/cli cli/compose/convert).
_GIB = 1 << 30

#: Modes by the options that only they have.
_ONLY: Mapping[str, Mode] = {
    "replicas": "replicated",
    "total_completions": "replicated-job",
    "max_concurrent": "replicated-job",
}
#: What goes into the fields as it is.
_AS_IT_IS = (
    *("image", "mode", "replicas", "total_completions", "max_concurrent", "max_replicas_per_node", "endpoint_mode"),
    *("hostname", "user", "working_dir", "read_only", "init", "stop_grace_period"),
)
_LISTS = ("constraints", "command", "entrypoint")
_GROUPS = ("healthcheck", "update_config", "rollback_config", "restart_policy")


def declared_fields(stack: str, name: str, service: Service, own: Mapping[str, Collection[str]]) -> dict[str, Any]:
    """The fields as in :mod:`proxmox_swarm.swarm.services.service_spec`; the service's full name is ``<stack>_<name>``.

    ``own`` has the full names of the stack's own ``networks``, ``secrets`` and ``configs``. Raises pulumi.RunError.
    """
    for option, mode in _ONLY.items():
        if getattr(service, option) is not None and service.mode != mode:
            raise pulumi.RunError(f"service {stack}_{name}: {option} needs mode {mode}, not {service.mode}")

    def known(kind: str, called: str) -> str:
        full = f"{stack}_{called}"
        return full if full in own[kind] else called

    def files(kind: str, key: str) -> dict[str, Any]:
        listed: Mapping[str, File] = getattr(service, kind)
        return {
            path: {
                key: known(kind, how.source or PurePosixPath(path).name),
                "file": {"uid": how.uid, "gid": how.gid, "mode": how.mode},
            }
            for path, how in listed.items()
        }

    mark = {STACK: stack}
    accept = {} if service.accept is None else {ACCEPT: str(service.accept)}
    found: dict[str, Any] = {
        "name": f"{stack}_{name}",
        "labels": {**service.labels, **accept, **mark},
        "container_labels": {**service.container_labels, **mark},
        "env": dict(service.env),
        "networks": {known("networks", network): {"aliases": [name]} for network in service.networks},
        "ports": {
            port if "/" in port else f"{port}/tcp": _told(published=how.published, publish_mode=how.mode)
            for port, how in service.ports.items()
        },
        "mounts": {place: _mount(stack, what) for place, what in service.mounts.items()},
        "secrets": files("secrets", "secret_name"),
        "configs": files("configs", "config_name"),
        "limits": _resources(service.limits),
        "reservations": _resources(service.reservations),
        "privileges": {"NoNewPrivileges": False},
        "force_update": 0,
        **{option: getattr(service, option) for option in _AS_IT_IS},
        **{option: list(getattr(service, option)) for option in _LISTS},
        **{option: _told(**asdict(group)) for option in _GROUPS if (group := getattr(service, option))},
    }
    return {option: value for option, value in found.items() if value not in (None, [], {})}


def _told(**options: Any) -> dict[str, Any]:
    return {
        key: list(value) if isinstance(value, tuple) else value for key, value in options.items() if value is not None
    }


def _resources(asked: Resources | None) -> dict[str, Any]:
    if asked is None:
        return {}
    return _told(cpus=asked.cpus, memory=None if asked.memory is None else round(asked.memory * _GIB), pids=asked.pids)


def _mount(stack: str, what: Volume | Bind | Tmpfs) -> dict[str, Any]:
    if isinstance(what, Tmpfs):
        return {"type": "tmpfs", **({"tmpfs_options": {"size_bytes": round(what.size * _GIB)}} if what.size else {})}
    read_only = {"read_only": True} if what.read_only else {}
    if isinstance(what, Bind):
        return {"type": "bind", "source": what.source, **read_only}
    options: dict[str, Any] = {"no_copy": True} if what.nocopy else {}
    if what.external:
        return {"type": "volume", "source": what.source, **read_only, "volume_options": options}
    options["labels"] = {**what.labels, STACK: stack}
    if what.driver or what.driver_opts:
        options["driver_config"] = {
            **({"name": what.driver} if what.driver else {}),
            **({"options": dict(what.driver_opts)} if what.driver_opts else {}),
        }
    return {"type": "volume", "source": f"{stack}_{what.source}", **read_only, "volume_options": options}
