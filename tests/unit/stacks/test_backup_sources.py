"""Which data the backup agent saves: what the model calls lasting and node-local, as far as the variables select it."""

import threading
import time
from pathlib import Path

import pytest

from proxmox_swarm.compose.shipped.backup_entries import Selection
from proxmox_swarm.host.storage import PathFacts
from proxmox_swarm.swarm.data import locations, mounts
from proxmox_swarm.swarm.data.home_choice import lasting_data, needing_home
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from tests import golden
from tests.unit.stacks.backup_node import STACK
from tests.unit.swarm.fake.world import World

BIND = {"type": "none", "o": "bind"}
#: A volume's options, or the path of a bind mount, and whether its data is saved. HERE is a folder on the node's disk.
MOUNTS = {
    "a volume": ({}, True),
    "empty options": ({"type": "", "device": "", "o": ""}, True),
    "a quota": ({"size": "1G"}, True),
    "a block device": ({"type": "ext4", "device": "/dev/sdb1"}, True),
    "a subvolume": ({"type": "btrfs", "device": "/dev/sdb1", "o": "subvol=db"}, True),
    "a dataset": ({"type": "zfs", "device": "tank/db"}, True),
    "virtiofs": ({"type": "virtiofs", "device": "share"}, True),
    "an NFS volume": ({"type": "nfs", "device": ":/db", "o": "addr=nas"}, False),
    "a CIFS volume": ({"type": "cifs", "device": "//nas/db"}, False),
    "an SSHFS volume": ({"type": "fuse.sshfs", "device": "nas:/db"}, False),
    "a tmpfs volume": ({"type": "tmpfs", "device": "tmpfs"}, False),
    "a bound folder": (BIND | {"device": "HERE/disk"}, True),
    "a folder bound recursively": (BIND | {"o": "rw,rbind", "device": "HERE/disk/"}, True),
    "a bound folder with two slashes": (BIND | {"device": "/HERE/disk"}, True),
    "a bound folder on NFS": (BIND | {"device": "HERE/nfs/db"}, False),
    "a bound system folder": (BIND | {"device": "/etc"}, False),
    "a folder": ("HERE/disk", True),
    "a file": ("HERE/disk/file", True),
    "a disk below NFS": ("HERE/nfs/disk", True),
    "a folder on mergerfs": ("HERE/pool", True),
    "a folder on NFS": ("HERE/nfs/db", False),
    "a folder on GlusterFS": ("HERE/gluster", False),
    "a folder in memory": ("HERE/memory", False),
    **{path: (path, False) for path in ("/", "/etc/passwd", "/dev/null", "/proc", "/var/log", "/var/run")},
}
FILE_SYSTEMS = {"disk": "xfs", "nfs": "nfs4", "nfs/db": "nfs4", "nfs/disk": "ext4", "memory": "tmpfs"}
FILE_SYSTEMS |= {"pool": "fuse.mergerfs", "gluster": "fuse.glusterfs"}


def of_the_model(entry, volumes, file_systems):
    """Return the keys of the data that gets a home and may be lost with its node."""
    world = World(["n"])
    world["n"].volumes = volumes
    kind = lambda path: next(file_systems[one] for one in (Path(path), *Path(path).parents) if one in file_systems)  # noqa: E731
    world.path_facts = lambda _, paths: [PathFacts(kind(path), False, True, False) for path in paths]
    template = {"ContainerSpec": {"Mounts": [entry]}}
    spec = ServiceSpec({"Name": "shop_app", "Mode": {"Replicated": {"Replicas": 1}}, "TaskTemplate": template})
    assert needing_home(spec) == lasting_data(spec)
    located = locations.locate(world.target("n"), lasting_data(spec), access=world)
    return {mount.key for mount, location in located.items() if location.place.may_be_local}


@pytest.mark.parametrize("case", MOUNTS)
def test_the_agent_saves_what_the_model_calls_node_local(node, case):
    declared, is_saved = MOUNTS[case]
    table = {Path("/"): "ext4"} | {Path(node.path(name)): kind for name, kind in FILE_SYSTEMS.items()}
    node.file_systems = {point: kind.removeprefix("fuse.") for point, kind in table.items()}
    if isinstance(declared, str):
        entry = {"Type": "bind", "Source": declared.replace("HERE", str(node.folder))}
    else:
        options = {name: value.replace("HERE", str(node.folder)) for name, value in declared.items()}
        entry = {"Type": "volume", "Source": "v", "VolumeOptions": {"DriverConfig": {"Options": options}}}
        path = node.volume("v", stack="", **options)
        node.file_systems |= {path: options["type"]} if options.get("type") else {}
    node.run(entry["Source"])
    assert node.back_up()
    assert node.saved == of_the_model(entry, node.volumes, table)
    assert bool(node.saved) == is_saved


def test_the_agent_and_the_model_know_the_same_paths_and_file_systems(agent):
    assert (agent.sources.SYSTEM_PATHS, agent.sources.SYSTEM_TREES) == (mounts._SYSTEM_PATHS, mounts._SYSTEM_TREES)
    assert mounts._NETWORK_FILE_SYSTEMS | {"tmpfs", "ramfs"} == agent.sources.NOT_LOCAL


def test_anonymous_volumes_other_drivers_read_only_paths_and_the_repository_are_not_saved(node):
    node.volume("f" * 64, stack="")
    node.volume("plugin", driver="local-persist")
    node.volume("repository_1", stack="backup", device=node.path("former"), **BIND)
    node.volume("repository_2", stack="backup", device=node.path("present"), **BIND)
    node.run("f" * 64, "plugin")
    node.run(node.path("media"), name="shop_reader", writes=False)
    node.run("repository_2", name="backup_volumes", labels={STACK: "backup"})
    assert node.back_up() and not node.report["data"]


def test_the_folder_below_an_unmounted_device_is_not_taken_for_its_data(node):
    node.volume("shop_disk", type="ext4", device="/dev/sdb1")
    assert node.back_up() and not node.snapshots
    assert node.report["data"]["shop_disk"]["skipped"] == "not mounted"


def test_a_snapshot_has_the_same_path_wherever_the_engine_stores_volumes(node):
    node.volume("shop_data")
    assert node.back_up()
    assert node.backups[0]["paths"] == ["/volumes/shop_data/_data"]


ALL = {"shop_a", "shop_b", "HERE/files", "HERE/my files", "HERE/a,b", "HERE/bob's", "HERE/bound"}


@pytest.fixture
def shop(node):
    for name in ALL:
        node.path(name[5:]) if name.startswith("HERE") else node.volume(name)
    node.volume("shop_bound", device=f"{node.folder}/bound", **BIND)
    node.run(*(name.replace("HERE", str(node.folder)) for name in ALL))
    return node


@pytest.mark.parametrize("variable", ["BACKUP_VOLUMES", "BACKUP_EXCLUDE"])
@pytest.mark.parametrize(
    ("text", "selected", "unmatched"),
    [
        ("shop_a shop_b", {"shop_a", "shop_b"}, []),
        ("shop_a,shop_b", {"shop_a", "shop_b"}, []),
        (" shop_a ,\n typo,", {"shop_a"}, ["typo"]),
        ("HERE/files/", {"HERE/files"}, []),
        ("'HERE/my files',shop_?", {"HERE/my files", "shop_a", "shop_b"}, []),
        (r'"HERE/a,b" HERE/my\ files', {"HERE/a,b", "HERE/my files"}, []),
        ("HERE/a,b shop_[a,c]", {"HERE/a,b", "shop_a"}, []),
        ("HERE/bob's shop_a,shop_b", {"HERE/bob's", "shop_a", "shop_b"}, []),
        ("/srv/al's shop_a", {"shop_a"}, ["/srv/al's"]),
        ("shop_bound", {"HERE/bound"}, []),
        ("#typo shop_a", {"shop_a"}, ["#typo"]),
    ],
)
def test_the_entries_of_a_list(shop, variable, text, selected, unmatched):
    shop.set(variable, text.replace("HERE", str(shop.folder)))
    assert shop.back_up()
    saved = {key.replace(str(shop.folder), "HERE") for key in shop.saved}
    assert saved == (selected if variable == "BACKUP_VOLUMES" else ALL - selected)
    assert shop.report["unmatched"][variable] == unmatched


def test_a_listed_path_is_saved_although_no_service_uses_it(node):
    paths = {node.path("a,b"), node.path("my files")}
    node.set("BACKUP_VOLUMES", f"{node.folder}/a,b '{node.folder}/my files/'")
    assert node.back_up() and node.saved == paths


@pytest.mark.parametrize("variable", ["BACKUP_EXCLUDE", "ALWAYS_EXCLUDE"])
def test_a_service_is_excluded_by_its_name(shop, variable):
    shop.set(variable, "shop_app other")
    assert shop.back_up() and not shop.saved
    assert shop.report["unmatched"]["BACKUP_EXCLUDE"] == (["other"] if variable == "BACKUP_EXCLUDE" else [])


@pytest.mark.parametrize("keep", ["30d", "--keep-last=3 30d", "7 days", "--keep-for 3", "'--keep-last 3"])
def test_a_retention_without_effect_is_reported_at_the_start_until_it_is_corrected(node, keep):
    node.set("BACKUP_KEEP", keep)
    golden.check(node.agent.main.run(now=False, retention=True, is_first=True).retention_error, "BACKUP_KEEP")
    assert not node.back_up()
    node.set("BACKUP_KEEP", "--keep-last 3")
    assert node.back_up()


@pytest.mark.parametrize(("keep", "left"), [("--keep-last 1", 1), ("--compact 30d", 2), ("30d", 2)])
def test_a_retention_that_restic_ignores_fails_the_run(node, keep, left):
    node.volume("shop_data")
    node.run("shop_data")
    node.set("BACKUP_KEEP", keep)
    assert [node.agent.main.main() for _ in range(2)] == [left > 1] * 2
    assert len(node.backups) == left


def test_a_wrong_time_is_reported_and_the_default_applies(node):
    node.set("BACKUP_AT", "3am")
    assert node.agent.main.last_scheduled(86400) == 2.5 * 3600
    golden.check(node.agent.main.run(now=False, retention=True).schedule_error, "3am")


def test_the_wait_for_a_lock_names_its_holder_until_the_lock_is_gone(node, capsys):
    node.volume("shop_data")
    lock = {"time": time.strftime("%FT%T.5Z", time.gmtime(time.time() - 600)), "hostname": "laptop", "pid": 7}
    node.locks = {"a" * 64: lock | {"exclusive": False, "hostname": "reader"}, "b" * 64: lock | {"exclusive": True}}
    seen = []

    def wait():
        seen.append(node.report.get("lock"))
        node.locks = node.locks if len(seen) < 2 else {}

    node.while_waiting = wait
    assert node.back_up()
    (line,) = [line for line in capsys.readouterr().out.splitlines() if "lock" in line]
    golden.check(line, "laptop", "7", "unlock", volatile=r"\d\d:\d\d|60\d")
    assert [one["host"] for one in seen] == ["laptop"] * 2 and not node.report["lock"]


@pytest.mark.parametrize("exclusive", [True, False])
def test_each_reading_reports_a_lock_that_blocks_backups(node, exclusive):
    node.locks = {"a" * 64: {"time": "2026-01-31T02:30:00+01:00", "hostname": "h", "pid": 7, "exclusive": exclusive}}
    assert bool(node.agent.main.run(now=False, retention=True).lock) == exclusive


def test_the_report_summarizes_the_series_of_every_release(node):
    def snapshot(day, host, path, *tags):
        return {
            "id": f"{day}" * 64,
            "time": f"1970-01-0{day}T00:00:00Z",
            "hostname": host,
            "paths": [path],
            "tags": tags,
        }

    node.snapshots = [
        snapshot(2, "pi@old", "/volumes/v/_data", "v"),
        snapshot(3, "s", "/dump", "key=/srv/a%20b", "node-id=x", "copy=1-2"),
        snapshot(4, "s", "/dump", "key=/srv/a%20b", "node-id=y", "copy=3-4"),
        snapshot(5, "unfinished", "/volumes/v/_data", "unfinished=s"),
    ]
    assert node.back_up()
    assert node.report["series"] == [
        {"key": "v", "first": 86400, "last": 86400, "id": "2" * 8, "node_id": "old", "copy": ""},
        {"key": "/srv/a b", "first": 2 * 86400, "last": 3 * 86400, "id": "4" * 8, "node_id": "y", "copy": "3-4"},
    ]


@pytest.mark.parametrize(
    "value",
    [
        "a b",
        "a,b, c",
        '"/srv/my files/" b',
        "/srv/a\\ b,//srv//c/",
        "/srv/x,y a",
        "/srv/it's a",
        "a'b, c",
        "a#b [x,y]*",
    ],
)
def test_the_plan_and_the_agent_read_a_list_alike(agent, monkeypatch, value):
    monkeypatch.setenv("BACKUP_VOLUMES", value)
    existing, planned = ["/srv/x,y", "/srv/it's"], Selection("backup", "BACKUP_VOLUMES", value, is_earlier=False)
    assert planned.entries(existing) == [
        entry for entry in agent.variables.entries("BACKUP_VOLUMES", existing) if entry not in existing
    ]


@pytest.mark.parametrize("is_running", [True, False])
def test_only_unused_data_is_judged_by_its_times(node, is_running):
    """A program that maps a file into memory writes to it without changing them."""
    node.volume("shop_data")
    node.run("shop_data")
    threading.Event().wait(1.1)  # A snapshot's time has whole seconds. The fake node has replaced time.sleep.
    node.back_up()
    node.containers[0]["State"]["Running"] = is_running
    node.back_up()
    assert len(node.backups) == 1 + is_running


@pytest.mark.parametrize("cause", ["its dump fails", "it is excluded"])
def test_no_backup_expires_while_the_data_gets_no_new_ones(node, cause):
    for name in ("shop_db", "shop_files"):
        node.volume(name)
    node.run("shop_files")
    node.run("shop_db", name="shop_db", labels={"proxmox-swarm.backup.dump": "cat"})
    node.back_up()
    node.back_up()
    if cause == "its dump fails":
        node.dump = None
    else:
        node.set("BACKUP_EXCLUDE", "shop_db")
    node.agent.main.main()
    assert sorted(one["key"] for one in node.backups) == ["shop_db", "shop_db", "shop_files"]
