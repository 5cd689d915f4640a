"""A fake ``pulumi`` executable with a file backend. It returns configured responses and records its calls."""

from __future__ import annotations

import json
import re
import shutil
import sys
from pathlib import Path
from typing import Any

from proxmox_swarm.runner.stack import Stack

ROOT = Path(__file__).parents[3]
PROGRAM = r"""
import json, os, sys
from pathlib import Path

here = Path(__file__).parent
words = sys.argv[1:]
tell = json.loads((here / "tell.json").read_text())
backend = Path(os.environ["PULUMI_BACKEND_URL"].removeprefix("file://").partition("?")[0])
stacks = backend / ".pulumi" / "stacks" / "swarm"
name = words[words.index("--stack") + 1] if "--stack" in words else words[2] if words[:2] == ["stack", "init"] else ""
state = stacks / f"{name}.json"
with (here / "log").open("a") as log:
    seen = {key: value for key, value in os.environ.items() if key.startswith(("PULUMI", "PROXMOX"))}
    found = json.loads(state.read_text()) if state.exists() else None
    told = {"version": 3, "deployment": found["checkpoint"]["latest"]} if found else None
    log.write(json.dumps({"words": words, "environment": seen, "cwd": os.getcwd(), "state": told}) + "\n")
if words[:2] == ["stack", "export"]:
    print(json.dumps(told))
elif words[:2] == ["stack", "import"]:
    given = json.loads(Path(words[words.index("--file") + 1]).read_text())
    state.write_text(json.dumps({"version": 3, "checkpoint": {"latest": given["deployment"]}}))
elif words[:2] == ["stack", "init"]:
    stacks.mkdir(parents=True, exist_ok=True)
    state.write_text('{"version": 3, "checkpoint": {"latest": {}}}')
elif words[:2] == ["stack", "rm"]:
    state.unlink()
elif words[:2] == ["stack", "output"]:
    print(json.dumps(tell["outputs"]))
elif words[0] == "cancel":
    for file in (backend / ".pulumi" / "locks").rglob("*.json"):
        file.unlink()
elif "--json" in words and "--event-log" in words:
    print(json.dumps(tell["preview"]))
elif "--event-log" in words and words[0] != "up":
    Path(words[words.index("--event-log") + 1]).write_text(tell["events"] if words[0] == "destroy" else "")
elif "--event-log" in words:
    Path(words[words.index("--event-log") + 1]).write_text(tell["events"])
    root = {"type": "pulumi:pulumi:Stack", "urn": f"urn:pulumi:{name}::swarm::pulumi:pulumi:Stack::swarm-{name}"}
    kept = json.loads(state.read_text())
    others = [r for r in kept["checkpoint"]["latest"].get("resources") or [] if r["type"] != root["type"]]
    kept["checkpoint"]["latest"]["resources"] = [{**root, "outputs": tell["outputs"]}, *others]
    state.write_text(json.dumps(kept))
print(tell["says"].get(words[0], ""), file=sys.stderr)
sys.exit(tell["codes"].get(words[0], 0))
"""


class FakePulumi:
    """Controls the fake executable. The stack does not exist until it is created or ``state`` is set."""

    def __init__(self, folder: Path, name: str = "prod") -> None:
        self.name = name
        self.codes: dict[str, int] = {}
        self.stderr: dict[str, str] = {}
        self.events = ""
        self.preview: dict[str, Any] = {"steps": [{"op": "update", "urn": "urn:x::any"}]}
        self.outputs: dict[str, Any] = {"sshKnownHosts": ["192.168.4.30 ssh-ed25519 A"]}
        self.bin = folder / "bin"
        self.bin.mkdir()
        (self.bin / "log").touch()
        program = self.bin / "pulumi"
        program.write_text(f"#!{sys.executable} -S\n{PROGRAM}")
        program.chmod(0o755)
        self.backend = folder / "backend"
        self.project = folder / "project"
        self.project.mkdir()
        shutil.copy(ROOT / "Pulumi.yaml", self.project)
        shutil.copy(ROOT / "Pulumi.prod.yaml", self.project / f"Pulumi.{name}.yaml")
        self.environment = {
            "PATH": f"{self.bin}:/usr/bin:/bin",
            "HOME": str(folder),
            "PULUMI_BACKEND_URL": f"file://{self.backend}",
            "PULUMI_HOME": str(folder / "pulumi-home"),
            "PROXMOX_VE_API_TOKEN": "a@b!c=d",
        }
        self.write_responses()

    def write_responses(self) -> None:
        """Write the configured responses for the executable to read."""
        responses = {"codes": self.codes, "says": self.stderr, "events": self.events, "outputs": self.outputs}
        (self.bin / "tell.json").write_text(json.dumps({**responses, "preview": self.preview}))

    @property
    def stack(self) -> Stack:
        """The stack, as commands open it."""
        self.write_responses()
        return Stack(self.name, self.project, self.environment)

    @property
    def _file(self) -> Path:
        return self.backend / ".pulumi" / "stacks" / "swarm" / f"{self.name}.json"

    @property
    def state(self) -> dict[str, Any]:
        """The stack's state."""
        found: dict[str, Any] = json.loads(self._file.read_text())["checkpoint"]["latest"]
        return found

    @state.setter
    def state(self, state: dict[str, Any]) -> None:
        self._file.parent.mkdir(parents=True, exist_ok=True)
        self._file.write_text(json.dumps({"version": 3, "checkpoint": {"latest": state}}))

    @property
    def calls(self) -> list[dict[str, Any]]:
        """Every call, with its arguments, environment, working directory and starting state."""
        return [json.loads(line) for line in (self.bin / "log").read_text().splitlines()]

    def command_lines(self, *commands: str) -> list[str]:
        """The command lines of these commands, by default of those that change or show something."""
        wanted = commands or ("up", "preview", "refresh", "destroy", "cancel")
        lines = [" ".join(call["words"]) for call in self.calls if call["words"][0] in wanted]
        return [re.sub(r" --event-log \S+", "", line) for line in lines]
