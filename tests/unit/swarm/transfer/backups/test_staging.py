"""The preparation of a copy. The agent's shell commands really run, with fakes of restic and the Docker CLI."""

import json
import os
import shlex
import subprocess
from contextlib import contextmanager
from dataclasses import replace

import pytest

from proxmox_swarm.common import shipped
from proxmox_swarm.common.errors import CommandFailed, ConnectionBroke
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import BACKUP, LOADS_DUMP, ONE_OFF
from proxmox_swarm.swarm.services import one_off
from proxmox_swarm.swarm.transfer.backups import agents
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.backups.dump_load import LoadFailed
from proxmox_swarm.swarm.transfer.backups.staging import Staging, lack_of_space
from proxmox_swarm.swarm.transfer.move.request import Cluster
from proxmox_swarm.swarm.transfer.volume_data import DataPath, Measurement
from tests import golden
from tests.unit.swarm.transfer.move.shop import Shop

FOLDER = shipped.folder("stacks") / "backup/agent"
INIT, DATA = "/docker-entrypoint-initdb.d", "/var/lib/mysql"
DUMP = Backup("0123456789", "db", 0, "/dump", "s", "a", dump="mariadb", target=DATA, owner=(0o40750, 999, 999))
#: Each variable in capitals is a shell command that a test may set for one temporary task.
PROGRAMS = {
    "sh": 'exec /bin/bash "$@"',  # The agent's shell has pipefail.
    "chroot": 'shift; exec "$@"',
    "restic": '[ $1 = dump ] || exec echo "${SNAPSHOTS:-[]}"; echo "$*" >> restic; eval "${RESTIC:-echo rows}"',
    "docker": """case "$1 $2 $3" in
        inspect*) echo 1 ;;
        logs*) eval "$LOGS" ;;
        stop*) echo stop >> steps ;;
        'exec c1 sh') echo wait >> steps; eval "$READY" ;;
        'exec c1 ls') eval "${SCRIPTS-echo init.sql}" ;;
        'exec -i -e') echo load >> steps; printf '%s\\0' "$@" > argv; printenv "$4" > variable
            eval "${LOAD:-cat > loaded}" ;;
        esac""",
}
#: What MariaDB 11.8's client prints for a statement that fails (client/mysql.cc, com_go).
REFUSAL = """--------------
CREATE USER a -- an error: none
IDENTIFIED BY "hunter2"
--------------

ERROR 1227 (42000) at line 9: Access denied"""
REFUSES = f"echo {shlex.quote(REFUSAL)} >&2; exit 1"


class Node:
    """Node a, whose service db mounts the volume db. It also implements a part of ``VolumeData``."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.shop, self.tasks, self.specs, self.owners, self.said = folder, Shop(), [{}], [], [], []
        self.container = self.add("db")["Spec"]["TaskTemplate"]["ContainerSpec"]
        self._env, self.cut, self.filled = {}, "", []
        (folder / "bin").mkdir()
        for name, text in PROGRAMS.items():
            (folder / "bin" / name).write_text(f"#!/bin/bash\n{text}\n")
            (folder / "bin" / name).chmod(0o755)
        monkeypatch.setattr(agents, "stream_script", self._stream)
        monkeypatch.setattr(one_off, "started", self._started)

    def add(self, name):
        service = self.shop.add(name, "db")
        service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["Target"] = DATA
        return service

    def _stream(self, _connection, _name, args, what):
        self.filled.append(args["fills"])
        if self.cut and self.cut in " ".join(args["argv"]):
            self.cut = ""
            raise ConnectionBroke("connecting by SSH", target="a", cause="Connection reset by peer")
        argv = args["argv"][args["argv"].index("attached") + 1 :]
        env = {**self._env, "PATH": f"{self.folder}/bin:{os.environ['PATH']}"}
        done = subprocess.run(argv, env=env, cwd=self.folder, input="", capture_output=True, text=True, check=False)
        yield from (["out", line] for line in done.stdout.splitlines())
        yield from (["err", line] for line in done.stderr.splitlines())
        yield ["exit", done.returncode]

    @contextmanager
    def _started(self, _swarm, spec, _timeout):
        self.specs.append(spec)
        self._env = self.tasks.pop(0)
        status = {"State": self._env.get("state", "running"), "ContainerStatus": {"ContainerID": "c1"}}
        yield Task({"DesiredState": "running", "Status": status | {"Err": self._env.get("error", "")}})

    def stage(self, _to, owner):
        self.owners.append(owner)
        return f"/staged{len(self.owners)}"

    def staging(self, backup=DUMP):
        cluster = Cluster(self.shop.swarm, self.shop.hosts, self.said.append)
        host = cluster.host("a")
        return Staging(
            cluster, agents.Agent(host, "backup_volumes", "agent"), backup, DataPath(host, "/db", "db"), self
        )

    def run(self, *tasks, **changes):
        self.tasks = list(tasks or [{}])
        return self.staging(replace(DUMP, **changes)).run(60)

    def read(self, name):
        return (self.folder / name).read_text()

    def loader(self, number=-1):
        return self.specs[number].template.raw["ContainerSpec"]


@pytest.fixture
def node(tmp_path, monkeypatch):
    return Node(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("kind", "script"), [("postgres", "postgres.sh"), ("mariadb", "mysql.sh"), ("mysql", "mysql.sh")]
)
def test_the_commands_own_script_loads_the_dump_into_the_final_server(node, kind, script):
    assert node.run(dump=kind) == "/staged1"
    assert (node.read("steps").split(), node.read("loaded"), node.owners) == (
        ["wait", "load", "stop"],
        "rows\n",
        [DUMP.owner],
    )
    assert node.read("restic").split() == ["dump", "--no-lock", DUMP.id, "/dump"]
    assert node.read("argv").split("\0")[-4:-1] == [(FOLDER / script).read_text(), kind, "load"]


def test_the_temporary_task_can_write_only_to_the_copy_and_has_no_network(node):
    others = {"/logs": False, "/certificates": True, f"{INIT}/a.sql": False}
    node.container["Mounts"] += [
        {"Type": "bind", "Source": f"/srv{to}", "Target": to, "ReadOnly": ro} for to, ro in others.items()
    ]
    node.container["Healthcheck"] = {"Test": ["CMD", "true"]}
    node.run()
    found = {one["Target"]: (one["Source"], one.get("ReadOnly", False)) for one in node.loader()["Mounts"]}
    assert found == {DATA: ("/staged1", False), **{to: (f"/srv{to}", True) for to in others if to != "/logs"}}
    (spec,) = node.specs
    assert (spec.networks, spec.template.has_health_check, spec.labels[LOADS_DUMP]) == ([], False, "db")
    assert spec.template.raw["Placement"]["Constraints"] == [f"node.id=={node.shop.nodes['a'].id}"]


def test_a_services_own_command_also_waits_for_the_final_server_and_keeps_its_health_check(node):
    with golden.raises(SwarmError, f"{BACKUP}.load"):
        node.run(dump="dump")
    node.container |= {"Labels": {f"{BACKUP}.load": "cat > '$x'"}, "Healthcheck": {"Test": ["CMD", "true"]}}
    node.container["Env"] = env = ["MARIADB_ROOT_PASSWORD_HASH=*81"]
    node.run(dump="dump")
    assert node.read("steps").split() == ["wait", "load", "stop"]
    assert node.read("argv").split("\0")[-4:-1] == [(FOLDER / "dump.sh").read_text(), "load", "cat > '$x'"]
    assert node.specs[0].template.has_health_check and node.loader()["Env"] == env


def test_a_random_root_password_reaches_the_loader_but_no_argument(node):
    node.run({"LOGS": "echo '[Note] [Entrypoint]: GENERATED ROOT PASSWORD: a$b *c'"})
    assert node.read("variable") == "a$b *c\n" and "a$b" not in node.read("argv")


@pytest.mark.parametrize(
    ("entry", "expected"),
    [
        ("MARIADB_ROOT_PASSWORD_HASH=*81", ["MARIADB_PRESENT_ROOT_HASH=*81", "MARIADB_ALLOW_EMPTY_ROOT_PASSWORD=1"]),
        (
            "MARIADB_ROOT_PASSWORD_HASH_FILE=/h",
            ["MARIADB_PRESENT_ROOT_HASH_FILE=/h", "MARIADB_ALLOW_EMPTY_ROOT_PASSWORD=1"],
        ),
        ("MARIADB_ROOT_PASSWORD_HASH=", ["MARIADB_ROOT_PASSWORD_HASH="]),
        ("MARIADB_ROOT_PASSWORD=a", ["MARIADB_ROOT_PASSWORD=a"]),
    ],
)
def test_only_the_hash_of_roots_password_is_withheld_from_the_image(node, entry, expected):
    node.container["Env"] = [entry]
    node.run()
    assert node.loader()["Env"] == expected


@pytest.mark.parametrize(
    "first",
    [{"state": "failed", "error": "task: non-zero exit (1)"}, {"READY": "exit 137"}, {"LOAD": REFUSES}],
    ids=["task", "server", "load"],
)
def test_after_a_failure_a_new_copy_is_loaded_without_init_scripts(node, first):
    node.container["Mounts"].append({"Type": "bind", "Source": "/srv/init", "Target": INIT})
    node.container["Configs"] = [{"File": {"Name": name}} for name in (f"{INIT}/a.sql", "/etc/my.cnf")]
    node.container["Secrets"] = [{"File": {"Name": name}} for name in (f"{INIT}/b.sql", "password")]
    assert node.run(first | {"LOGS": "echo 'ERROR: at or near hunter2'"}, {}) == "/staged2"
    assert node.loader()["Mounts"] == [
        {"Type": "tmpfs", "Target": INIT},
        {"Type": "bind", "Source": "/staged2", "Target": DATA},
    ]
    files = [[one["File"]["Name"] for key in ("Configs", "Secrets") for one in node.loader(n)[key]] for n in (0, 1)]
    assert (len(files[0]), files[1]) == (4, ["/etc/my.cnf", "password"])
    golden.check(node.said[1:], INIT, without=["hunter2"])


@pytest.mark.parametrize("tasks", [[{"LOAD": REFUSES, "SCRIPTS": ""}], [{"LOAD": REFUSES}] * 2], ids=["once", "twice"])
def test_a_refused_dump_gives_the_reason_first_and_the_way_out(node, tasks):
    with golden.raises(LoadFailed, "volumes restore db --at 01234567 --download", without=["hunter2"]) as raised:
        node.run(*tasks)
    assert raised.value.cause == REFUSAL.splitlines()[-1]
    assert node.read("steps").split() == ["wait", "load"] * len(tasks)


def test_the_way_out_of_a_restore_into_other_data_names_the_source(node):
    tags = ["key=/srv/my%20db", "node=a", "node-id=1"]
    snapshots = json.dumps([{"id": DUMP.id, "time": "2026-01-31T02:30:00Z", "paths": ["/dump"], "tags": tags}])
    with golden.raises(LoadFailed, "volumes restore '/srv/my db' --at 01234567"):
        node.run({"LOAD": REFUSES, "SCRIPTS": "", "SNAPSHOTS": snapshots})


def test_a_loader_that_stops_reading_is_no_failed_download(node):
    with pytest.raises(LoadFailed):
        node.run({"RESTIC": "exec yes", "LOAD": REFUSES, "SCRIPTS": ""})


def test_a_server_that_does_not_start_gives_the_reason_from_its_log(node):
    logs = "echo 'GENERATED ROOT PASSWORD: hunter2'; echo '[ERROR] unknown variable'; echo Aborting >&2"
    with golden.raises(LoadFailed, "Aborting", without=["hunter2"]) as raised:
        node.run(*[{"READY": "exit 137", "LOGS": logs}] * 2)
    assert raised.value.cause.startswith("[ERROR]") and "load" not in node.read("steps")


def test_a_download_that_breaks_off_fails_although_the_loader_accepts_it_and_is_not_tried_without_init_scripts(node):
    with golden.raises(CommandFailed, "connection reset"):
        node.run({"RESTIC": "echo ro; echo 'Fatal: connection reset' >&2; exit 1"})
    assert node.read("steps").split() == ["wait", "load"]


def test_the_recipe_of_a_later_version_is_not_run(node):
    with golden.raises(LoadFailed, "--download"):
        node.run(dump="../backup")
    assert not node.specs


def test_the_loader_of_a_killed_restore_is_removed_and_is_not_taken_for_the_service(node):
    for name, key in (("a-run", "db"), ("b-run", "other")):
        node.add(name)["Spec"]["Labels"] = {ONE_OFF: "db", LOADS_DUMP: key}
    node.run()
    assert node.specs[0].labels[ONE_OFF] == "db"
    assert sorted(service["Spec"]["Name"] for service in node.shop.store.services.values()) == ["b-run", "db"]


def test_a_service_that_mounts_the_data_elsewhere_cannot_load_it(node):
    with golden.raises(SwarmError, "/var/lib/postgresql"):
        node.run(target="/var/lib/postgresql")


@pytest.mark.parametrize(("path", "mount_points"), [("/db", ["/db/nas"]), ("", [])])
def test_a_folder_that_a_renamed_copy_cannot_replace_is_refused(node, path, mount_points):
    node.measure = lambda _: Measurement(1, 1, 1, 1, "", path, (), mount_points)
    staging = node.staging()
    with golden.raises(SwarmError, "db"):
        replace(staging, path=replace(staging.path, path=path)).disk()


@pytest.mark.parametrize(("device", "free", "fits"), [(1, 10, True), (1, 9, False), (2, 6, True), (2, 5, False)])
def test_the_copies_on_one_disk_must_fit_together(node, device, free, fits):
    disk = Measurement(0, 0, 0, free, "", "/db", (), device=1)
    files, dump = node.staging(replace(DUMP, size=4)), node.staging(replace(DUMP, size=1, used=6))
    assert bool(lack_of_space([(files, disk), (dump, replace(disk, device=device))])) != fits


@pytest.mark.parametrize("verify", [False, True])
def test_files_are_downloaded_into_the_copy_and_read_back_on_request(node, monkeypatch, verify):
    calls = []
    monkeypatch.setattr(agents.Agent, "run", lambda _, argv, *more, fills: calls.append(argv[4:]))
    files = replace(DUMP, dump="", owner=(), path="/volumes/db/_data")
    assert node.staging(files).run(60, verify=verify) == "/staged1"
    assert calls == [["/host/staged1", "/_data", f"{DUMP.id}:/volumes/db", *["--verify"] * verify]]
    assert node.owners == [(0o40700, 0, 0)]


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        (
            [*"abcdefgh", "Failed: no server", "0 document(s) failed to restore"],
            ["Failed: no server", *"efgh", "0 document(s) failed to restore"],
        ),
        ([*"abcdefgh", ""], [*"cdefgh"]),
        (
            ['{"message_type":"exit_error","message":"Fatal: no key"}', "error: later"],
            ["Fatal: no key", "error: later"],
        ),
        (["LINE 1: ALTER ROLE a PASSWORD 'hunter2';"], ["LINE 1: ALTER ROLE a PASSWORD …"]),
        (["near 'IDENTIFIED BY \"hunter2\"'"], ["near 'IDENTIFIED …"]),
        (["mongodb://root:hunter@2@db/a is down"], ["mongodb://root:…@db/a is down"]),
        (["wrong password or no key at http://nas:9000/a"], ["wrong password or no key at http://nas:9000/a"]),
    ],
)
def test_an_error_begins_with_its_reason_and_has_no_password(output, expected):
    assert agents.reason_first(output) == expected


def test_a_load_whose_connection_breaks_starts_again_in_a_new_copy_with_its_init_scripts(node):
    node.cut = "restic dump"
    assert node.run({}, {}) == "/staged2"
    assert node.read("loaded") == "rows\n"
    assert node.loader()["Mounts"] == [{"Type": "bind", "Source": "/staged2", "Target": DATA}]


def test_a_download_claims_its_copy_and_starts_again_if_its_connection_breaks(node):
    for name in ("rmdir", "mv"):
        (node.folder / "bin" / name).symlink_to("/bin/true")
    node.cut = "restic restore"
    assert node.run(dump="") == "/staged2"
    assert node.filled == ["/", "/"]
