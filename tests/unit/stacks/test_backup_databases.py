"""The backup agent leaves no torn database and no empty dump as the last backup, and checks the copy of a database."""

import itertools
import json
import os
import sqlite3
import struct
import subprocess
import sys
from contextlib import closing

import pytest

from tests import golden
from tests.unit.stacks.backup_node import FOLDER

LABEL = "proxmox-swarm.backup"
_moments = itertools.count(1)


def sqlite(path, *statements):
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.create_collation("own", lambda a, b: (a > b) - (a < b))
        for statement in ("PRAGMA synchronous = OFF", "CREATE TABLE t (a UNIQUE)", *statements):
            database.execute(statement)
    return path


def write(path, offset=100, data=b"x"):
    """Change a file in place. Its time is set, because the kernel's clock may not have advanced."""
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)
    os.utime(path, (0, next(_moments)))


def put(path, data):
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(data)
    return path


@pytest.fixture
def data(node):
    path = node.volume("shop_data")
    node.run("shop_data")
    return path


#: Each function creates a database, and returns a file that it writes to. The magic numbers are from bbolt's
#: internal/common/types.go and LMDB's mdb.c.
DATABASES = {
    "SQLite without a suffix": lambda data: sqlite(data / "store"),
    "the log of SQLite": lambda data: put(sqlite(data / "app.db").with_name("app.db-wal"), b"frames"),
    "Bolt": lambda data: put(data / "portainer.db", struct.pack("<16xI4076x", 0xED0CDAED)),
    "LMDB": lambda data: put(data / "data.mdb", struct.pack("<16xI4076x", 0xBEEFC0DE)),
    "PostgreSQL": lambda data: put(put(data / "pg/PG_VERSION", b"17\n").with_name("base") / "1", b"page"),
    "LevelDB": lambda data: put(put(data / "db/CURRENT", b"MANIFEST-000002\n").with_name("3.log"), b"record"),
    "an unknown format": lambda data: put(data / "blob", bytes(100_001)),
}


@pytest.mark.parametrize("kind", DATABASES)
def test_a_database_that_changes_during_the_copy_is_saved_during_a_pause(node, data, kind):
    file = DATABASES[kind](data)
    node.while_reading = lambda: write(file)
    assert node.back_up()
    assert [(one["was_paused"], "live" in one) for one in node.backups] == [(True, False)]
    assert (node.pauses, node.is_paused, node.report["data"]["shop_data"]["live_database"]) == (1, False, False)


@pytest.mark.parametrize("kind", DATABASES)
def test_an_idle_database_is_not_paused(node, data, kind):
    DATABASES[kind](data)
    node.while_reading = lambda: write(data / "file")
    assert node.back_up()
    assert (node.pauses, ["live" in one for one in node.backups]) == (0, [False])


def test_a_known_database_is_never_a_backup_while_it_is_torn(node, data):
    file, seen = sqlite(data / "app.db"), []
    node.while_reading, node.outside_the_swarm = lambda: write(file), lambda: seen.extend(node.backups)
    assert node.back_up() and not seen


def test_a_write_during_the_second_pass_is_noticed(node, data):
    file = sqlite(data / "app.db")
    node.while_reading = lambda: node.passes == 2 and write(file)
    assert node.back_up()
    assert [one["was_paused"] for one in node.backups] == [True]


@pytest.mark.parametrize(
    ("change", "pauses"),
    [
        (lambda file: write(file, file.stat().st_size), 0),
        (lambda file: put(file.with_name("new"), bytes(100_000)).replace(file), 0),
        (lambda file: write(file, 0, os.urandom(file.stat().st_size + 1)), 1),
    ],
    ids=["a log", "an atomic replacement", "a file that grows and has a new header"],
)
def test_only_a_change_in_place_tears_an_unknown_file(node, data, change, pauses):
    file = put(data / "name.sqlite", bytes(100_000))
    node.while_reading = lambda: change(file)
    assert node.back_up()
    assert (node.pauses, ["live" in one for one in node.backups]) == (pauses, [False])


@pytest.mark.parametrize("why", ["too large", "too slow", "another writer"])
def test_if_a_pause_cannot_help_the_copy_is_kept_and_marked(node, data, why):
    file = sqlite(data / "app.db")
    node.while_reading, node.is_slow = lambda: write(file), why == "too slow"
    if why == "too large":
        os.truncate(file, 2 << 30)
    elif why == "another writer":
        node.outside_the_swarm = node.while_reading
    assert node.back_up()
    assert [one.get("live") for one in node.backups] == ["database"]
    assert (node.pauses, node.is_paused) == (why != "too large", False)
    assert node.agent.main.run(now=False, retention=False).data["shop_data"].live_database


@pytest.mark.parametrize(("label", "pauses", "live"), [("copy", 0, "accepted"), ("pause", 1, None)])
def test_a_label_decides_about_the_pause(node, label, pauses, live):
    file = sqlite(node.volume("shop_data") / "app.db")
    node.run("shop_data", labels={LABEL: label})
    node.while_reading = lambda: write(file)
    assert node.back_up()
    assert (node.pauses, [one.get("live") for one in node.backups]) == (pauses, [live])
    assert not node.agent.main.run(now=False, retention=False).data["shop_data"].live_database


def test_an_empty_dump_is_no_backup(node):
    node.volume("shop_data")
    node.run("shop_data", labels={f"{LABEL}.dump": "true"})
    assert node.back_up() and node.report["data"]["shop_data"]["dump"] == "dump"
    good, node.dump = node.backups, ""
    assert not node.back_up()
    assert node.backups == good
    golden.check(node.report["data"]["shop_data"]["error"])


def test_data_that_is_replaced_during_the_copy_gets_no_backup(node, data):
    node.while_reading = lambda: (data.rename(data.with_name("old")), data.mkdir())
    assert not node.back_up() and not node.backups


@pytest.mark.parametrize("output", [None, ""], ids=["an error", "no output"])
@pytest.mark.parametrize("labels", [{}, {LABEL: "postgres"}], ids=["the image's name", "a label"])
def test_if_a_guessed_recipe_cannot_dump_the_files_are_saved_once_a_day(node, labels, output):
    file = DATABASES["PostgreSQL"](node.volume("shop_data"))
    node.run("shop_data", image="postgres:17", target="/var/lib/postgresql/data", labels=labels)
    node.dump, node.while_reading = output, lambda: write(file)
    assert not node.back_up()
    expected = [] if labels else [(["/volumes/shop_data/_data"], True)]
    assert [(one["paths"], one["was_paused"]) for one in node.backups] == expected
    golden.check(node.report["data"]["shop_data"]["error"])
    node.agent.main.DELAY = 0
    assert node.agent.main.run(now=False, retention=False).data["shop_data"].error
    assert len(node.backups) == len(expected)
    node.dump = "rows"
    assert not node.agent.main.run(now=False, retention=False).data["shop_data"].error
    assert node.backups[-1]["dump"] == "postgres"


def check(copy):
    argv = [sys.executable, "-BS", FOLDER / "main.py", "check", copy]
    lines = subprocess.run(argv, capture_output=True, check=True).stdout.splitlines()
    return {one["path"]: one["result"] for one in map(json.loads, lines)}


def test_the_check_tells_intact_damaged_and_unknown_databases_apart(tmp_path):
    rows = "WITH RECURSIVE n(i) AS (VALUES (1) UNION SELECT i + 1 FROM n LIMIT 2000) INSERT INTO t SELECT i FROM n"
    sqlite(tmp_path / "good", rows)
    write(sqlite(tmp_path / "torn", rows), 3 * 4096, bytes(4096))
    write(sqlite(tmp_path / "outdated index", "INSERT INTO t VALUES ('a')"), 2 * 4096 - 1, b"b")
    os.truncate(sqlite(tmp_path / "cut off", rows), 10_000)
    sqlite(tmp_path / "own collation", "CREATE INDEX i ON t (a COLLATE own)", "INSERT INTO t VALUES ('a')")
    newer = "UPDATE sqlite_master SET sql = sql || ' FUTURE SYNTAX' WHERE name = 't'"
    sqlite(tmp_path / "newer", "PRAGMA writable_schema = ON", newer)
    DATABASES["Bolt"](tmp_path)
    (tmp_path / "link").symlink_to("torn")
    assert check(tmp_path) == {
        "/good": "intact",
        **dict.fromkeys(["/torn", "/outdated index", "/cut off"], "damaged"),
        **dict.fromkeys(["/own collation", "/newer", "/portainer.db"], "unchecked"),
    }


def test_the_check_applies_a_journal_as_the_service_would(tmp_path):
    (copy := tmp_path / "copy").mkdir()
    with closing(sqlite3.connect(sqlite(tmp_path / "db"), isolation_level=None)) as database:
        for statement in ("PRAGMA cache_size = 1", "BEGIN", *["INSERT INTO t VALUES (randomblob(2000))"] * 200):
            database.execute(statement)
        for name in ("db", "db-journal"):
            put(copy / name, (tmp_path / name).read_bytes())
    assert check(copy / "db") == {"/db": "intact"}
    assert not (copy / "db-journal").exists()
