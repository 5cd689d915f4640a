"""Record the interface, settings and state of the released revision: ``python -m tests.upgrade.record``.

Regenerates ``record/`` from the released code. ``--state`` also deploys its lab (needs root, takes minutes) and saves the
state, with placeholders for secrets and machine-specific values. ``--project FOLDER`` uses an existing copy.
"""

from __future__ import annotations

import argparse
import gzip
import json
import re
import shutil
import tempfile
from pathlib import Path
from typing import Any

from tests.upgrade.engine import SECRET, SIGNATURE
from tests.upgrade.released import RECORD, REVISION, output_of, unpack

HERE = Path(__file__).parent
#: A host name from a private network, and its replacement in the documentation.
NAMES = {"apt-cacher.hornung-bn.de": "apt-cacher.example.org"}
MINIMAL = """\
config:
  swarm:proxmox:
    endpoints: ['https://pve01:8006']
    hosts: {pve01: {datastore: tank}}
    image: {url: 'https://cloud.example.org/debian-13.qcow2', sha512: SHA512, size: 3}
  swarm:networks:
    main: {subnet: 192.168.4.0/24}
  swarm:nodes:
    only: {host: pve01, id: 4100, ip: 30, role: manager}
  swarm:access:
    keys: [KEY]
"""


def main() -> None:
    """Record everything, or everything but the state."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--state", action="store_true", help="bring up the released lab and record its state too")
    parser.add_argument("--project", type=Path, help=f"a folder with {REVISION} and its environment")
    options = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="proxmox-swarm-released-", dir="/var/tmp"))
    try:
        project = options.project or unpack(folder / "project")
        output_of(project, "make", "--silent", "venv")
        RECORD.mkdir(exist_ok=True)
        _interface(project)
        if options.state:
            _state(project, folder / "lab")
        _settings(project)
        _program(project)
    finally:
        shutil.rmtree(folder)


def _interface(project: Path) -> None:
    """Record the commands, classes, make targets and variables that scripts and programs use."""
    found = json.loads(output_of(project, "python", str(HERE / "describe.py")))
    makefile = (project / "Makefile").read_text()
    own = set(re.findall(r"^([A-Z]+) :=", makefile, re.MULTILINE))
    found["make"] = {
        "targets": re.findall(r"^([a-z-]+):", makefile, re.MULTILINE),
        "variables": sorted(set(re.findall(r"\$\((?:or \$\()?([A-Z]+)\b", makefile)) - own),
    }
    code = [
        path for path in project.rglob("*.py") if not {"tests", "src", ".venv"} & set(path.relative_to(project).parts)
    ]
    words = "\n".join(path.read_text() for path in code)
    found["variables"] = sorted(set(re.findall(r"\bPROXMOX_SWARM_[A-Z_]+\b", words)))
    _write("interface.json", found)


def _settings(project: Path) -> None:
    """Record the released stack files, one with every key and a minimal one, and the resources of each."""
    folder = RECORD / "settings"
    folder.mkdir(exist_ok=True)
    files = {name: (project / f"Pulumi.{name}.yaml").read_text() for name in ("lab", "prod")}
    files["every-key"] = output_of(project, "python", str(HERE / "every_key.py"), "Pulumi.prod.yaml")
    key = re.search(r"ssh-ed25519 \S+", files["prod"])
    assert key
    files["minimal"] = MINIMAL.replace("SHA512", "5f" * 64).replace("KEY", key[0])
    for name, text in files.items():
        for old, new in NAMES.items():
            text = text.replace(old, new)
        (folder / f"Pulumi.{name}.yaml").write_text(text)
    stacks = [str(folder / f"Pulumi.{name}.yaml") for name in files]
    output = output_of(project, "python", str(HERE / "engine.py"), str(project), *stacks, lab=folder)
    _write_compressed("registered.json.gz", json.loads(output))


def _program(project: Path) -> None:
    """Record the programs that users may have copied: ``__main__.py``, and the example with its resources."""
    shutil.copy(project / "__main__.py", RECORD / "main.txt")
    folder = RECORD / "app"
    ignored = shutil.ignore_patterns("README.md", "requirements.txt", "__pycache__")
    shutil.copytree(project / "examples" / "app", folder, dirs_exist_ok=True, ignore=ignored)
    (folder / "Pulumi.app.yaml").write_text("config: {swarm:cluster: organization/swarm/prod, swarm:greeting: hello}\n")
    output = output_of(project, "python", str(HERE / "engine.py"), str(folder), str(folder / "Pulumi.app.yaml"))
    _write_compressed("program.json.gz", json.loads(output))


def _state(project: Path, lab: Path) -> None:
    """Record the state of the released lab with its stacks running."""
    try:
        output_of(project, "make", "--silent", "up", lab=lab)
        export(project, lab)
    finally:
        output_of(project, "lab", "down", "--purge", lab=lab)


def export(project: Path, lab: Path) -> None:
    """Save the state and settings of a running lab."""
    words = ("lab", "exec", "--", "pulumi", "stack", "export", "--show-secrets", "--stack", "lab")
    text = output_of(project, *words, lab=lab)
    included = (lab / "settings.yaml").read_text()
    own = {str(lab): "/home/me/proxmox-swarm/.lab", str(project): "/home/me/proxmox-swarm", **NAMES}
    own |= _secret_placeholders(text, lab)
    for old, new in sorted(own.items(), key=lambda item: -len(item[0])):
        text, included = text.replace(old, new), included.replace(old, new)
    exported = json.loads(text)
    exported["deployment"].pop("secrets_providers", None)
    for resource in exported["deployment"]["resources"]:
        for key in ("sourcePosition", "stackTrace"):  # folders of the machine that it was recorded on
            resource.pop(key, None)
    (RECORD / "settings").mkdir(exist_ok=True)
    (RECORD / "settings" / "settings.yaml").write_text(included)
    _write_compressed("state.json.gz", exported)


def _secret_placeholders(text: str, lab: Path) -> dict[str, str]:
    """Map each secret in a state to a placeholder of the same form, to replace all its occurrences."""
    resources = json.loads(text)["deployment"]["resources"]
    secret = {
        word
        for file in (lab / "secrets").iterdir()
        if file.suffix != ".pub"
        for word in re.findall(r"[\w+/=-]{20,}", file.read_text())
    }
    public = set(re.findall(r"\bAAAAC3NzaC1lZDI1NTE5AAAAI[\w+/]{43}", text))
    generated = {
        r["urn"].rpartition("::")[2]: r["outputs"]["value"] for r in resources if r["type"].endswith(":Generated")
    }
    secret |= {json.loads(value["plaintext"]) for value in generated.values()}
    for resource in resources:
        for value in _secrets_in(resource):
            secret |= {line for line in re.findall(r"[\w+/=]{40,}", value) if "PRIVATE KEY" in value}
    secret = secret - public | {key[26:] for key in public}  # public keys must remain parsable
    found = {old: _placeholder(old, number) for number, old in enumerate(sorted(secret))}
    return found | _versions(resources, found)


def _versions(resources: list[dict[str, Any]], placeholders: dict[str, str]) -> dict[str, str]:
    """Map recorded secret versions to those of the placeholders. A version derives from the value (swarm/versioned.py)."""
    import hashlib
    import hmac

    def unwrap(value: Any) -> Any:
        return json.loads(value["plaintext"]) if isinstance(value, dict) and value.get(SIGNATURE) == SECRET else value

    keys = [unwrap(r["outputs"]["value"]) for r in resources if r["urn"].endswith("-versions")]
    found = {}
    for resource in resources:
        if not resource["type"].endswith("swarm:Secret"):
            continue
        value, version = unwrap(resource["inputs"]["value"]), resource["inputs"]["version"]

        def version_of(key: str, value: str) -> str:
            return hmac.new(key.encode(), value.encode(), hashlib.sha256).hexdigest()[:12]

        (key,) = [key for key in keys if version_of(key, value) == version]
        found[version] = version_of(placeholders[key], placeholders[value])
    return found


def _secrets_in(value: Any) -> list[str]:
    if isinstance(value, dict):
        if value.get(SIGNATURE) == SECRET:
            return [str(json.loads(value["plaintext"]))]
        return [found for entry in value.values() for found in _secrets_in(entry)]
    return [found for entry in value for found in _secrets_in(entry)] if isinstance(value, list) else []


def _placeholder(text: str, number: int) -> str:
    """Return a recognizable placeholder with the same length and alphabet."""
    words = f"standin{number}x"
    return (words * (len(text) // len(words) + 1))[: len(text)]


def _write(name: str, content: Any) -> None:
    (RECORD / name).write_text(json.dumps(content, indent=1, sort_keys=True) + "\n")


def _write_compressed(name: str, content: Any) -> None:
    """Write compressed JSON reproducibly."""
    data = json.dumps(content, sort_keys=True, separators=(",", ":")).encode()
    (RECORD / name).write_bytes(gzip.compress(data, compresslevel=9, mtime=0))


if __name__ == "__main__":
    main()
