"""Database images that run in namespaces of their own, as in a container, but without an engine or a lab."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.lab import registry
from tests.lab.support import until

SCRIPTS = Path(__file__).parents[2] / "stacks/backup/agent"
MY_CNF = """[client]
socket=/run/mysqld/mysqld.sock
[mysqld]
socket=/run/mysqld/mysqld.sock
datadir=/var/lib/mysql
skip-name-resolve
"""


@dataclass
class Image:
    root: Path
    env: dict[str, str]
    command: list[str]
    mounts: dict[str, Path] = field(default_factory=dict)


def lab_image(name: str, folder: Path) -> Image:
    registry.ensure([name], folder / "registry", print)
    store = folder / "registry/docker/registry/v2"

    def blob(digest: str) -> Path:
        return store / "blobs/sha256" / digest[7:9] / digest[7:] / "data"

    link = store / f"repositories/library/{name}/_manifests/tags/latest/current/link"
    manifest = json.loads(blob(link.read_text()).read_text())
    (root := folder / "root").mkdir()
    for layer in manifest["layers"]:
        subprocess.run(["tar", "--keep-directory-symlink", "-xf", blob(layer["digest"]), "-C", root], check=True)
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    config = json.loads(blob(manifest["config"]["digest"]).read_text())["config"]
    return Image(root, dict(entry.split("=", 1) for entry in config["Env"]), config["Cmd"])


def mysql_image(packages: list[str], folder: Path) -> Image:
    """MySQL from conda-forge, in the place of MariaDB in the lab's image."""
    image, prefix = lab_image("mariadb", folder), folder / "conda"
    options = ["-qy", "--override-channels", "--channel", "conda-forge", "--prefix", prefix]
    subprocess.run(["micromamba", "create", *options, *packages], check=True)
    for pattern in ("usr/*bin/maria*", "usr/*bin/mysql*", "etc/mysql/*.cnf"):
        for file in image.root.glob(pattern):
            file.unlink()
    (image.root / "etc/my.cnf").write_text(MY_CNF)
    (image.root / "usr/local/bin/docker-entrypoint.sh").write_text(
        Path(__file__).with_name("mysql-entrypoint.sh").read_text()
    )
    return Image(image.root, {"PATH": f"{image.env['PATH']}:/opt/mysql/bin"}, ["mysqld"], {"/opt/mysql": prefix})


@dataclass
class Service:
    """What a Compose file declares. The data is at ``target``."""

    image: Image
    target: str
    env: dict[str, str]
    files: dict[str, str]
    command: list[str] = field(default_factory=list)
    user: int = 0


class Container:
    """A service's container on the data in a folder. It has only a loopback interface."""

    def __init__(self, service: Service, data: Path) -> None:
        self.service, self._folder = service, Path(tempfile.mkdtemp(dir=data.parent))
        for name, text in service.files.items():
            (file := self._folder / f"upper{name}").parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
        for folder in (*(self._folder / name for name in ("upper", "work", "root")), data):
            folder.mkdir(exist_ok=True)
        os.chown(data, 999, 999)
        mounts = {**service.image.mounts, service.target: data}
        setup = [
            f"mount -t overlay -o lowerdir={service.image.root},upperdir=upper,workdir=work overlay root",
            "ip link set lo up; mount -t proc proc root/proc; mount -t tmpfs -o mode=755 tmpfs root/dev",
            "cp -a /dev/null /dev/zero /dev/urandom /dev/random /dev/fd /dev/std* root/dev; mkdir -m 1777 root/dev/shm",
            *(f"mkdir -p root{target}; mount --bind {source} root{target}" for target, source in mounts.items()),
            f"exec {self._enter('root', ['docker-entrypoint.sh', *(service.command or service.image.command)])}",
        ]
        argv = ["unshare", "--mount", "--net", "--pid", "--ipc", "--kill-child", "sh", "-ec", "\n".join(setup)]
        with (self._folder / "log").open("w") as log:
            self._process = subprocess.Popen(argv, cwd=self._folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _enter(self, root: str, argv: list[str]) -> str:
        env = [f"{name}={value}" for name, value in {**self.service.image.env, **self.service.env}.items()]
        user = self.service.user
        return shlex.join(["chroot", f"--userspec={user}:{user}", root, "/usr/bin/env", "-i", *env, *argv])

    def __enter__(self) -> Container:
        try:
            children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children")
            self._pid = int(until(children.read_text, 60, "the container's first process"))
            until(lambda: b"overlay" not in Path(f"/proc/{self._pid}/cmdline").read_bytes(), 60, "the mounts")
            ready = self.run("sh", "-c", (SCRIPTS / "ready.sh").read_text(), "ready", "600", "1")
            assert ready.returncode == 0, ready.stderr
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        try:
            if self._process.poll() is None and hasattr(self, "_pid"):
                os.kill(self._pid, signal.SIGINT if "PGDATA" in self.service.image.env else signal.SIGTERM)
                self._process.wait(120)
        finally:
            self._process.kill()
            self._process.wait()
            print(self.log[-1500:])
            shutil.rmtree(self._folder)

    @property
    def log(self) -> str:
        return (self._folder / "log").read_text()

    def run(self, *argv: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        enter = ["nsenter", f"--target={self._pid}", "--mount", "--net", "--pid", "--ipc", "sh", "-c"]
        line = f"exec {self._enter(str(self._folder / 'root'), list(argv))}"
        return subprocess.run([*enter, line], input=stdin, capture_output=True, errors="surrogateescape", check=False)

    def output(self, *argv: str, stdin: str = "") -> str:
        done = self.run(*argv, stdin=stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def dump(self, script: str) -> subprocess.CompletedProcess[str]:
        return self.run("bash", "-c", script, "recipe", "dump")

    def load(self, script: str, dump: str) -> subprocess.CompletedProcess[str]:
        generated = "".join(re.findall("GENERATED ROOT PASSWORD: (.*)", self.log))
        return self.run(f"GENERATED_PASSWORD={generated}", "bash", "-c", script, "recipe", "load", stdin=dump)
