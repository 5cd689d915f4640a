"""A restore ends with an application that answers, and a backup can be used beside production."""

import json
import os
import re
import shlex
import signal
import subprocess

import pytest

from tests.lab.hosts.fleet import Fleet
from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, cli, docker, write

pytestmark = [pytest.mark.long, pytest.mark.scenario]

NODES = [MANAGER, WORKER := "docker-infra-1"]
NAS = "192.168.4.101"
#: The migration fails while the table `blocked` exists. `import` would replace all rows.
SHOP = """
x-client: &client
  image: postgres:17
  entrypoint: [psql, -h, db, -U, postgres, -v, ON_ERROR_STOP=1, -c]
  depends_on: {db: {condition: service_healthy}}
services:
  db:
    image: postgres:17
    command: postgres -c hba_file=/etc/hba.conf
    environment: {POSTGRES_PASSWORD: unused}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, timeout: 20s, start_period: 5m}
    volumes: [db:/var/lib/postgresql/data, ./hba.conf:/etc/hba.conf:ro]
    deploy: {endpoint_mode: dnsrr}
  migrate:
    <<: *client
    command:
      - >-
        SELECT 1 / (1 - count(*)) FROM pg_tables WHERE tablename = 'blocked';
        CREATE TABLE IF NOT EXISTS orders (id int); ALTER TABLE orders ADD IF NOT EXISTS ${COLUMN} int
    deploy: {endpoint_mode: dnsrr}
  import:
    <<: *client
    command: ["DELETE FROM orders; INSERT INTO orders (id) VALUES (${IMPORT})"]
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {mode: replicated-job, endpoint_mode: dnsrr}
  web:
    image: python:3.14.7-alpine
    command: [python3, /web.py, "${COLUMN}"]
    init: true
    depends_on: {migrate: {condition: service_completed_successfully}}
    volumes: ["/srv/${COMPOSE_PROJECT_NAME}:/uploads", ./web.py:/web.py:ro]
    deploy: {endpoint_mode: dnsrr}
volumes: {db: }
"""
#: Answers with the IDs of the orders, or with 500 if the column of its release is missing.
WEB = r"""
import http.server, re, socket, sys
class Orders(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        sized = lambda body: (len(body) + 4).to_bytes(4) + body
        query = f"SELECT '<' || string_agg(id::text, ' ' ORDER BY id) || '>', count({sys.argv[1]}) FROM orders\0"
        with socket.create_connection(("db", 5432)) as db:
            db.sendall(sized(b"\0\3\0\0user\0postgres\0\0") + b"Q" + sized(query.encode()) + b"X" + sized(b""))
            found = re.search(rb"<([\d ]+)>", db.makefile("rb").read())
        self.send_response(200 if found else 500)
        self.end_headers()
        self.wfile.write(found[1] if found else b"")
http.server.HTTPServer(("", 80), Orders).serve_forever()
"""
GET = "import http.client as h; c = h.HTTPConnection('127.0.0.1'); c.request('GET', '/')"
GET += "; r = c.getresponse(); print(r.status, r.read().decode())"
PHOTO = bytes(range(256)) * 20_000


def declare(swarm, column="total", imported=7, staging=True, nodes=None, **backup):
    host = swarm._lab.bare_hosts["nas"]
    backup |= {"BACKUP_REPOSITORY": f"sftp:{host['user']}@{NAS}:backups", "BACKUP_SFTP_HOST_KEY": host["hostKey"]}
    shop = {"readAs": "compose", "file": "stacks/shop/compose.yaml", "env": {"COLUMN": column, "IMPORT": str(imported)}}
    stacks = {
        "shop": shop,
        "backup": {"env": backup},
        **({"shop_staging": json.loads(json.dumps(shop))} if staging else {}),
    }
    secrets = {"backup_password": "of the backups", "backup_s3": (swarm.project / "key").read_text()}
    swarm.declare(stacks=stacks, secrets=secrets, nodes=nodes)


def inside(swarm, service, *argv):
    node = docker(swarm, f"service ps -f desired-state=running --format '{{{{.Node}}}}' {service}")
    return docker(swarm, f"exec $(docker ps -qf name=^{service}.1) {shlex.join(argv)}", node)


def sql(swarm, statement):
    inside(swarm, "shop_db", "psql", "-U", "postgres", "-c", statement)


def request(swarm, stack="shop"):
    return inside(swarm, f"{stack}_web", "python3", "-c", GET)


def status(swarm):
    return json.loads(swarm.exec("proxmox-swarm", "status", "--json", check=False).stdout)


def backups(swarm, name):
    return json.loads(swarm.exec("proxmox-swarm", "volumes", "backup", name, "--list", "--json").stdout)["backups"]


def tasks(swarm, *services):
    return docker(swarm, f"service ps -q {' '.join(services)}")


def staged(swarm):
    return swarm.ssh(ADDRESS[WORKER], "ls -d /srv/*arriving /var/lib/docker/volumes/*arriving", check=False).strip()


def advised(text, word):
    """Return the arguments of the first command in a text that has this word."""
    return next(one for one in re.findall(r"`\S*proxmox-swarm ([^`]+)`", text) if word in one).removesuffix(
        " --stack lab"
    )


@pytest.fixture(scope="module")
def server(swarm):
    (server := Fleet(swarm, swarm.project)).add({"nas": NAS})
    subprocess.run(["ssh-keygen", "-q", "-ted25519", "-N", "", "-f", swarm.project / "key"], check=True)
    key, user = (swarm.project / "key.pub").read_text().strip(), server.hosts["nas"]["user"]
    server.ssh("nas", f"echo '{key}' >> ~{user}/.ssh/authorized_keys")
    return server


@pytest.fixture(scope="module")
def first(swarm, server):
    """The option that selects the backup of the first release, which has the orders 1 and 2."""
    swarm.ssh(ADDRESS[WORKER], "mkdir /srv/shop /srv/shop_staging")
    files = {"compose.yaml": SHOP, "web.py": WEB, "hba.conf": "local all all trust\nhost all all all trust\n"}
    write(swarm, "shop", files)
    declare(swarm, column="id", imported=1, staging=False)
    swarm.make("up")
    sql(swarm, "INSERT INTO orders VALUES (2)")
    photo = "open('/uploads/a b/photo', 'wb').write(bytes(range(256)) * 20_000)"
    inside(swarm, "shop_web", "sh", "-c", "cd /uploads; mkdir 'a b'; ln -s /etc/passwd 'a b/out'; ln -s photo 'a b/in'")
    inside(swarm, "shop_web", "python3", "-c", photo)
    cli(swarm, "volumes backup shop")
    return f"--at {max(one['time'] for one in backups(swarm, 'shop'))}"


def test_a_request_is_answered_after_a_restore_over_a_migration(swarm, first):
    declare(swarm)
    swarm.make("up")
    assert request(swarm) == "200 7"
    imports, staging = tasks(swarm, "shop_import"), tasks(swarm, "shop_staging_migrate", "shop_staging_db")
    output = cli(swarm, f"volumes restore shop {first}").stdout
    assert request(swarm) == "200 1 2"
    assert (tasks(swarm, "shop_import"), tasks(swarm, "shop_staging_migrate", "shop_staging_db")) == (imports, staging)
    found = status(swarm)
    assert found["health"] == "healthy" and any("shop_import" in note for note in found["notes"])
    cli(swarm, "deploy shop")
    assert request(swarm) == "200 1 2"
    cli(swarm, advised(output, "shop_import"))
    assert request(swarm) == "200 7"
    assert not any("shop_import" in note for note in status(swarm)["notes"])


def test_staging_gets_the_rows_and_files_while_production_stays_as_it_is(swarm, first):
    production = ("shop_db", "shop_web", "shop_migrate", "shop_import")
    before = tasks(swarm, *production)
    cli(swarm, f"volumes restore shop --into shop_staging {first}")
    assert (request(swarm, "shop_staging"), request(swarm)) == ("200 1 2", "200 7")
    assert inside(swarm, "shop_staging_web", "stat", "-c%s", "/uploads/a b/photo") == str(len(PHOTO))
    assert tasks(swarm, *production) == before
    assert cli(swarm, "volumes restore shop --into /srv/shop", check=False).returncode
    cli(swarm, "volumes backup shop_staging")
    listed = json.loads(
        swarm.ssh(ADDRESS[WORKER], "docker exec $(docker ps -qf name=backup_volumes) restic snapshots --json")
    )
    keys_by_series = {}
    for one in listed:
        keys_by_series.setdefault(one["hostname"], set()).update(tag for tag in one["tags"] if tag.startswith("key="))
    assert len(keys_by_series) >= 4 and all(len(keys) == 1 for keys in keys_by_series.values())


def test_a_dump_a_file_and_a_folder_are_downloaded(swarm, first, tmp_path):
    containers = docker(swarm, "ps -q", WORKER)
    cli(swarm, f"volumes restore shop_db {first} --download {tmp_path}/dump")
    cli(swarm, f"volumes restore /srv/shop {first} --download {tmp_path}/photo --file 'a b/photo'")
    cli(swarm, f"volumes restore /srv/shop {first} --download {tmp_path}/folder --file 'a b'")
    assert cli(swarm, f"volumes restore /srv/shop --download {tmp_path}/none --file none", check=False).returncode
    assert b"COPY public.orders" in (tmp_path / "dump").read_bytes()
    assert (tmp_path / "photo").read_bytes() == (tmp_path / "folder/in").read_bytes() == PHOTO
    modes = {str(path.relative_to(tmp_path)): path.stat().st_mode & 0o777 for path in tmp_path.rglob("*")}
    assert modes == {"dump": 0o600, "photo": 0o600, "folder": 0o700, "folder/photo": 0o600, "folder/in": 0o600}
    assert (docker(swarm, "ps -q", WORKER), staged(swarm)) == (containers, "")


def test_a_migration_that_fails_stays_due_until_the_next_deployment(swarm):
    sql(swarm, "ALTER TABLE orders DROP total; CREATE TABLE blocked ()")
    cli(swarm, "volumes backup shop_db")
    sql(swarm, "DROP TABLE blocked")
    cli(swarm, "run shop_migrate")
    failed = cli(swarm, "volumes restore shop_db", check=False)
    assert failed.returncode and "division by zero" in failed.stderr
    assert request(swarm) == "500"
    assert [one["subject"] for one in status(swarm)["problems"]] == ["shop_migrate"]
    sql(swarm, "DROP TABLE blocked")
    cli(swarm, "deploy shop")
    assert (request(swarm), status(swarm)["health"]) == ("200 7", "healthy")


def test_status_names_what_a_killed_restore_has_left_and_up_removes_it(swarm, first, tmp_path):
    arguments = f"volumes restore shop_db {first} -s lab".split()
    process = swarm.start("proxmox-swarm", *arguments, log=tmp_path / "log")
    try:
        swarm.ssh(ADDRESS[WORKER], "until docker ps | grep -q shop_db-run; do sleep 0.2; done")
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
    found = status(swarm)
    assert not [one for one in found["services"] if "-run-" in one["name"]]
    assert any("shop_db-run-" in note and "shop_db.proxmox-swarm-arriving" in note for note in found["notes"])
    assert staged(swarm)
    swarm.make("up")
    assert not staged(swarm) and "-run-" not in docker(swarm, "service ls")
    assert not any("arriving" in note for note in status(swarm)["notes"])


def test_a_restore_fails_if_another_service_of_the_stack_is_not_healthy(swarm, first):
    docker(swarm, "service scale --detach shop_staging_web=0")
    failed = cli(swarm, f"volumes restore shop_db --into shop_staging_db {first}", check=False)
    assert failed.returncode and "shop_staging_web" in failed.stderr


def test_an_empty_start_gets_the_schema(swarm):
    cli(swarm, f"volumes move shop_db --to {MANAGER} --empty")
    sql(swarm, "INSERT INTO orders (id) VALUES (3)")
    assert request(swarm) == "200 3"


def test_another_cluster_reads_the_repository_without_writing_to_it(swarm, server, first):
    cli(swarm, "destroy --yes")
    listing = f"find ~{server.hosts['nas']['user']}/backups -printf '%p %T@\\n' | sort"
    files = server.ssh("nas", listing)
    declare(swarm, staging=False, nodes={WORKER: None}, BACKUP_EXCLUDE="*")
    swarm.make("up", check=False)  # /srv/shop is missing
    cli(swarm, f"volumes restore shop --into shop {first}")
    assert request(swarm) == "200 1 2"
    cli(swarm, "shell backup_volumes -- sh /usr/local/bin/backup.sh")
    assert server.ssh("nas", listing) == files
