"""The decisions of the scripts that run in a database's container. tests/contract/test_dump_recipes.py has real servers."""

import os
import subprocess

import pytest

from proxmox_swarm.common import shipped

FOLDER = shipped.folder("stacks") / "backup/agent"
POSTGRES_END = "--\n-- PostgreSQL database cluster dump complete\n--\n\n"
#: The clients answer as a new server does, and keep their input.
MYSQL = """case "$*" in
    *'DO 0'*) [ "$MYSQL_PWD" = "${ACCEPTS:-}" ] || { echo 'ERROR 1045 (28000): Access denied' >&2; exit 1; } ;;
    *skip_networking*) echo 0 ;;
    *'SHOW DATABASES'*) printf '%s\\n' information_schema $DATABASES ;;
    *global_priv*) echo global_priv ;;
    *datadir*) pwd ;;
    *ROUTINES*) echo "$HIDDEN" ;;
    *--execute*) ;;
    *--binary-mode*) cat > loaded; eval "$LOAD" ;;
    *) cat > /dev/null ;;
esac"""
PROGRAMS = {
    "mariadb": MYSQL,
    "mariadb-dump": '[ "$1" = --help ] || { echo "$*"; exit ${STATUS:-0}; }',
    "psql": "cat >> loaded",
    "pg_isready": "",
    "pg_dumpall": "exit $STATUS",
    "sleep": "echo >> slept",
}


@pytest.fixture
def run(tmp_path):
    (tmp_path / "bin").mkdir()
    for name, text in PROGRAMS.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    (tmp_path / "postmaster.pid").write_text("1\n/data\n0\n5432\n/run\n*\n")
    (tmp_path / "pg_tblspc").mkdir()

    def run(name, *words, stdin="", shell="bash", **env):
        text = (
            (FOLDER / name)
            .read_text()
            .replace("/proc/", f"{tmp_path}/proc/")
            .replace("-f3", f"-f{len(tmp_path.parts) + 2}")
        )
        env |= {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}", "PGDATA": str(tmp_path)}
        argv = [shell, "-c", text, name, *words]
        return subprocess.run(argv, input=stdin, env=env, cwd=tmp_path, capture_output=True, text=True, check=False)

    (tmp_path / "proc/net").mkdir(parents=True)
    (tmp_path / "proc/net/unix").touch()
    return run


@pytest.mark.parametrize(
    ("script", "dump", "is_whole"),
    [
        ("postgres.sh", f"\\connect a\n{POSTGRES_END}", True),
        ("postgres.sh", "\\connect a\n-- PostgreSQL database dump complete\n", False),
        ("postgres.sh", "", False),
        ("mysql.sh", "DO 1;\n-- Dump completed on 2026-01-31\n", True),
        ("mysql.sh", "DO 1;\n/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;\n\n", True),
        ("mysql.sh", "DO 1;\n", False),
        ("mysql.sh", "", False),
    ],
)
def test_an_empty_dump_or_one_that_is_cut_short_does_not_load(run, script, dump, is_whole):
    done = run(script, "load", stdin=dump)
    assert (done.returncode == 0) == is_whole, done.stderr


def test_postgres_sets_the_present_passwords_before_it_logs_in_again_and_leaves_rows_alone(run, tmp_path):
    (tmp_path / "bin/psql").write_text('#!/bin/sh\ntee -a loaded | grep -q "FROM pg_authid" && echo present; exit 0\n')
    rows = f"\\connect a\nDROP ROLE row\n{POSTGRES_END}"
    assert run("postgres.sh", "load", stdin=f"DROP ROLE a;\nALTER ROLE a;\n{rows}").returncode == 0
    loaded = (tmp_path / "loaded").read_text()
    assert f"\nALTER ROLE a;\npresent\n{rows}" in loaded and "DROP ROLE a;" not in loaded


def test_mysql_drops_what_init_scripts_created_and_fails_without_the_statement(run, tmp_path):
    refusal = (
        "printf '%s\\n' -------------- hunter2 -------------- \"ERROR 1064 (42000): syntax near 'hunter2'\" >&2; exit 1"
    )
    done = run("mysql.sh", "load", stdin="-- Dump completed\n", DATABASES="mysql a`b sys", LOAD=refusal)
    assert (done.returncode, done.stderr) == (1, "ERROR 1064 (42000): syntax\n")
    assert (tmp_path / "loaded").read_text().partition("-- Dump")[0].count("DROP DATABASE `") == 1
    assert "DROP DATABASE `a``b`;" in (tmp_path / "loaded").read_text()


APPLICATION = {"MYSQL_RANDOM_ROOT_PASSWORD": "1", "MYSQL_USER": "shop", "MYSQL_PASSWORD": "a", "ACCEPTS": "a"}


@pytest.mark.parametrize(
    ("env", "folders", "dumped"),
    [
        ({"MARIADB_ROOT_PASSWORD": "a", "ACCEPTS": "a"}, "", "--all-databases"),
        (APPLICATION | {"DATABASES": "shop"}, "shop mysql", "shop"),
        (APPLICATION | {"DATABASES": "shop"}, "shop other", ""),
        (APPLICATION | {"DATABASES": "shop", "HIDDEN": "twice"}, "shop", ""),
        (APPLICATION, "", ""),
        (APPLICATION | {"DATABASES": "shop", "MYSQL_RANDOM_ROOT_PASSWORD": ""}, "shop", ""),
        (APPLICATION | {"DATABASES": "shop", "MYSQL_USER": ""}, "shop", ""),
    ],
    ids=["root", "user", "other database", "routine", "no database", "wrong root password", "no user"],
)
def test_mysql_dumps_everything_or_fails(run, tmp_path, env, folders, dumped):
    for name in folders.split():
        (tmp_path / name).mkdir()
        (tmp_path / name / "db.opt").touch()
    done = run("mysql.sh", "dump", **env)
    assert (done.returncode == 0, done.stdout.split()[-1:]) == (bool(dumped), dumped.split()), done.stderr
    assert dumped or "proxmox-swarm.backup" in done.stderr


@pytest.mark.parametrize("script", ["postgres.sh", "mysql.sh"])
def test_a_dump_program_that_fails_fails_the_dump(run, script):
    assert [run(script, "dump", STATUS=status).returncode for status in "03"] == [0, 3]


@pytest.mark.parametrize("script", ["postgres.sh", "mysql.sh"])
def test_a_script_empties_no_server_unless_it_is_asked_to_load(run, tmp_path, script):
    assert run(script, "--help").returncode and not (tmp_path / "loaded").exists()


#: Local addresses as /proc/net/tcp and tcp6 have them (Linux, net/ipv4/tcp_ipv4.c).
ANY, LOOPBACK, DNS, LOOPBACK6 = "00000000", "0100007F", "0B00007F", "0" * 24 + "01000000"


@pytest.mark.parametrize(
    ("processes", "listening", "ports", "status", "seconds"),
    [
        ("mysqld", ANY, 1, 0, 1),
        ("/sbin/docker-init mysqld bash", "0" * 32, 1, 0, 1),
        ("/bin/bash mysqld", "socket", 1, 1, 3),
        ("/sbin/docker-init bash mongod", f"{LOOPBACK} {LOOPBACK6}", 0, 1, 3),
        ("bash influxd", ANY, 1, 0, 3),
        ("mysqld", "socket", 0, 0, 3),
        ("mysqld", "", 1, 0, 3),
        ("bash mysqld", "", 1, 0, 3),
        ("sleep", DNS, 0, 0, 1),
        ("sh sleep", "", 0, 0, 10),
    ],
)
def test_the_load_waits_for_the_final_server(run, tmp_path, processes, listening, ports, status, seconds):
    for pid, name in enumerate(processes.split(), 1):
        (folder := tmp_path / f"proc/{pid}").mkdir()
        (folder / "cmdline").write_text(f"{name}\0bash\0")
        (folder / "status").write_text(f"PPid:\t{pid - 1}\n")
    rows = [f"   0: {one}:0CEA {'0' * len(one)}:0000 0A 0\n" for one in listening.split() if one != "socket"]
    (tmp_path / "proc/net/tcp").write_text("".join([*rows, "   1: 020011AC:0CEA 030011AC:0050 01 0\n"]))
    (tmp_path / "proc/net/unix").write_text(
        "0: 00000002 00000000 00010000 0001 01 5 /run/s\n" * (listening == "socket")
    )
    done = run("ready.sh", "12" if seconds == 10 else "3", str(ports), shell="sh")
    assert (done.returncode, len((tmp_path / "slept").read_text())) == (status, seconds)
