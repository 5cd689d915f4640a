"""Compare the recorded release with the current code, field by field."""

from __future__ import annotations

import gzip
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from tests.upgrade.engine import UNKNOWN, Run
from tests.upgrade.released import RECORD

#: Inputs added since the release. Each is under ``ignoreChanges``, which is checked, so it reaches new resources only.
FOR_NEW_RESOURCES = ("uploadTimeout", "initialization.dns", "disks[0].backup")
#: Updates in place, which ``proxmox-swarm up`` writes into the state beforehand.
MIGRATED = ("deleteUnreferencedDisksOnDestroy: null → false", "purgeOnDestroy: null → false")
#: For a node under HA: the provider's default is now written out, and its claim's ``check`` is given the same.
PURGED = ("purgeOnDestroy: null → true", "purge: null → true")
#: An update in place: a claim records the size of its data disk, and grows the disk only if it is smaller.
RECORDED = "data_size"
#: New inputs of HostState. They are no change while the declared SSH keys are those of the first boot.
KEYS = ("keys", "first_keys")
#: A new input of AfterUp, which is compared only when ``there`` is unknown.
PARTS = "parts"
#: Given to a service in previews only, and removed by its ``check``.
PREVIEW = "preview"
#: Given to a network for its services, and removed by its ``check``.
LOGINS = r"Network \S+ (inputs\.)?nodes: null → .*"
#: Resources that a swarm with one manager gains. They carry its state across a rebuild, and restart nothing.
#: And each stack gains the record of its volumes.
ADDED = ("SavedState", "RestoredState", "Volumes")
#: An input that a service no longer has or compares: ``Volumes`` has it now.
MOVED = ('volumes: "keep" → null', 'volumes: "remove" → null')
#: A protected stack's last resource is protected too, so that a destroy without a preview deletes no node.
PROTECTED = r"CaRotation ca protect: \w+ → true"
#: The released `storage_dump` overwrote its dump at every start. The fix restarts it once, with a new script.
#: The script's version is a hash of its data, so any later edit of the script fails the tests.
SCRIPT, OLD_VERSION, NEW_VERSION = r"storage_common-daily\.sh-e180c9", "616dc873a89d", "241a841393d7"
CORRECTED = (
    # Changed inputs.
    rf"Config {SCRIPT} (inputs\.)?data: .*",
    rf'Config {SCRIPT} (inputs\.)?version: "{OLD_VERSION}" → "{NEW_VERSION}"',
    rf'Service storage_dump (inputs\.)?configs\.\S+\.config_name: "{SCRIPT}-{OLD_VERSION}" → "{SCRIPT}-{NEW_VERSION}"',
    r'Service storage_dump (inputs\.)?env: null → \{"RUN_AT_START": "false"\}',
    r"service\.storage_dump\.TaskTemplate\.ContainerSpec\.(Env|Configs\[\d\]\.Config(ID|Name)): .*",
    # A changed config moves to the end of the service's list, so the two scripts change places.
    r'service\.storage_dump\.\S+\.Configs\[\d\]\.File\.Name: "\S+/(daily|dump)\.sh" → "\S+/(daily|dump)\.sh"',
    # The replaced resource and the restarted service, in the lab.
    rf"\S+:Config {SCRIPT}",
    r"service storage_dump|(task |container /)storage_dump\.1[@.]\S+",
)
#: Updates in place: a member gets its name as a label, and the shipped database selects the same node by that label.
NAMED = (
    r'Member (\S+) (inputs\.)?name_label: null → "\1"',
    r'Service storage_(db|dump) (inputs\.)?constraints\[0\]: "node\.hostname == (\S+)" → '
    r'"node\.labels\.proxmox-swarm\.node == \3"',
    # The proposed homes.
    r'Service storage_db (inputs\.)?data: null → \[\{"key": "storage_data", "node": "docker-infra-1", "service": ""\}\]',
    r'Service storage_dump (inputs\.)?data: null → \[\{"key": "storage_dumps", "node": "docker-infra-1", "service": ""\}\]',
)


def unintended(changes: Iterable[str]) -> list[str]:
    """Return the changes that are neither for names, homes and logins, nor part of the fix for `storage_dump`."""
    intended = (*CORRECTED, *NAMED, LOGINS)
    return [change for change in changes if not any(re.fullmatch(pattern, change) for pattern in intended)]


def recorded(name: str) -> Any:
    """Load one recorded file."""
    file = RECORD / name
    return json.loads(gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_text())


def differences(old: Any, new: Any, path: str = "") -> Iterator[str]:
    """Yield each changed value with its path. A value that is unknown on either side is skipped."""
    if UNKNOWN in (old, new) or old == new:
        return
    # The first characters are the pickle protocol, which is newer from Python 3.14 on. No provider compares this input.
    if path.endswith("__provider") and old and new and old[4:] == new[4:]:
        return
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in sorted({*old, *new}):
            yield from differences(old.get(key), new.get(key), f"{path}.{key}" if path else key)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for number, pair in enumerate(zip(old, new, strict=True)):
            yield from differences(*pair, f"{path}[{number}]")
    elif (decoded := _json(old)) is None or decoded != _json(new):
        yield f"{path}: {_short(old)} → {_short(new)}"


def changed_inputs(old: Any, registered: Mapping[str, Any]) -> Iterator[str]:
    """The differences that an existing resource would see, apart from the intended ones."""
    ignored = set(FOR_NEW_RESOURCES) & set(registered["ignoreChanges"]) | {*KEYS, PARTS, RECORDED, PREVIEW}
    for diff in differences(old, registered["inputs"]):
        if diff not in (*MIGRATED, *PURGED, *MOVED) and diff.partition(": null → ")[0] not in ignored:
            yield diff


def changes(old: Mapping[str, Any], new: Run) -> list[str]:
    """Return the unintended differences in resources and outputs from the recorded run."""
    current = under_old_names(new.resources, old["resources"])
    created = [name_of(urn) for urn in sorted(current.keys() - old["resources"].keys())]
    found = [f"{name} is new" for name in created if name.split()[0] not in ADDED]
    for urn, old_entry in old["resources"].items():
        if urn not in current:
            found.append(f"{name_of(urn)} is gone")
            continue
        found += [f"{name_of(urn)} inputs.{diff}" for diff in changed_inputs(old_entry["inputs"], current[urn])]
        for key in ("custom", "protect", "deletedWith", "importId"):
            found += [f"{name_of(urn)} {diff}" for diff in differences(old_entry[key], current[urn][key], key)]
        # Adding an ignoreChanges entry changes nothing, but removing one may.
        no_longer_ignored = sorted(set(old_entry["ignoreChanges"]) - set(current[urn]["ignoreChanges"]))
        found += [f"{name_of(urn)} ignores {diff} no more" for diff in no_longer_ignored]
    found = [change for change in unintended(found) if not re.fullmatch(PROTECTED, change)]
    # A new output does not break existing consumers.
    return found + [
        f"output {diff}" for diff in differences(old["outputs"], _without_new_fields(old["outputs"], new.outputs))
    ]


def _without_new_fields(old: Any, new: Any) -> Any:
    """Return the new value without the fields that the old one lacks."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        return {key: _without_new_fields(old[key], value) for key, value in new.items() if key in old}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [_without_new_fields(*pair) for pair in zip(old, new, strict=True)]
    return new


def _short(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) < 200 else f"{text[:90]} … {text[-90:]}"


def _json(value: Any) -> Any:
    """Decode a JSON string, or return None. The engine writes JSON without spaces."""
    try:
        return json.loads(value) if isinstance(value, str) else None
    except ValueError:
        return None


def name_of(urn: str) -> str:
    """Return a resource's display name, such as ``Member docker-app-1``."""
    _, _, kind, name = urn.split("::", 3)
    return f"{kind.rpartition(':')[2]} {name}"


def under_old_names(new: Mapping[str, Mapping[str, Any]], old: Mapping[str, Any]) -> dict[str, Mapping[str, Any]]:
    """Key the current resources by their URNs in an old state, resolving aliases."""
    return {next((alias for alias in _aliases(urn, entry) if alias in old), urn): entry for urn, entry in new.items()}


def _aliases(urn: str, entry: Mapping[str, Any]) -> Iterator[str]:
    yield urn
    prefix, project, kind, name = urn.split("::", 3)
    for alias in entry["aliases"]:
        if isinstance(alias, str):
            yield alias
            continue
        if "urn" in alias:
            yield alias["urn"]
            continue
        spec = alias.get("spec", {})
        parent_type, _, own_type = kind.rpartition("$")
        if spec.get("noParent"):
            parent_type = ""
        elif "parentUrn" in spec:
            parent_type = spec["parentUrn"].split("::", 3)[2].replace("pulumi:pulumi:Stack", "")
        types = "$".join(filter(None, [parent_type, spec.get("type") or own_type]))
        yield f"{prefix}::{project}::{types}::{spec.get('name') or name}"
