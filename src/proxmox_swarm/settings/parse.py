"""From the stack's raw settings to checked pieces, each key and each node by itself: one mistake hides no other."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any, TypeVar, cast

from pydantic import SecretStr, TypeAdapter, ValidationError

from proxmox_swarm.settings import numbered, schema
from proxmox_swarm.settings.errors import Path, Problem, did_you_mean, listed, show
from proxmox_swarm.settings.schema.types import HostName, Keys, Name, RegistryHost, StackName
from proxmox_swarm.settings.schema.workloads import SecretSource
from proxmox_swarm.settings.secret_commands import FromCommand
from proxmox_swarm.settings.translate import alias, missing_key, translate, unknown_key

SECTIONS: Mapping[str, str] = {
    "proxmox": "object",
    "networks": "object",
    "pools": "object",
    "nodes": "object",
    "access": "object",
    "os": "object",
    "docker": "object",
    "cluster": "object",
    "deadlines": "object",
    "rolling": "object",
    "guards": "object",
    "policy": "object",
    "glusterfs": "object",
    "overlays": "object",
    "secrets": "object",
    "registries": "object",
    "stacks": "object",
    "include": "array",
}
"""The top-level keys, with the type that Pulumi's config schema gives each."""

#: The sections that a stack needs, unless all its nodes are existing hosts.
_FOR_VMS = ("proxmox", "networks", "access")
#: A node's mappings that add to its pools'. The path of an entry is found as "FIELD.ENTRY".
_ADDED_UP = ("labels", "label_rules")
_REQUIRED = ("proxmox", "networks", "nodes", "access")
#: What a stack without a ``proxmox`` section has. Only VMs read the image.
NO_PROXMOX = schema.Proxmox.model_construct(endpoints=[], hosts={}, image=None)  # type: ignore[arg-type]

Model = TypeVar("Model", bound=Keys)
Spec = TypeVar("Spec", bound=schema.Node | schema.ExistingHost)


@dataclass(frozen=True)
class NodeDraft:
    """A node with its pool's settings under its own. ``known`` is false where its pool is unusable: its role is open."""

    name: str
    spec: schema.Node
    paths: Mapping[str, Path]
    known: bool

    def path(self, name: str) -> Path:
        """Where the value of a field was written: at the node, at its pool, or nowhere (then the node's own key)."""
        return self.paths.get(name, ("nodes", self.name, alias(schema.Node, name)))


@dataclass(frozen=True)
class HostDraft:
    """An existing host with its pool's settings under its own. The fields are those of :class:`NodeDraft`."""

    name: str
    spec: schema.ExistingHost
    paths: Mapping[str, Path]
    known: bool

    def path(self, name: str) -> Path:
        """Where the value of a field was written."""
        return self.paths.get(name, ("nodes", self.name, alias(schema.ExistingHost, name)))


@dataclass
class Draft:
    """What could be read, and what was wrong with the rest."""

    problems: list[Problem] = field(default_factory=list)
    proxmox: schema.Proxmox | None = None
    networks: dict[str, schema.Network] = field(default_factory=dict)
    network_names: frozenset[str] = frozenset()
    #: The nodes that are VMs. ``members`` has all nodes.
    nodes: dict[str, NodeDraft] = field(default_factory=dict)
    hosts: dict[str, HostDraft] = field(default_factory=dict)
    all_nodes: bool = False
    access: schema.Access | None = None
    os: schema.Os | None = None
    docker: schema.Docker | None = None
    cluster: schema.Cluster | None = None
    deadlines: schema.Deadlines | None = None
    rolling: schema.Rolling | None = None
    guards: schema.Guards | None = None
    policy: schema.Policy | None = None
    glusterfs: dict[str, schema.SharedVolume] = field(default_factory=dict)
    overlays: dict[str, schema.Overlay] = field(default_factory=dict)
    secrets: dict[str, SecretStr | schema.Generate | FromCommand] = field(default_factory=dict)
    registries: dict[str, schema.Registry] = field(default_factory=dict)
    stacks: dict[str, schema.Stack] = field(default_factory=dict)

    @property
    def members(self) -> dict[str, NodeDraft | HostDraft]:
        """The VMs and the existing hosts."""
        return {**self.nodes, **self.hosts}

    @property
    def mac_seed(self) -> str | None:
        """proxmox.macSeed, if that section could be read."""
        return self.proxmox.mac_seed if self.proxmox else None


def parse(config: Mapping[str, object]) -> Draft:
    """Read every top-level key. Nothing is raised: what is wrong is in ``problems``, and the piece is missing."""
    draft = Draft()
    problems = draft.problems
    problems += [unknown_key((str(name),), tuple(SECTIONS)) for name in config if name not in SECTIONS]
    pools_make_nodes = numbered.makes_any(config.get("pools"))
    has_vms = pools_make_nodes or not _only_hosts(config.get("nodes"))
    if not has_vms:  # Pulumi.yaml's default for a section that is not written is {}
        config = {name: value for name, value in config.items() if name not in _FOR_VMS or value != {}}
    for name in _REQUIRED:
        if name not in config and (has_vms if name in _FOR_VMS else not pools_make_nodes):
            problems.append(Problem((name,), None, "missing", _accepted_section(name)))

    draft.proxmox = _section(schema.Proxmox, config, "proxmox", problems)
    draft.access = _section(schema.Access, config if has_vms else {"access": {}, **config}, "access", problems)
    if has_vms and draft.access is not None and not draft.access.keys:
        problems.append(missing_key(schema.Access, ("access",), "keys"))
    draft.os = _section(schema.Os, config, "os", problems)
    draft.docker = _section(schema.Docker, config, "docker", problems)
    draft.cluster = _section(schema.Cluster, config, "cluster", problems)
    draft.deadlines = _section(schema.Deadlines, config, "deadlines", problems)
    draft.rolling = _section(schema.Rolling, config, "rolling", problems)
    draft.guards = _section(schema.Guards, config, "guards", problems)
    draft.policy = _section(schema.Policy, config, "policy", problems)

    raw_networks = _mapping(config, "networks", problems)
    draft.network_names = frozenset(raw_networks)
    draft.networks = _entries(schema.Network, Name, config, "networks", problems)

    pools: dict[str, schema.Pool | None] = {"default": schema.Pool.model_construct(_fields_set=set())}
    for name, value in _mapping(config, "pools", problems).items():
        model = schema.Pool if name == "default" else schema.NumberedPool
        pools[name] = _entry(model, Name, ("pools", name), value, problems)

    written = _mapping(config, "nodes", problems, may_be_empty=pools_make_nodes)
    raw_nodes = numbered.with_numbered(written, pools, draft.proxmox, problems)
    for name, value in raw_nodes.items():
        if _is_host(value):
            if host := _entry(schema.ExistingHost, HostName, ("nodes", name), value, problems):
                draft.hosts[name] = HostDraft(name, *_with_pool(name, host, pools, problems))
        elif node := _entry(schema.Node, HostName, ("nodes", name), value, problems):
            draft.nodes[name] = NodeDraft(name, *_with_pool(name, node, pools, problems))
    members = draft.members
    draft.all_nodes = (
        bool(raw_nodes) and None not in pools.values() and all(n in members and members[n].known for n in raw_nodes)
    )
    draft.glusterfs = _entries(schema.SharedVolume, Name, config, "glusterfs", problems)
    _workloads(config, draft)
    return draft


def _is_host(node: object) -> bool:
    """Whether a node, as it is written, is an existing host. With an ``id``, ``address`` is a mistake for ``ip``."""
    return isinstance(node, Mapping) and "address" in node and "id" not in node


def _only_hosts(nodes: object) -> bool:
    return isinstance(nodes, Mapping) and bool(nodes) and all(map(_is_host, nodes.values()))


def _workloads(config: Mapping[str, object], draft: Draft) -> None:
    """What runs in the swarm."""
    problems = draft.problems
    draft.overlays = _entries(schema.Overlay, Name, config, "overlays", problems)
    draft.registries = _entries(schema.Registry, RegistryHost, config, "registries", problems)
    draft.stacks = _entries(schema.Stack, StackName, config, "stacks", problems)
    for name, value in _mapping(config, "secrets", problems).items():
        if re.search(r"[\s:=]", name):  # YAML reads `db:{generate: 1}` as the key "db:{generate" with the text "1}"
            accepted = "NAME: VALUE, with a colon and a space between them"
            problems.append(Problem(("secrets", name), None, "not a secret's name", accepted))
        elif isinstance(value, Mapping):
            source = _entry(SecretSource, Name, ("secrets", name), value, problems)
            if source is not None and (secret := _secret(name, source, problems)) is not None:
                draft.secrets[name] = secret
        elif isinstance(value, str) and value:
            draft.secrets[name] = SecretStr(value)
        else:  # never shown: it may be a password that YAML took for a number
            accepted = "text, in quotes where YAML would read something else, or {generate: 1}"
            problems.append(Problem(("secrets", name), None, "no text" if value else "empty", accepted))


def _secret(name: str, source: SecretSource, problems: list[Problem]) -> schema.Generate | FromCommand | None:
    if source.generate is None and source.command is not None:
        return FromCommand(tuple(source.command), source.timeout)
    if source.generate is not None and source.model_fields_set == {"generate"}:
        return schema.Generate(generate=source.generate)
    why = "neither generate nor command" if source.generate is None else "generate, with a key of a command"
    problems.append(Problem(("secrets", name), None, why, "either {generate: 1} or {command: [PROGRAM, ARGUMENT]}"))
    return None


def _entries(
    model: type[Model], key_type: Any, config: Mapping[str, object], section: str, problems: list[Problem]
) -> dict[str, Model]:
    """A section that maps names to models; what is wrong with one leaves the others."""
    found = {
        name: _entry(model, key_type, (section, name), value, problems)
        for name, value in _mapping(config, section, problems).items()
    }
    return {name: entry for name, entry in found.items() if entry is not None}


def _with_pool(
    name: str, node: Spec, pools: Mapping[str, schema.Pool | None], problems: list[Problem]
) -> tuple[Spec, dict[str, Path], bool]:
    """The node over its pools, where each value was written, and whether the pools could be read."""
    model = type(node)
    if node.pool not in pools:
        problems.append(
            Problem(
                ("nodes", name, "pool"),
                show(node.pool),
                "no such pool",
                f"a key of pools: {listed(pools)}",
                did_you_mean(node.pool, pools),
            )
        )
    values: dict[str, Any] = {}
    paths: dict[str, Path] = {}
    layers: list[tuple[Path, Keys | None]] = [(("pools", "default"), pools["default"])]
    if node.pool != "default":
        layers.append((("pools", node.pool), pools.get(node.pool)))
    layers.append((("nodes", name), node))
    usable = [(path, layer) for path, layer in layers if layer is not None]
    for path, layer in usable:
        for key in layer.model_fields_set & model.model_fields.keys():
            value = getattr(layer, key)
            paths[key] = (*path, alias(model, key))
            if key in _ADDED_UP:
                paths |= {f"{key}.{entry}": (*paths[key], entry) for entry in value}
                value = {**values.get(key, {}), **value}
            values[key] = value
    spec = model.model_construct(_fields_set=set(values), **values)
    return cast(Spec, spec), paths, len(usable) == len(layers)


def _section(model: type[Model], config: Mapping[str, object], name: str, problems: list[Problem]) -> Model | None:
    """One top-level key; an optional one that is not written counts as empty, a missing required one is reported already."""
    if name not in config and name in _REQUIRED:
        return None
    return _validate(model, (name,), config.get(name, {}), problems)


def _mapping(
    config: Mapping[str, object], name: str, problems: list[Problem], *, may_be_empty: bool = False
) -> dict[str, object]:
    value = config.get(name, {})
    if not isinstance(value, Mapping):
        problems.append(Problem((name,), show(value), "not a mapping", _accepted_section(name)))
        return {}
    if not value and name in config and name in _REQUIRED and not may_be_empty:
        problems.append(Problem((name,), show(value), "empty", _accepted_section(name)))
    wrong = [key for key in value if not isinstance(key, str)]
    for key in wrong:
        problems.append(Problem((name, str(key)), None, f"the key {show(key)} is not text", "names in quotes", ""))
    return {key: item for key, item in value.items() if isinstance(key, str)}


@cache
def _reader(key_type: Any) -> TypeAdapter[Any]:
    """Making one takes longer than reading a hundred names."""
    return TypeAdapter(key_type)


def _entry(model: type[Model], key_type: Any, path: Path, value: object, problems: list[Problem]) -> Model | None:
    name = str(path[-1])
    try:
        _reader(key_type).validate_python(name, strict=True)
    except ValidationError as error:
        why = str(error.errors()[0].get("ctx", {}).get("why", "not a usable name"))
        problems.append(Problem(path, show(name), why, _accepted_name(path)))
        return None
    return _validate(model, path, value, problems)


def _validate(model: type[Model], path: Path, value: object, problems: list[Problem]) -> Model | None:
    try:
        return model.model_validate(value)
    except ValidationError as error:
        problems.extend(translate(model, path, error))
        return None


def _accepted_section(name: str) -> str:
    texts = {
        "proxmox": "a mapping with endpoints, hosts and image",
        "networks": "a mapping of names to networks, at least one, such as {main: {vlan: 4, subnet: 192.168.4.0/24}}",
        "pools": "a mapping of names to what their nodes have in common",
        "glusterfs": "a mapping of names to volumes, such as {shared: {nodes: [app-1, app-2, app-3], path: /mnt/shared}}",
        "overlays": "a mapping of names to overlay networks, such as {web: {}}",
        "secrets": "a mapping of names to values, or to {generate: 1}",
        "registries": "a mapping of registries to logins, such as {ghcr.io: {username: me, password: ghcr_token}}",
        "stacks": "a mapping of names to stacks, such as {web: {}}",
        "nodes": "a mapping of host names to nodes, at least one, such as {app-1: {host: pve01, id: 4100, ip: 30}}",
        "access": "a mapping with keys, such as {keys: ['ssh-ed25519 AAAA… me']}",
    }
    return texts[name]


def _accepted_name(path: Path) -> str:
    if path[0] == "nodes":
        return "a host name: lower-case letters, digits and hyphens, 1 to 63 characters, a letter or digit at both ends"
    if path[0] == "registries":
        return "a registry's host name, with its port where it has one, such as ghcr.io; docker.io is Docker Hub"
    if path[0] == "stacks":
        return "a stack's name: lower-case letters, digits, hyphens and underscores, a letter or digit first"
    return "a name: letters, digits, hyphens and underscores, up to 63 characters, a letter or digit first"
