"""The recipes dump real servers, and load them into servers that init scripts have filled. Needs root and micromamba."""

import functools
import subprocess
from dataclasses import replace

import pytest

from tests.contract.database_containers import SCRIPTS, Container, Service, lab_image, mysql_image

pytestmark = pytest.mark.slow

POSTGRES, MYSQL = ((SCRIPTS / name).read_text() for name in ("postgres.sh", "mysql.sh"))
INIT = "/docker-entrypoint-initdb.d"
MYSQLS = {"mysql-8.4": ["mysql-server=8.4", "mysql-client=8.4"], "mysql-5.7": ["mysql=5.7"]}


def released(name):
    return subprocess.check_output(["git", "show", f"2c39fd64:./{name}"], cwd=SCRIPTS, text=True)


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    @functools.cache
    def get(name):
        folder = tmp_path_factory.mktemp("image")
        return mysql_image(MYSQLS[name], folder) if name in MYSQLS else lab_image(name, folder)

    return get


def whole(done):
    assert done.returncode == 0, done.stderr
    return done.stdout


def restore(service, folder, script, dump):
    """Load a dump, and return the service's next container."""
    with Container(service, folder) as loader:
        whole(loader.load(script, dump))
    return Container(service, folder)


POSTGRES_INIT = {
    f"{INIT}/1.sql": """
        CREATE DATABASE template_postgis IS_TEMPLATE true; CREATE DATABASE dropped;
        CREATE ROLE former LOGIN; CREATE ROLE readers; CREATE ROLE maker;
        CREATE DATABASE sealed OWNER maker IS_TEMPLATE true ALLOW_CONNECTIONS false;
        CREATE TABLE orders (id int); INSERT INTO orders VALUES (1); CREATE TABLE seed (id int);
        CREATE VIEW total AS SELECT sum(id) FROM orders; GRANT SELECT ON orders, total TO readers;
        ALTER SYSTEM SET shared_preload_libraries = pg_stat_statements; CREATE EXTENSION pg_stat_statements;
        \\connect template_postgis
        CREATE EXTENSION hstore;
        \\connect template1
        CREATE EXTENSION citext; CREATE TABLE inherited (id int);
    """,
    f"{INIT}/2.sh": """psql -U "$POSTGRES_USER" -d shop -c "CREATE USER app PASSWORD '$APP' IN ROLE readers, former" """,
}
POSTGRES_LIFE = """
    INSERT INTO orders VALUES (2); DROP TABLE seed; DROP DATABASE dropped; DROP ROLE former;
    CREATE USER later PASSWORD 'of-later' IN ROLE readers; ALTER DATABASE shop SET default_transaction_read_only = on;
    CREATE DATABASE "it's ""odd"" é" TEMPLATE template_postgis; ALTER DATABASE "it's ""odd"" é" IS_TEMPLATE true;
"""
POSTGRES_STATE = """
    SELECT datname, datistemplate, datallowconn, datcollate, encoding FROM pg_database ORDER BY 1;
    SELECT rolname FROM pg_roles WHERE NOT rolsuper ORDER BY 1; SELECT setconfig FROM pg_db_role_setting;
    SELECT tablename FROM pg_tables WHERE schemaname = 'public'; SELECT count(*) > 0 FROM pg_stat_statements; TABLE total;
    \\connect template1
    SELECT extname FROM pg_extension ORDER BY 1; TABLE inherited;
"""
POSTGRES_CASES = {
    "plain": {},
    "files, locale, passwords on the socket": {
        "env": {"POSTGRES_INITDB_ARGS": "--auth=scram-sha-256 --locale=C --encoding=LATIN1", "PGHOST": ""},
        "from_files": True,
    },
    "layout of 18, own user and command": {
        "env": {"PGDATA": "/var/lib/postgresql/18/docker"},
        "target": "/var/lib/postgresql",
        "user": 999,
        "command": ["-c", "port=5433", "-c", "statement_timeout=1h"],
    },
}


def postgres(image, secret, name="owner", env=(), from_files=False, target="/var/lib/postgresql/data", **more):
    login = {"POSTGRES_USER": name, "POSTGRES_PASSWORD": secret}
    files = {f"/run/secrets/{key}": f"{value}\n" for key, value in login.items()}
    login = {f"{key}_FILE": f"/run/secrets/{key}" for key in login} if from_files else login
    env = {**login, "POSTGRES_DB": "shop", "APP": f"app-{secret}", **dict(env)}
    return Service(image("postgres"), target, env, POSTGRES_INIT | files, **more)


def psql(server, user, password, statements):
    """Log in on an address that needs the password."""
    port = "5433" if server.service.command else "5432"
    options = ["-qAt", "-vON_ERROR_STOP=1", "-h127.0.0.2", "-p", port, "-U", user, "shop"]
    return server.output(f"PGPASSWORD={password}", "PGCLIENTENCODING=UTF8", "psql", *options, stdin=statements)


@pytest.mark.parametrize("case", POSTGRES_CASES)
def test_postgres_comes_back_as_it_was_with_its_present_passwords(image, tmp_path, case):
    with Container(postgres(image, "old", **POSTGRES_CASES[case]), tmp_path / "lost") as server:
        psql(server, "owner", "old", POSTGRES_LIFE)
        state = psql(server, "owner", "old", POSTGRES_STATE)
        dump = whole(server.dump(POSTGRES))
    with restore(postgres(image, "new", **POSTGRES_CASES[case]), tmp_path / "data", POSTGRES, dump) as server:
        assert psql(server, "owner", "new", POSTGRES_STATE) == state
        assert psql(server, "app", "app-new", "TABLE total") == psql(server, "later", "of-later", "TABLE total") == "3"
        hashes = psql(server, "owner", "new", "SELECT rolpassword FROM pg_authid WHERE rolname IN ('app', 'owner')")
        assert [one for one in hashes.split() if one in dump] == []
        whole(server.dump(POSTGRES))


def test_a_postgres_dump_of_the_first_agent_loads_for_another_user_but_not_if_it_is_cut_short(image, tmp_path):
    with Container(postgres(image, "old"), tmp_path / "lost") as server:
        psql(server, "owner", "old", POSTGRES_LIFE)
        dump = whole(server.dump(released("postgres.sh")))
    with restore(postgres(image, "new", "staging"), tmp_path / "data", POSTGRES, dump) as server:
        assert psql(server, "staging", "new", "TABLE total") == psql(server, "app", "app-new", "TABLE total") == "3"
    for number, part in enumerate(["", dump[: dump.rindex("-- PostgreSQL database dump complete")]]):
        with Container(postgres(image, "new"), tmp_path / f"cut{number}") as loader:
            failed = loader.load(POSTGRES, part)
            assert failed.returncode and "incomplete" in failed.stderr


MYSQL_INIT = {
    f"{INIT}/1.sql": """
        CREATE TABLE orders (id int PRIMARY KEY, data blob); CREATE TABLE log (id int); CREATE TABLE seed (id int);
        CREATE TRIGGER logs AFTER INSERT ON orders FOR EACH ROW INSERT INTO log VALUES (NEW.id);
        CREATE VIEW total AS SELECT SUM(id) FROM orders;
        CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM log;
        INSERT INTO orders VALUES (1, 0x00ff0d0a);
    """,
    f"{INIT}/3.sh": """
        docker_process_sql <<< "CREATE USER report IDENTIFIED BY '$REPORT'; GRANT SELECT ON shop.total TO report"
    """,
}
ROUTINE = {f"{INIT}/2.sql": "CREATE FUNCTION twice(n int) RETURNS int DETERMINISTIC RETURN 2 * n;"}
ROOT_ONLY = {
    f"{INIT}/4.sql": """
        CREATE DATABASE dropped; CREATE USER former; GRANT ALL ON *.* TO former; GRANT EXECUTE ON FUNCTION twice TO report;
    """
}
LIFE = "INSERT INTO orders VALUES (2, 'é'); DROP TABLE seed;"
ROOT_LIFE = """
    DROP DATABASE dropped; DROP USER former; CREATE DATABASE `-an ``odd one`; CREATE TABLE `-an ``odd one`.t (id int);
    CREATE USER later IDENTIFIED BY 'of-later'; GRANT SELECT ON shop.* TO later;
"""
STATE = """
    SHOW DATABASES; SHOW FULL TABLES; SELECT id, HEX(data) FROM orders; SELECT * FROM log; SELECT * FROM total;
    SELECT EVENT_NAME, DEFINER FROM information_schema.EVENTS WHERE EVENT_SCHEMA = 'shop';
    SELECT TRIGGER_NAME, DEFINER FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = 'shop';
"""
ROOT_STATE = "SELECT User, Host FROM mysql.user ORDER BY 1, 2; SELECT twice(2);"
RANDOM = {"MYSQL_RANDOM_ROOT_PASSWORD": "yes"}
#: The result of PASSWORD('root').
HASH = "*81F5E21E35407D884A6CD4A731AEBFB6AF209E1B"


def mysql(image, name, secret, root=None, files=ROUTINE | ROOT_ONLY, app="shop", **more):
    env = {"MYSQL_DATABASE": "shop", "MYSQL_USER": app, "MYSQL_PASSWORD": f"app-{secret}", "REPORT": f"report-{secret}"}
    env |= root or {"MYSQL_ROOT_PASSWORD_FILE": "/run/secrets/root"}
    return Service(
        image(name), "/var/lib/mysql", env, MYSQL_INIT | files | {"/run/secrets/root": f"{secret}\n"}, **more
    )


def query(server, user, password, statements):
    client = "mysql" if server.service.image.mounts else "mariadb"
    return server.output(f"MYSQL_PWD={password}", client, "-N", "-h127.0.0.1", "-u", user, "shop", stdin=statements)


def assert_works(server):
    whole(server.dump(MYSQL))
    if not server.service.image.mounts:
        server.output("healthcheck.sh", "--connect", "--innodb_initialized")


@pytest.mark.parametrize(
    ("source", "name", "old_script", "more"),
    [
        ("mariadb", "mariadb", "", {"command": ["--log-bin", "--slow-query-log", "--log-output=TABLE"], "user": 999}),
        ("mariadb", "mariadb", "mariadb.sh", {}),
        (
            "mysql-8.4",
            "mysql-8.4",
            "",
            {"command": ["--gtid-mode=ON", "--enforce-gtid-consistency", "--socket=/tmp/s"]},
        ),
        ("mysql-5.7", "mysql-5.7", "", {}),
        ("mysql-5.7", "mysql-8.4", "", {"command": ["--sql-mode=", "--loose-mysql-native-password=ON"]}),
    ],
    ids=["mariadb", "first agent", "mysql-8.4", "mysql-5.7", "newer image"],
)
def test_a_dump_by_root_comes_back_as_it_was_with_its_present_passwords(
    image, tmp_path, source, name, old_script, more
):
    with Container(mysql(image, source, "old", **more), tmp_path / "lost") as server:
        query(server, "root", "old", LIFE + ROOT_LIFE)
        state, accounts = (query(server, "root", "old", one) for one in (STATE, ROOT_STATE))
        dump = whole(server.dump(released(old_script) if old_script else MYSQL))
    with restore(mysql(image, name, "new", **more), tmp_path / "data", MYSQL, dump) as server:
        assert sorted(query(server, "root", "new", STATE).splitlines()) == sorted(state.splitlines())
        added = {"mysql.infoschema\tlocalhost"} if source != name else set()
        assert {*query(server, "root", "new", ROOT_STATE).splitlines()} == {*accounts.splitlines(), *added}
        for user, password in (("shop", "app-new"), ("report", "report-new"), ("later", "of-later")):
            assert query(server, user, password, "SELECT * FROM total") == "3"
        assert query(server, "report", "report-new", "SELECT twice(4)") == "8"
        assert_works(server)


@pytest.mark.parametrize(
    ("name", "old_script", "files"),
    [("mariadb", "", ROUTINE), ("mariadb", "mariadb.sh", ROUTINE), ("mysql-8.4", "", {})],
    ids=["mariadb", "first agent", "mysql-8.4"],
)
def test_with_a_random_root_password_the_objects_of_root_come_back(image, tmp_path, name, old_script, files):
    with Container(mysql(image, name, "old", RANDOM, files), tmp_path / "lost") as server:
        query(server, "shop", "app-old", LIFE)
        state, dump = (
            query(server, "shop", "app-old", STATE),
            whole(server.dump(released(old_script) if old_script else MYSQL)),
        )
    with restore(mysql(image, name, "new", RANDOM, files), tmp_path / "data", MYSQL, dump) as server:
        assert query(server, "shop", "app-new", STATE) == state
        assert query(server, "report", "report-new", "SELECT * FROM total") == "3"
        assert not files or query(server, "shop", "app-new", "SELECT twice(4)") == "8"
        assert_works(server)


@pytest.mark.parametrize(
    ("name", "files", "word"),
    [
        ("mariadb", ROUTINE | ROOT_ONLY, "all databases"),
        ("mysql-8.4", {f"{INIT}/2.sql": "CREATE DATABASE other;"}, "all databases"),
        ("mysql-8.4", ROUTINE, "twice"),
    ],
)
def test_a_user_who_cannot_read_everything_makes_no_dump(image, tmp_path, name, files, word):
    with Container(mysql(image, name, "old", RANDOM, files), tmp_path / "data") as server:
        failed = server.dump(MYSQL)
    assert failed.returncode and word in failed.stderr and not failed.stdout


def test_mariadb_loads_for_another_user_and_a_root_hash_but_not_a_broken_dump(image, tmp_path):
    with Container(mysql(image, "mariadb", "old"), tmp_path / "lost") as server:
        dump = whole(server.dump(MYSQL))
    withheld = {"MARIADB_PRESENT_ROOT_HASH": HASH, "MARIADB_ALLOW_EMPTY_ROOT_PASSWORD": "1"}
    service = mysql(image, "mariadb", "new", {"MARIADB_ROOT_PASSWORD_HASH": HASH}, app="staging")
    with Container(mysql(image, "mariadb", "new", withheld, app="staging"), tmp_path / "data") as loader:
        whole(loader.load(MYSQL, dump))
    with Container(service, tmp_path / "data") as server:
        for user, password in (("root", "root"), ("staging", "app-new")):
            assert query(server, user, password, "SELECT * FROM total") == "1"
        assert server.run("mariadb", "-uroot", "-e", "DO 0").returncode
    broken = {
        "incomplete": dump[: dump.rindex("-- Dumping routines")],
        "ERROR 1064": "CREATE USER a IDENTIFIED 'hunter2';\n",
    }
    for word, text in broken.items():
        with Container(replace(service, env=mysql(image, "mariadb", "new").env), tmp_path / word[:5]) as loader:
            failed = loader.load(MYSQL, text)
        assert failed.returncode and word in failed.stderr.splitlines()[0] and "hunter2" not in failed.stderr
