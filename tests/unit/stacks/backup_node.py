"""The backup agent on a node that has real files, and fakes of the Docker CLI and of restic.

They answer like `docker inspect` and `restic --json` (restic 0.19: doc/075_scripting.rst, cmd/restic/cmd_forget.go).
"""

import importlib
import json
import shutil
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

FOLDER = Path(__file__).parents[3] / "stacks/backup/agent"
SERVICE, STACK = "com.docker.swarm.service.name", "com.docker.stack.namespace"
ENVIRONMENT = {
    "BACKUP_AT": "02:00",
    "BACKUP_VOLUMES": "",
    "BACKUP_EXCLUDE": "",
    "BACKUP_KEEP": "--keep-last 1",
    "SERVICE": "backup_volumes",
    "CONTAINER": "agent",
    "NODE_HOSTNAME": "pi",
    "NODE_ID": "n1",
}


@pytest.fixture
def agent(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(shutil.copytree(FOLDER, tmp_path / "backup_volumes"))
    modules = {file.stem: importlib.import_module(file.stem) for file in FOLDER.glob("*.py")}
    monkeypatch.setattr(modules["report"], "METRICS", tmp_path / "metrics")
    for name, value in ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    yield SimpleNamespace(**modules)
    for name in modules:
        del sys.modules[name]


@pytest.fixture
def node(agent, tmp_path, monkeypatch):
    return Node(agent, tmp_path, monkeypatch)


class Node:
    """``while_reading`` is what the services do during each pass of restic, unless they are paused."""

    def __init__(self, agent, folder, monkeypatch):
        self.agent, self.folder, self.set = agent, folder, monkeypatch.setenv
        self.volumes, self.containers, self.snapshots, self.locks = {}, [], [], {}
        self.file_systems = {Path("/"): "ext4"}
        self.is_paused, self.pauses, self.passes, self.dump, self.is_slow = False, 0, 0, "rows", False
        self.while_reading = self.outside_the_swarm = self.while_waiting = lambda: None
        (folder / "ssd/volumes").mkdir(parents=True)
        (folder / "backup_volumes/volumes").symlink_to(folder / "ssd/volumes")
        for module in (agent.sources, agent.repository):
            monkeypatch.setattr(module, "output", self._output, raising=False)
        monkeypatch.setattr(agent.sources, "file_systems", lambda: self.file_systems)
        monkeypatch.setattr(agent.sources, "_inspect", self._inspect)
        monkeypatch.setattr(agent.repository, "_run", self._restic)
        monkeypatch.setattr(agent.main.signal, "signal", lambda *_: None)
        monkeypatch.setattr(agent.repository.time, "sleep", lambda _: self.while_waiting())

    def volume(self, name, stack="shop", driver="local", **options):
        (path := self.folder / "ssd/volumes" / name / "_data").mkdir(parents=True)
        (path / "file").write_text("x")
        labels = {STACK: stack} if stack else None
        self.volumes[name] = {
            "Name": name,
            "Driver": driver,
            "Options": options,
            "Labels": labels,
            "Mountpoint": str(path),
        }
        return path

    def path(self, name):
        (path := self.folder / name).mkdir(parents=True)
        (path / "file").write_text("x")
        return str(path)

    def run(self, *sources, name="shop_app", image="app", target="/data", labels=None, writes=True):
        mounts = [{"Name": one, "Source": ""} if one in self.volumes else {"Source": one} for one in sources]
        self.containers.append(
            {
                "Id": name,
                "Config": {"Image": image, "Env": [], "Labels": {SERVICE: name, **(labels or {})}},
                "HostConfig": {},
                "State": {"Running": True},
                "Mounts": [{**one, "Destination": target + "x" * n, "RW": writes} for n, one in enumerate(mounts)],
            }
        )

    def back_up(self):
        """Do what `volumes backup` does, and return whether it succeeded."""
        return not self.agent.main.main("now")

    @property
    def report(self):
        return json.loads(self.agent.report.FILE.read_text())

    @property
    def backups(self):
        """The snapshots that a restore may choose, with their tags as a mapping."""
        found = ({**one, **dict(tag.partition("=")[::2] for tag in one["tags"])} for one in self.snapshots)
        return [one for one in found if "key" in one]

    @property
    def saved(self):
        return {key for key, entry in self.report["data"].items() if entry["last"]}

    def _inspect(self, kind, *_):
        return list(self.volumes.values()) if kind == "volume" else self.containers

    def _output(self, *argv):
        if argv[0] == "stat":
            return f"1-{Path(argv[-1]).stat().st_ino}"
        if argv[1] in ("pause", "unpause"):
            self.is_paused = argv[1] == "pause"
            self.pauses += self.is_paused
            return ""
        return "\n".join(self.locks) if argv[-1] == "locks" else json.dumps(self.locks[argv[-1]], indent=2)

    def _restic(self, words, timeout, _):
        options = [word[2:].partition("=")[::2] for word in words if word.startswith("--")]
        named = [one for one in self.snapshots if one["id"] in words]
        if words[0] == "snapshots":
            return 0, self.snapshots, []
        if words[0] == "backup":
            return (
                (11, None, ["repository is already locked"]) if self.locks else self._back_up(words, options, timeout)
            )
        if "--dry-run" in words:
            if "--keep-for" in words:
                return 1, None, ["unknown flag: --keep-for"]
            own = [one for one in self.snapshots if ("host", one["hostname"]) in options]
            return 0, [{"remove": own[:-1]}] if own and "30d" not in words else None, []
        for one in named:
            if words[0] == "tag":
                one["tags"] = [dict(options)["set"]]
            else:
                self.snapshots.remove(one)
        return 0, None, []

    def _back_up(self, words, options, timeout):
        is_dump, self.passes = "--stdin-from-command" in words, self.passes + 1
        if is_dump and self.dump is None:
            return 1, None, ["command failed: exit status 1"]
        if timeout and self.is_slow:
            return 137, None, []
        self.outside_the_swarm()
        if not self.is_paused:
            self.while_reading()
        size, moment = len(self.dump) if is_dump else 100, dict(options).get("time", time.strftime("%F %T"))
        self.snapshots.append(
            {
                "id": f"{self.passes:08d}" * 8,
                "time": f"{moment.replace(' ', 'T')}Z",
                "hostname": dict(options)["host"],
                "paths": ["/dump" if is_dump else words[-1]],
                "tags": [value for name, value in options if name == "tag"],
                "summary": {"total_bytes_processed": size},
                "was_paused": self.is_paused,
            }
        )
        return 0, {"snapshot_id": self.snapshots[-1]["id"], "total_bytes_processed": size}, []
