"""docs/compose-keys.md is current, and each row matches the behavior of the reader and the Docker CLI.

Every key gets a service or top-level object of its own, on one line of a shared file, so that few runs of the CLI are needed.
A key has an effect if its specs differ between a file with the samples and a file without them.
"""

from __future__ import annotations

import copy
import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from proxmox_swarm.compose import deployed, fault_search, key_reference, unsupported_keys
from proxmox_swarm.compose.compose import Faults
from proxmox_swarm.compose.key_reference import Result
from proxmox_swarm.providers.workloads.secret import SecretProvider
from tests import golden

PAGE = Path(__file__).parents[3] / "docs" / "compose-keys.md"
PREFIXES = {
    "Top-level keys": "",
    "Service keys": "services.*.",
    "Nested service keys": "services.*.",
    "Deploy keys": "services.*.deploy.",
    "Network keys": "networks.*.",
    "Volume keys": "volumes.*.",
    "Secret keys": "secrets.*.",
    "Config keys": "configs.*.",
}
CLAIMS = [
    (PREFIXES[title] + key, row.result)
    for title, rows in key_reference.sections().items()
    for row in rows
    for key in row.keys
]
KINDS = ("services", "networks", "volumes", "secrets", "configs")
#: The reader accepts these keys. The secret's provider then refuses the secret.
SECRET_DRIVER = ("secrets.*.driver", "secrets.*.driver_opts")
HOST_IP = "services.*.ports[].host_ip"
#: The rows of these keys apply from this version of the CLI on, as their notes say.
SINCE = {
    "services.*.oom_score_adj": (27, 1),
    "services.*.networks.*.driver_opts": (27, 1),
    "services.*.volumes[].volume.subpath": (28, 0),
}


@dataclass
class Parent:
    """A sample that replaces the mapping around its key, because other keys have to change with it."""

    entries: dict


def each(keys: str, value: object) -> dict:
    return dict.fromkeys(keys.split(), value)


#: A value that is valid by the Compose Specification and not the default, by the longest matching end of a key's path.
SAMPLES = {
    **each("init privileged read_only stdin_open tty oom_kill_disable use_api_socket disable nocopy", True),
    **each("attach create_host_path attachable internal enable_ipv6 depends_on.*.restart", True),
    **each("cpu_count cpu_percent cpu_shares mem_swappiness oom_score_adj scale replicas retries parallelism", 2),
    **each("max_attempts max_replicas_per_node priority gw_priority soft", 2),
    **each("cpu_period cpu_quota cpu_rt_period cpu_rt_runtime pids_limit pids hard size published", 5000),
    **each("mem_limit mem_reservation memswap_limit shm_size memory", "64m"),
    **each("stop_grace_period interval start_interval start_period timeout delay monitor window", "7s"),
    **each("labels annotations environment driver_opts options sysctls storage_opt", {"a": "b"}),
    **each("cgroup cgroupns_mode ipc pid uts userns_mode network_mode ports[].mode", "host"),
    **each("cgroup_parent container_name domainname hostname name runtime user volume_driver driver subpath", "@-x"),
    **each("interface_name app_protocol registry credential_spec.file", "x"),
    **each("command entrypoint dns_search dns_opt aliases group_add profiles models", ["x"]),
    **each("external_links volumes_from depends_on", ["other"]),
    **each("cap_add cap_drop", ["NET_ADMIN"]),
    **each("dns link_local_ips", ["192.0.2.1"]),
    **each("ipv4_address host_ip gateway", "192.0.2.1"),
    **each("subnet ip_range", "192.0.2.0/25"),
    **each("working_dir target", "/srv"),
    **each("uid gid cpuset", "1"),
    **each("configs[].mode secrets[].mode tmpfs.mode", 0o40),
    **each("env_file label_file file path", "b.env"),
    **each("post_start pre_stop", [{"command": "true"}]),
    **each("services.*.configs services.*.secrets services.*.networks", ["one"]),
    **each("secrets.*.environment configs.*.environment", Parent({"environment": "TEXT"})),
    **each("configs[].source secrets[].source volumes[].source", "two"),
    "aux_addresses": {"a": "192.0.2.2"},
    "blkio_config": {"weight": 300},
    "build": Parent({"image": "own", "pull_policy": "build", "build": {"dockerfile_inline": "FROM nginx"}}),
    "condition": "on-failure",
    "consistency": "cached",
    "constraints": ["node.role == worker"],
    "content": Parent({"content": "$TEXT"}),
    "cpus": "0.5",
    "credential_spec": {"file": "x"},
    "credential_spec.config": "one",
    "depends_on.*.condition": "service_healthy",
    "depends_on.*.required": False,
    "deploy": {"replicas": 2},
    "deploy.mode": "global",
    "develop": {"watch": []},
    "device_cgroup_rules": ["c 1:3 mr"],
    "devices": ["/dev/null:/dev/x"],
    "enable_ipv4": False,
    "links": ["@:alias"],
    "security_opt": ["no-new-privileges"],
    "endpoint_mode": "dnsrr",
    "env_file[].required": Parent({"path": "missing.env", "required": False}),
    "expose": [80],
    "extends": "base",
    "extends.file": Parent({"file": "base.yaml", "service": "base"}),
    "extends.service": "base",
    "external": Parent({"external": True}),
    "external.name": {"name": "@-x"},
    "extra_hosts": ["a:192.0.2.1"],
    "failure_action": "continue",
    "format": "raw",
    "generic_resources": [{"discrete_resource_spec": {"kind": "gpu", "value": 1}}],
    "gpus": "all",
    "healthcheck": {"test": "true"},
    "image": "redis",
    "ipv6_address": "2001:db8::1",
    "isolation": "process",
    "logging": {"driver": "local"},
    "mac_address": "02:00:00:00:00:01",
    "max_failure_ratio": 0.5,
    "order": "start-first",
    "platform": "linux/amd64",
    "ports": ["80:80"],
    "ports[].target": 81,
    "preferences": [{"spread": "node.labels.zone"}],
    "propagation": "rshared",
    "protocol": "udp",
    "provider": {"type": "x"},
    "pull_policy": "always",
    "pull_refresh_after": "1h",
    "recursive": "disabled",
    "reservations.devices": [{"capabilities": ["gpu"]}],
    "restart": "on-failure",
    "selinux": "z",
    "services.*.volumes": ["one:/data"],
    "stop_signal": "SIGINT",
    "template_driver": "golang",
    "test": ["CMD", "true"],
    "tmpfs": "/run",
    "type": Parent({"type": "tmpfs", "target": "/data"}),
    "ulimits": {"nofile": 1024},
    "volumes[].image": Parent({"type": "image", "source": "nginx", "target": "/data", "image": {"subpath": "x"}}),
}
#: The context that a key needs, with or without its sample, by the longest matching prefix of its path.
CONTEXTS = {
    "services.*.configs[]": {"configs": [{"source": "one"}]},
    "services.*.secrets[]": {"secrets": [{"source": "one"}]},
    "services.*.depends_on.": {"depends_on": {"other": {"condition": "service_started"}}},
    "services.*.env_file[]": {"env_file": [{"path": "a.env"}]},
    "services.*.extends.": {"extends": {"service": "other"}},
    "services.*.networks.": {"networks": {"one": {}}},
    "services.*.ports[]": {"ports": [{"target": 80}]},
    "services.*.ulimits.": {"ulimits": {"nofile": {"soft": 1, "hard": 9}}},
    "services.*.volumes[]": {"volumes": [{"type": "volume", "source": "one", "target": "/data"}]},
    "services.*.volumes[].bind": {"volumes": [{"type": "bind", "source": "/srv", "target": "/data", "bind": {}}]},
    "services.*.volumes[].tmpfs": {"volumes": [{"type": "tmpfs", "target": "/data", "tmpfs": {}}]},
    "networks.*.ipam.config[]": {"ipam": {"config": [{"subnet": "192.0.2.0/24"}]}},
    "secrets.": {"file": "a.env"},
    "configs.": {"file": "a.env"},
    "": {},
}
WEB = "services: {web: {image: nginx}}\n"


def claimed(*results: Result) -> list[str]:
    """The keys below the top level that have one of these results."""
    return [path for path, result in CLAIMS if result in results and ".*." in path]


def name_of(path: str) -> str:
    return f"k{[path for path, _ in CLAIMS].index(path):03}"


def body_of(path: str, *, with_sample: bool) -> dict:
    """The service or top-level object for a key."""
    kind, _, key = path.partition(".*.")
    body = copy.deepcopy(CONTEXTS[max(filter(path.startswith, CONTEXTS), key=len)])
    if kind == "services":
        body["image"] = "nginx"
    if not with_sample:
        return body
    sample = SAMPLES[max((end for end in SAMPLES if f".{path}".endswith(f".{end}")), key=len)]
    if key == "external.name":
        return {"external": sample}
    *parents, leaf = key.split(".")
    node = body
    for parent in parents:
        node = next(iter(node.values())) if parent == "*" else node.setdefault(parent.removesuffix("[]"), {})
        node = node[0] if parent.endswith("[]") else node
    if isinstance(sample, Parent):
        node.clear()
        node.update(sample.entries)
    else:
        node[leaf] = sample
    return body


def compose(paths: list[str], *, with_samples: bool = True) -> str:
    files = {name: {"file": "a.env"} for name in ("one", "two")}
    document = {
        "services": {"other": {"image": "nginx"}, "base": {"image": "nginx", "user": "1"}},
        "networks": {"one": {}},
        "volumes": {"one": {}, "two": {}},
        "secrets": {**files},
        "configs": {**files},
    }
    for path in paths:
        kind, name = path.partition(".")[0], name_of(path)
        document["services"][name] = {"image": "nginx", kind: [f"{name}:/data" if kind == "volumes" else name]}
        document[kind][name] = json.loads(json.dumps(body_of(path, with_sample=with_samples)).replace("@", name))
    return "".join(
        f"{kind}:\n" + "".join(f"  {name}: {json.dumps(body)}\n" for name, body in entries.items())
        for kind, entries in document.items()
    )


def reported(text: str, messages: list[str], paths: list[str]) -> set[str]:
    """The keys that a message names, with the line of their sample. Every message has to be about one of them."""
    by_name, found = {name_of(path): path for path in paths}, set()
    for message in messages:
        line = text.splitlines()[int(re.search(r"line (\d+)", message)[1]) - 1]
        path = by_name[line.partition(":")[0].strip()]
        assert golden.mentions(message, path.rpartition(".")[2]), message
        found.add(path)
    return found


def specs_of(stack, path: str) -> list:
    name = name_of(path)
    tables = (stack.services, stack.networks, stack.secrets, stack.configs, stack.after)
    return [{key: value for key, value in table.items() if name in key} for table in tables]


@pytest.fixture(scope="module")
def too_new(docker) -> set[str]:
    printed = subprocess.run([docker, "--version"], capture_output=True, text=True, check=True).stdout
    version = tuple(map(int, re.findall(r"\d+", printed)[:2]))
    return {path for path, since in SINCE.items() if version < since}


@pytest.fixture
def read(project):
    project.put("stacks/shop/a.env", "A='1'\n")
    project.put("stacks/shop/.dockerignore", "*\n")
    project.put("stacks/shop/b.env", "B=2\n")
    project.put("stacks/shop/base.yaml", "services: {base: {image: nginx, user: '2'}}")
    return lambda text: project.read(text, "compose", TEXT="text")


def test_the_page_is_current() -> None:
    assert PAGE.read_text() == key_reference.page(), (
        "run `python -m proxmox_swarm.compose.key_reference > docs/compose-keys.md`"
    )


def test_no_key_has_two_rows() -> None:
    assert len(dict(CLAIMS)) == len(CLAIMS)


def test_supported_and_translated_keys_change_the_specs(read, too_new) -> None:
    paths = [path for path in claimed(Result.SUPPORTED, Result.TRANSLATED) if path not in too_new]
    plain, sampled = read(compose(paths, with_samples=False)), read(compose(paths))
    assert [path for path in paths if specs_of(plain, path) == specs_of(sampled, path)] == []
    assert sampled.warnings == ()

    def service(key: str) -> str:
        name = name_of(f"services.*.{key}")
        return json.dumps(sampled.services[f"shop_{name}"]).replace(name, "")

    for key, target in unsupported_keys.MOVED.items():
        assert service(key) == service(".".join(target)), key
    assert service("restart") == service("deploy.restart_policy.condition")


def test_ignored_keys_change_nothing_and_warn_as_claimed(read, too_new) -> None:
    paths = [path for path in claimed(Result.WARNED, Result.IGNORED) if path not in too_new]
    text = compose(paths)
    plain, sampled = read(compose(paths, with_samples=False)), read(text)
    assert [path for path in paths if specs_of(plain, path) != specs_of(sampled, path)] == []
    assert reported(text, sampled.warnings, paths) == set(claimed(Result.WARNED)) - too_new


@pytest.mark.parametrize("group", ["service", "nested", "list entry"])
def test_refused_keys_are_reported_with_their_line(read, group: str) -> None:
    """In groups, because a report ends at 50 errors, and the search for a list entry is faster in a short file."""

    def group_of(path: str) -> str:
        if re.fullmatch(r"services\.\*\.\w+", path):
            return "service"
        return "list entry" if re.match(r"services.*\[\]", path) else "nested"

    paths = [
        path for path in claimed(Result.REFUSED) if group_of(path) == group and path not in (*SECRET_DRIVER, HOST_IP)
    ]
    text = compose(paths)
    with pytest.raises(Faults) as caught:
        read(text)
    assert reported(text, str(caught.value).splitlines(), paths) == set(paths)


def test_a_host_address_is_refused_for_a_new_service(read) -> None:
    assert HOST_IP in claimed(Result.REFUSED)
    assert [finding.blocks for finding in deployed.examine(read(compose([HOST_IP])), {})] == [True]


def test_a_secret_with_a_driver_is_refused_as_empty(read) -> None:
    assert set(SECRET_DRIVER) <= set(claimed(Result.REFUSED))
    stack = read(WEB + "secrets: {a: {driver: vault, driver_opts: {path: x}}}")
    assert SecretProvider.objections("shop_a", len(stack.secrets["shop_a"].data))


def test_top_level_keys_behave_as_documented(read) -> None:
    """The five kinds of objects are in every file of the other tests."""
    samples = {
        "name": "name: other",
        "version": "version: '3.0'",
        "include": "include: [base.yaml]",
        "include[].path": "include: [{path: base.yaml}]",
        "include[].env_file": "include: [{path: base.yaml, env_file: a.env}]",
        "include[].project_directory": "include: [{path: base.yaml, project_directory: .}]",
        "models": "models: {a: {model: x}}",
    }
    plain = read(WEB)

    def result_of(sample: str) -> Result:
        try:
            return Result.IGNORED if read(WEB + sample) == plain else Result.TRANSLATED
        except Faults:
            return Result.REFUSED

    found = {**dict.fromkeys(KINDS, Result.SUPPORTED), **{key: result_of(sample) for key, sample in samples.items()}}
    assert found == {path: result for path, result in CLAIMS if ".*." not in path}


@pytest.mark.parametrize("drops", [True, False])
def test_a_subpath_gets_a_warning_if_the_cli_drops_it(read, monkeypatch, drops: bool) -> None:
    search = fault_search.search

    def with_other_cli(*arguments):
        outcome, incomplete = search(*arguments)
        [mount] = outcome.recorded.made["services"]["shop_a"]["TaskTemplate"]["ContainerSpec"]["Mounts"]
        mount["VolumeOptions"].pop("Subpath", None)
        mount["VolumeOptions"] |= {} if drops else {"Subpath": "x"}
        return outcome, incomplete

    monkeypatch.setattr(fault_search, "search", with_other_cli)
    mount = "{type: volume, source: v, target: /v, volume: {subpath: x}}"
    stack = read(f"services: {{a: {{image: nginx, volumes: [{mount}]}}}}\nvolumes: {{v: }}")
    assert ["subpath" in warning for warning in stack.warnings] == [True] * drops
