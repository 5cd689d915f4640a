"""Convert a Python ``Service`` to the fields that the Docker CLI produces for the same service in a Compose file."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import asdict
from pathlib import PurePosixPath
from typing import Any

import pulumi

from proxmox_swarm.components.service import Bind, File, Resources, Service, Tmpfs, Volume
from proxmox_swarm.swarm.engine.service_view import Mode
from proxmox_swarm.swarm.objects.labels import ACCEPT, STACK

_GIB = 1 << 30

#: The options that are valid in only one mode, each with that mode.
_REQUIRED_MODES: Mapping[str, Mode] = {
    "replicas": "replicated",
    "total_completions": "replicated-job",
    "max_concurrent": "replicated-job",
}
#: The options that are copied to the fields unchanged.
_COPIED_OPTIONS = (
    *("image", "mode", "replicas", "total_completions", "max_concurrent", "max_replicas_per_node", "endpoint_mode"),
    *("hostname", "user", "working_dir", "read_only", "init", "stop_grace_period"),
)
_LISTS = ("constraints", "command", "entrypoint")
_GROUPS = ("healthcheck", "update_config", "rollback_config", "restart_policy")


def declared_fields(stack: str, name: str, service: Service, own: Mapping[str, Collection[str]]) -> dict[str, Any]:
    """Return the service's fields, as in :mod:`proxmox_swarm.swarm.services.service_spec`, named ``<stack>_<name>``.

    ``own`` contains the full names of the stack's own ``networks``, ``secrets`` and ``configs``. Raises pulumi.RunError.
    """
    for option, mode in _REQUIRED_MODES.items():
        if getattr(service, option) is not None and service.mode != mode:
            raise pulumi.RunError(f"service {stack}_{name}: {option} requires mode {mode}, not {service.mode}")

    def full_name(kind: str, short_name: str) -> str:
        full = f"{stack}_{short_name}"
        return full if full in own[kind] else short_name

    def files(kind: str, key: str) -> dict[str, Any]:
        references: Mapping[str, File] = getattr(service, kind)
        return {
            path: {
                key: full_name(kind, file.source or PurePosixPath(path).name),
                "file": {"uid": file.uid, "gid": file.gid, "mode": file.mode},
            }
            for path, file in references.items()
        }

    stack_label = {STACK: stack}  # The Docker CLI puts this label on every object (docker/cli cli/compose/convert).
    accept = {} if service.accept is None else {ACCEPT: str(service.accept)}
    fields: dict[str, Any] = {
        "name": f"{stack}_{name}",
        "labels": {**service.labels, **accept, **stack_label},
        "container_labels": {**service.container_labels, **stack_label},
        "env": dict(service.env),
        "networks": {full_name("networks", network): {"aliases": [name]} for network in service.networks},
        "ports": {
            port if "/" in port else f"{port}/tcp": _without_none(
                published=published.published, publish_mode=published.mode
            )
            for port, published in service.ports.items()
        },
        "mounts": {path: _mount(stack, mount) for path, mount in service.mounts.items()},
        "secrets": files("secrets", "secret_name"),
        "configs": files("configs", "config_name"),
        "limits": _resources(service.limits),
        "reservations": _resources(service.reservations),
        "privileges": {"NoNewPrivileges": False},
        "force_update": 0,
        **{option: getattr(service, option) for option in _COPIED_OPTIONS},
        **{option: list(getattr(service, option)) for option in _LISTS},
        **{option: _without_none(**asdict(group)) for option in _GROUPS if (group := getattr(service, option))},
    }
    return {option: value for option, value in fields.items() if value not in (None, [], {})}


def _without_none(**options: Any) -> dict[str, Any]:
    return {
        key: list(value) if isinstance(value, tuple) else value for key, value in options.items() if value is not None
    }


def _resources(resources: Resources | None) -> dict[str, Any]:
    if resources is None:
        return {}
    return _without_none(
        cpus=resources.cpus,
        memory=None if resources.memory is None else round(resources.memory * _GIB),
        pids=resources.pids,
    )


def _mount(stack: str, mount: Volume | Bind | Tmpfs) -> dict[str, Any]:
    if isinstance(mount, Tmpfs):
        return {"type": "tmpfs", **({"tmpfs_options": {"size_bytes": round(mount.size * _GIB)}} if mount.size else {})}
    read_only = {"read_only": True} if mount.read_only else {}
    if isinstance(mount, Bind):
        return {"type": "bind", "source": mount.source, **read_only}
    options: dict[str, Any] = {"no_copy": True} if mount.nocopy else {}
    if mount.external:
        return {"type": "volume", "source": mount.source, **read_only, "volume_options": options}
    options["labels"] = {**mount.labels, STACK: stack}
    if mount.driver or mount.driver_opts:
        options["driver_config"] = {
            **({"name": mount.driver} if mount.driver else {}),
            **({"options": dict(mount.driver_opts)} if mount.driver_opts else {}),
        }
    return {"type": "volume", "source": f"{stack}_{mount.source}", **read_only, "volume_options": options}
