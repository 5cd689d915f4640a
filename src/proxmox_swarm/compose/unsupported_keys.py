"""The keys that ``docker stack deploy`` does not support, with their hints, and hints for misspelled keys."""

from __future__ import annotations

import re

from proxmox_swarm.common import manual
from proxmox_swarm.settings.errors import did_you_mean

_CPUS = "deploy: {resources: {limits: {cpus: '0.5'}}}"
_MEMORY = "deploy: {resources: {limits: {memory: 512m}}}"
_DEVICE = f"a service that starts the container with its device, as in {manual.page('devices')}"

#: Service keys that Swarm expects under ``deploy``, each with its new path.
MOVED = {
    "scale": ("deploy", "replicas"),
    "cpus": ("deploy", "resources", "limits", "cpus"),
    "mem_limit": ("deploy", "resources", "limits", "memory"),
    "pids_limit": ("deploy", "resources", "limits", "pids"),
    "mem_reservation": ("deploy", "resources", "reservations", "memory"),
}
#: Service keys that are removed without a warning: they were handled earlier, or do not affect a running container.
DROPPED = frozenset({"develop", "profiles", "pull_policy", "attach", "expose"})
#: Service keys that the CLI ignores, and that are translated with ``readAs: compose``, each with an alternative or "".
NEEDS_COMPOSE = {
    **dict.fromkeys(("container_name", "links"), "an alias under networks:"),
    "network_mode": "networks: [host], with a top-level networks: {host: {external: true}}",
    "shm_size": "volumes: [{type: tmpfs, target: /dev/shm, tmpfs: {size: 256m}}]",
    "tmpfs": "volumes: [{type: tmpfs, target: /path}]",
    "security_opt": "",
}
#: Service keys that the CLI rejects, each with what to use instead.
REFUSED = {
    **dict.fromkeys(("cpu_count", "cpu_percent", "cpu_period", "cpu_quota", "cpu_shares", "cpuset"), _CPUS),
    **dict.fromkeys(("memswap_limit", "mem_swappiness"), _MEMORY),
    **dict.fromkeys(("gpus", "runtime"), _DEVICE),
    "volume_driver": "driver: in the volume's entry under the top-level volumes:",
    "volumes_from": "a named volume that both services mount",
}
_BY_NAME = "the other service's name as the host name, on a network that both services are attached to"
#: Keys of a service that the CLI accepts and ignores (UnsupportedProperties and DeprecatedProperties in docker/cli
#: cli/compose/types/types.go), each with what to use instead, or "" if Swarm has no equivalent.
IGNORED = {
    **dict.fromkeys(("cgroup_parent", "cgroupns_mode", "domainname", "ipc", "mac_address", "pid"), ""),
    "userns_mode": "",
    "external_links": _BY_NAME,
    "devices": _DEVICE,
    "privileged": "cap_add: with the capabilities that the service needs",
}
_NO_ADDRESS = "the service's name instead of a fixed address"
#: Keys that the CLI accepts and leaves out of the spec, by their path in a service, each with what to use instead, or "".
#: ``*`` is any entry of a list or mapping. They are still passed to the CLI, which validates them.
NOT_IN_SPEC = {
    "oom_score_adj": "",
    **dict.fromkeys(("networks.*.ipv4_address", "networks.*.ipv6_address"), _NO_ADDRESS),
    **dict.fromkeys(("volumes.*.bind.recursive", "volumes.*.bind.selinux"), ""),
    "volumes.*.bind.create_host_path": "a path that exists on the nodes, or a named volume",
    "volumes.*.volume.labels": "labels: in the volume's entry under the top-level volumes:",
}
_SPELLING_CANDIDATES = re.findall(
    r"\w+",
    """
    services networks volumes secrets configs
    build cap_add cap_drop command container_name credential_spec depends_on deploy devices dns dns_search entrypoint env_file
    environment expose extra_hosts healthcheck hostname image init isolation labels logging ports privileged read_only
    security_opt stdin_open stop_grace_period stop_signal sysctls tmpfs tty ulimits user working_dir
    mode endpoint_mode replicas update_config rollback_config resources restart_policy placement
    parallelism delay failure_action monitor max_failure_ratio order condition max_attempts window
    constraints preferences max_replicas_per_node limits reservations cpus memory pids generic_resources
    test interval timeout retries start_period start_interval disable
    source target uid gid published protocol driver driver_opts options external attachable internal ipam file template_driver
    """,
)


def hint(key: str) -> str:
    """Return the hint for a key that the CLI does not recognize: a spelling suggestion, or to remove the key."""
    if key in ("devices", "device_cgroup_rules"):
        return f"Use {_DEVICE}."
    if key == "gateway":
        return "Remove the key to get the subnet's first address, or declare the network in `overlays`."
    if key in _SPELLING_CANDIDATES:
        return "The key is not valid at this level. Check its indentation, or remove it."
    return did_you_mean(key, _SPELLING_CANDIDATES) or "Remove the key and run again."
