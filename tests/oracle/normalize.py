"""Describe a service in one form, from the output of `docker compose config` and from the spec that an engine receives.

This module imports nothing from proxmox-swarm. The translations that docs/compose.md describes count as equal.
"""

from __future__ import annotations

import posixpath
import re
from pathlib import Path

#: The keys that have the same value in Compose's output and in the engine's ContainerSpec.
SAME = {
    "command": "Args",
    "user": "User",
    "working_dir": "Dir",
    "hostname": "Hostname",
    "read_only": "ReadOnly",
    "init": "Init",
    "tty": "TTY",
    "stdin_open": "OpenStdin",
    "stop_signal": "StopSignal",
    "sysctls": "Sysctls",
    "group_add": "Groups",
    "isolation": "Isolation",
}
TIMES = {"interval": "Interval", "timeout": "Timeout", "start_period": "StartPeriod", "start_interval": "StartInterval"}


def at(value, *path):
    for key in path:
        value = (value or {}).get(key)
    return value


def nanoseconds(text):
    units = {"h": 3600, "m": 60, "s": 1, "ms": 0.001}
    return round(sum(float(n) * units[unit] for n, unit in re.findall(r"([\d.]+)(ms|[hms])", text or "")) * 1e9)


def size(text):
    number, unit = re.fullmatch(r"(\d+)([kmg]?)b?", str(text or 0).lower()).groups()
    return int(number) << {"": 0, "k": 10, "m": 20, "g": 30}[unit]


def capabilities(names):
    return {name.upper().removeprefix("CAP_") for name in names or ()}


def own_labels(labels):
    return {key: value for key, value in (labels or {}).items() if not key.startswith("com.docker.stack.")}


def image(name):
    name = name.removeprefix("docker.io/").removeprefix("library/")
    return name if ":" in name.rpartition("/")[2] else f"{name}:latest"


def of_compose(project, name, root):
    """`root` is a folder that contains all of the project's files."""
    service = project["services"][name]
    get, health = service.get, service.get("healthcheck") or {}
    restart, _, attempts = get("restart", "").partition(":")
    policy = at(service, "deploy", "restart_policy") or {}
    replicas = at(service, "deploy", "replicas")
    found = {
        **{key: get(key) for key in SAME},
        "image": image(get("image", "")),
        "entrypoint": [""] if get("entrypoint") == [] else get("entrypoint"),
        "environment": get("environment"),
        "labels": get("labels"),
        "deploy.labels": at(service, "deploy", "labels"),
        "deploy.replicas": get("scale", 1) if replicas is None else replicas,
        "deploy.placement": None if get("platform") else at(service, "deploy", "placement", "constraints"),
        "mem_limit": size(get("mem_limit") or at(service, "deploy", "resources", "limits", "memory")),
        "cpus": round(float(get("cpus") or at(service, "deploy", "resources", "limits", "cpus") or 0), 3),
        "pids_limit": get("pids_limit") or at(service, "deploy", "resources", "limits", "pids"),
        "restart": (
            policy.get("condition") or {"no": "none", "on-failure": restart}.get(restart, "any"),
            int(policy.get("max_attempts") or attempts or 0),
        ),
        "stop_grace_period": nanoseconds(get("stop_grace_period")),
        **{key: capabilities(get(key)) for key in ("cap_add", "cap_drop")},
        **{key: get(key) for key in ("dns", "dns_search", "dns_opt")},
        "extra_hosts": {tuple(entry.split("=")) for entry in get("extra_hosts", ())},
        "security_opt": {re.sub("[:=]true$", "", option) for option in get("security_opt", ())},
        "logging": (at(service, "logging", "driver"), at(service, "logging", "options")),
        "ulimits": {
            key: (limit.get("soft", 0), limit.get("hard", 0)) if isinstance(limit, dict) else (limit, limit)
            for key, limit in get("ulimits", {}).items()
        },
        "healthcheck": [["NONE"], None, 0, 0, 0, 0]
        if health.get("disable")
        else [health.get("test"), health.get("retries"), *(nanoseconds(health.get(key)) for key in TIMES)],
        "ports": {
            (port.get("host_ip", "0.0.0.0"), port.get("published", "0"), port["target"], port["protocol"], port["mode"])
            for port in (() if get("network_mode") == "host" else get("ports", ()))
        },
        **_compose_networks(project, name),
        **_compose_mounts(project, service, root),
    }
    # These are compared as part of another key, or do not affect a running container. Any other key is a difference.
    covered = {"deploy", "container_name", "tmpfs", "shm_size", "scale", "links", "platform", "mem_reservation"}
    covered |= {"expose", "depends_on", "profiles", "pull_policy", "develop", "attach"}
    return {key: value for key, value in service.items() if key not in covered and not key.startswith("x-")} | found


def _compose_networks(project, name):
    service = project["services"][name]
    mode = service.get("network_mode")
    links = [link.partition(":") for other in project["services"].values() for link in other.get("links", ())]
    names = {name, service.get("container_name"), *(alias for to, _, alias in links if to == name)}
    found = {}
    for key, entry in (service.get("networks") or {"default": None}).items():
        network = at(project, "networks", key) or {"name": f"{project['name']}_default"}
        found[network["name"]] = (
            {*names, *(at(entry, "aliases") or ())} - {None, "", service.get("hostname")},
            bool(network.get("internal")),
            network.get("driver", "overlay").replace("bridge", "overlay"),
            at(entry, "ipv4_address"),
        )
    return {"network_mode": None if mode == "bridge" else mode, "networks": {} if mode == "host" else found}


def _compose_mounts(project, service, root):
    found = {"volumes": {}, "secrets": {}, "configs": {}}
    if service.get("shm_size"):
        found["volumes"]["/dev/shm"] = ("tmpfs", size(service["shm_size"]), 0o1777)
    for entry in service.get("tmpfs", ()):
        target, _, text = entry.partition(":")
        options = dict(option.partition("=")[::2] for option in text.split(","))
        found["volumes"][posixpath.normpath(target)] = (
            "tmpfs",
            size(options.get("size")),
            int(options.get("mode", "0"), 8),
        )
    for mount in service.get("volumes", ()):
        target, source = posixpath.normpath(mount["target"]), mount.get("source", "")
        path, flags = Path(source), (bool(mount.get("read_only")), at(mount, "bind", "propagation"))
        if mount["type"] == "tmpfs":
            found["volumes"][target] = ("tmpfs", size(at(mount, "tmpfs", "size")), at(mount, "tmpfs", "mode") or 0)
        elif not path.is_relative_to(root):
            source = at(project, "volumes", source, "name") or source
            found["volumes"][target] = (mount["type"], source.rstrip("/"), *flags, at(mount, "volume", "nocopy"))
        elif files := [file for file in (path, *path.rglob("*")) if file.is_file() and file.name != ".gitkeep"]:
            found["configs"] |= {str(target / file.relative_to(path)): (file.read_bytes(), "0") for file in files}
            if not mount.get("read_only"):
                found["volumes"][target] = ("writable files", source)
        else:
            found["volumes"][target] = ("volume", posixpath.normpath(source), *flags, None)
    for kind, folder in (("secrets", "/run/secrets"), ("configs", "/")):
        for entry in service.get(kind, ()):
            declared = project[kind][entry["source"]]
            data = Path(declared["file"]).read_bytes() if "file" in declared else declared.get("content", "").encode()
            found[kind][posixpath.join(folder, entry.get("target", entry["source"]))] = (data, entry.get("uid", "0"))
    return found


def of_spec(stack, spec, folders):
    """`folders` maps the volume of each data folder to that folder's path."""
    task = spec["TaskTemplate"]
    get, policy = task["ContainerSpec"].get, task.get("RestartPolicy") or {}
    health, limits = get("Healthcheck") or {}, at(task, "Resources", "Limits") or {}
    networks = {one["Target"]: one.get("Aliases", ()) for one in task["Networks"]}
    constraints = at(task, "Placement", "Constraints")
    variables = [entry.partition("=") for entry in get("Env", ())]
    return {
        **{key: get(field) for key, field in SAME.items()},
        "image": image(get("Image")),
        "entrypoint": get("Command"),
        "environment": {name: _expand(value) if assigned else None for name, assigned, value in variables},
        "labels": own_labels(get("Labels")),
        "deploy.labels": own_labels(spec["Labels"]),
        "deploy.replicas": spec["Mode"].get("Replicated", {}).get("Replicas", 1),
        "deploy.placement": None if "node.platform.arch" in str(constraints) else constraints,
        "mem_limit": limits.get("MemoryBytes"),
        "cpus": round(limits.get("NanoCPUs", 0) / 1e9, 3),
        "pids_limit": limits.get("Pids"),
        "restart": (policy.get("Condition", "any"), policy.get("MaxAttempts", 0)),
        "stop_grace_period": get("StopGracePeriod"),
        "cap_add": capabilities(get("CapabilityAdd")),
        "cap_drop": capabilities(get("CapabilityDrop")),
        "dns": at(get("DNSConfig"), "Nameservers"),
        "dns_search": at(get("DNSConfig"), "Search"),
        "dns_opt": at(get("DNSConfig"), "Options"),
        "extra_hosts": {tuple(reversed(entry.split())) for entry in get("Hosts", ())},
        "security_opt": {"no-new-privileges"} if at(get("Privileges"), "NoNewPrivileges") else None,
        "logging": (at(task, "LogDriver", "Name"), at(task, "LogDriver", "Options")),
        "ulimits": {limit["Name"]: (limit["Soft"], limit["Hard"]) for limit in get("Ulimits", ())},
        "healthcheck": [health.get("Test"), health.get("Retries"), *(health.get(key, 0) for key in TIMES.values())],
        "ports": {
            (
                *("0.0.0.0", str(port.get("PublishedPort", 0)), port["TargetPort"]),
                *(port.get("Protocol", "tcp"), port.get("PublishMode", "ingress")),
            )
            for port in at(spec, "EndpointSpec", "Ports") or ()
        },
        "network_mode": "host" if "host" in networks else None,
        "networks": {
            name: (
                {*aliases} - {get("Hostname")},
                bool(at(stack.networks, name, "Internal")),
                at(stack.networks, name, "Driver") or "overlay",
                None,
            )
            for name, aliases in networks.items()
            if name != "host"
        },
        "volumes": {posixpath.normpath(mount["Target"]): _mount(mount, folders) for mount in get("Mounts", ())},
        "secrets": _files(get("Secrets", ()), "SecretName", stack.secrets, "/run/secrets"),
        "configs": _files(get("Configs", ()), "ConfigName", stack.configs, "/"),
    }


def _expand(template):
    """A swarm expands each variable as a Go template. Only a string constant gives a known text."""
    return re.sub(r'\{\{(?:"([^"]*)"\}\})?', lambda found: "<template>" if found[1] is None else found[1], template)


def _mount(mount, folders):
    if mount["Type"] == "tmpfs":
        return "tmpfs", at(mount, "TmpfsOptions", "SizeBytes") or 0, at(mount, "TmpfsOptions", "Mode") or 0
    source = folders.get(mount.get("Source"), mount.get("Source", "")).rstrip("/")
    options = at(mount, "BindOptions", "Propagation"), at(mount, "VolumeOptions", "NoCopy")
    return mount["Type"], source, bool(mount.get("ReadOnly")), *options


def _files(references, key, contents, folder):
    data = {name: b"" if one.data == b'{{""}}' else one.data for name, one in contents.items()}
    return {posixpath.join(folder, r["File"]["Name"]): (data.get(r[key], b""), r["File"]["UID"]) for r in references}
