"""What differs between what was recorded and what today's code does, field by field."""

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
    """Return the changes that are neither for names and homes, nor part of the fix for `storage_dump`."""
    return [change for change in changes if not any(re.fullmatch(pattern, change) for pattern in (*CORRECTED, *NAMED))]


def recorded(name: str) -> Any:
    """One file of the record."""
    file = RECORD / name
    return json.loads(gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_text())


def differences(old: Any, new: Any, where: str = "") -> Iterator[str]:
    """Each value that is another one, with its place. What either side cannot know yet is no difference."""
    if UNKNOWN in (old, new) or old == new:
        return
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in sorted({*old, *new}):
            yield from differences(old.get(key), new.get(key), f"{where}.{key}" if where else key)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for number, pair in enumerate(zip(old, new, strict=True)):
            yield from differences(*pair, f"{where}[{number}]")
    elif (opened := _json(old)) is None or opened != _json(new):
        yield f"{where}: {_short(old)} → {_short(new)}"


def changed_inputs(old: Any, registered: Mapping[str, Any]) -> Iterator[str]:
    """The differences that an existing resource would see, apart from the intended ones."""
    ignored = set(FOR_NEW_RESOURCES) & set(registered["ignoreChanges"]) | {*KEYS, PARTS, RECORDED, PREVIEW}
    for place in differences(old, registered["inputs"]):
        if place not in (*MIGRATED, *PURGED, *MOVED) and place.partition(": null → ")[0] not in ignored:
            yield place


def changes(old: Mapping[str, Any], new: Run) -> list[str]:
    """What a program registers and exports otherwise than the recorded run of it: none in a good upgrade."""
    now = under_old_names(new.resources, old["resources"])
    made = [name_of(urn) for urn in sorted(now.keys() - old["resources"].keys())]
    found = [f"{name} is new" for name in made if name.split()[0] not in ADDED]
    for urn, was in old["resources"].items():
        if urn not in now:
            found.append(f"{name_of(urn)} is gone")
            continue
        found += [f"{name_of(urn)} inputs.{place}" for place in changed_inputs(was["inputs"], now[urn])]
        for key in ("custom", "protect", "deletedWith", "importId"):
            found += [f"{name_of(urn)} {place}" for place in differences(was[key], now[urn][key], key)]
        # One more that is ignored changes nothing; one less may.
        forgotten = sorted(set(was["ignoreChanges"]) - set(now[urn]["ignoreChanges"]))
        found += [f"{name_of(urn)} ignores {place} no more" for place in forgotten]
    found = [change for change in unintended(found) if not re.fullmatch(PROTECTED, change)]
    # Whoever reads outputs misses none where there is one more.
    return found + [f"output {place}" for place in differences(old["outputs"], _known(old["outputs"], new.outputs))]


def _known(old: Any, new: Any) -> Any:
    """What is there now, without fields that there were not."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        return {key: _known(old[key], value) for key, value in new.items() if key in old}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [_known(*pair) for pair in zip(old, new, strict=True)]
    return new


def _short(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) < 200 else f"{text[:90]} … {text[-90:]}"


def _json(value: Any) -> Any:
    """What a text holds, where it is JSON: the engine writes it without spaces."""
    try:
        return json.loads(value) if isinstance(value, str) else None
    except ValueError:
        return None


def name_of(urn: str) -> str:
    """A resource as people call it: ``Member docker-app-1``."""
    _, _, kind, name = urn.split("::", 3)
    return f"{kind.rpartition(':')[2]} {name}"


def under_old_names(new: Mapping[str, Mapping[str, Any]], old: Mapping[str, Any]) -> dict[str, Mapping[str, Any]]:
    """What is registered today, by the URN that it has in an old state: its own, or one of its aliases."""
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
        above, _, own = kind.rpartition("$")
        if spec.get("noParent"):
            above = ""
        elif "parentUrn" in spec:
            above = spec["parentUrn"].split("::", 3)[2].replace("pulumi:pulumi:Stack", "")
        types = "$".join(filter(None, [above, spec.get("type") or own]))
        yield f"{prefix}::{project}::{types}::{spec.get('name') or name}"
