"""A folder written for `docker compose` runs after `stacks add` and `up`, and keeps its data.

The container lab may lack virtual IPs and the routing mesh. To use both, run this module with KERNEL=full in the environment.
"""

import io
import json
import os
import re
import shlex
import shutil
import tarfile

from tests.lab.project import ADDRESS
from tests.lab.support import ROOT, LabShell, until

NODES = MANAGER, WORKER = ["docker-app-1", "docker-infra-1"]
KERNEL = os.environ.get("KERNEL", "")
FILES = {
    "docker-compose.yml": """\
version: "3.8"
services:
  db:
    image: mariadb:11.8.10
    container_name: notes-db
    restart: unless-stopped
    environment:
      - MARIADB_DATABASE=notes
      - MARIADB_USER=notes
      - MARIADB_PASSWORD=${DB_PASSWORD}
      - MARIADB_ROOT_PASSWORD=${ROOT_PASSWORD:-${DB_PASSWORD}}
    volumes:
      - ./data:/var/lib/mysql
    expose: [3306]
    shm_size: 128m
    networks: [back]
  app:
    image: serversideup/php:8.4.28-fpm-trixie-v5.1.5
    command: php -S 0.0.0.0:8000 /app/index.php
    healthcheck: {disable: true}
    env_file: .env
    volumes:
      - ./index.php:/app/index.php:ro
      - ./uploads:/uploads
    tmpfs: /cache:size=1m,mode=1770
    security_opt: ["no-new-privileges:true"]
    group_add: ["44"]
    depends_on: [db]
    networks: [back]
  tool:
    image: mariadb:11.8.10
    entrypoint: []
    command: sleep 100000
    network_mode: host
    tmpfs: /var/lib/mysql
    stop_grace_period: 1s
networks:
  back:
    driver: bridge
""",
    "docker-compose.override.yml": "services:\n  app:\n    ports: ['8080:8000']\n",
    ".env": f"""\
DB_PASSWORD="s3cret" # change me
DB_HOST={"notes-db" if KERNEL else "tasks.notes-db"}
GREETING='Dear {{{{ name }}}}'
""",
    "index.php": """\
<?php
$db = new PDO('mysql:dbname=notes;host=' . getenv('DB_HOST'), 'notes', getenv('DB_PASSWORD'));
$db->exec('CREATE TABLE IF NOT EXISTS notes (note VARCHAR(20) PRIMARY KEY)');
if (isset($_GET['add'])) $db->prepare('REPLACE INTO notes VALUES (?)')->execute([$_GET['add']]);
$notes = $db->query('SELECT note FROM notes')->fetchAll(PDO::FETCH_COLUMN);
echo json_encode([getenv('GREETING'), file_get_contents('/uploads/old'), ...$notes]);
""",
}
PAGE = ["Dear {{ name }}", "from the old host", "kept"]
PROGRAM = """
from pathlib import Path
import pulumi
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.components.swarm_ref import SwarmRef

swarm = SwarmRef.of(pulumi.StackReference("organization/swarm/lab"))
Stack("wiki", StackArgs(swarm=swarm, file=Path("compose.yaml"), read_as="compose"))
"""


def docker(swarm, service, command):
    """Run a Docker command on the node of a service. `$c` is its container."""
    script = f"for c in $(docker ps -qf label=com.docker.swarm.service.name=notes_{service}); do docker {command}; done"
    return "".join(swarm.ssh(ADDRESS[node], script, check=False) for node in NODES).strip()


def page(swarm, query=""):
    def request():
        if KERNEL:
            return swarm.exec("curl", "-sf", "-m", "20", f"http://{ADDRESS[WORKER]}:8080/{query}", check=False).stdout
        return docker(swarm, "app", "exec $c php -r " + shlex.quote(f"@readfile('http://127.0.0.1:8000/{query}');"))

    return json.loads(until(request, 600, "the app responds"))


def import_uploads(swarm):
    """Run the manual's commands. New data would go to the worker, which has a data disk."""
    swarm.run("lab", "images", "busybox:1.37.0")
    with tarfile.open(swarm.project / "data.tar", "w") as archive:
        entry = tarfile.TarInfo("./old")
        entry.size, entry.uid, entry.mode = len(PAGE[1]), 33, 0o600
        archive.addfile(entry, io.BytesIO(PAGE[1].encode()))
    for command in re.findall(r"proxmox-swarm connect .*", (ROOT / "docs/from-compose.md").read_text()):
        swarm.exec("sh", "-c", command.replace("worker-1", MANAGER).replace("dir.data", "dir.uploads"))


def test_the_compose_folder_runs_unedited_with_imported_data(swarm):
    folder = swarm.project / "stacks/notes"
    folder.mkdir()
    for name, text in FILES.items():
        (folder / name).write_text(text)
    added = swarm.run("proxmox-swarm", "stacks", "add", "notes", "--stack", "lab").stdout
    assert "notes_dir.data" in added and "warning" not in added
    import_uploads(swarm)
    assert re.search(f"{MANAGER}.*notes_dir.uploads", swarm.exec("proxmox-swarm", "plan").stdout)
    swarm.make("up")
    assert page(swarm, "?add=kept") == PAGE
    swarm.up("--refresh", "--expect-no-changes")


def test_the_translated_keys_take_effect_in_the_containers(swarm):
    assert re.search(r"/dev/shm tmpfs .*size=131072k", docker(swarm, "db", "exec $c cat /proc/mounts"))
    app = docker(swarm, "app", "exec $c cat /proc/mounts /proc/1/status")
    for expected in (r"/cache tmpfs .*size=1024k,mode=1770", r"NoNewPrivs:\s1", r"Groups:.*\b44\b"):
        assert re.search(expected, app)
    assert docker(swarm, "tool", "inspect -f '{{.Path}} {{.HostConfig.NetworkMode}}' $c") == "sleep host"


def test_the_data_survives_a_restart_of_its_node(swarm):
    assert swarm.placed("notes_db", ADDRESS[MANAGER]) == {WORKER}
    (vm_id,) = (machine["vmid"] for machine in swarm.resources() if machine["name"] == WORKER)
    swarm.power_off(vm_id)
    until(lambda: swarm.nodes()[WORKER]["Status"]["State"] == "down", 120, "the worker is down")
    swarm.power_on(vm_id)
    assert page(swarm) == PAGE
    assert swarm.placed("notes_db", ADDRESS[MANAGER]) - {""} == {WORKER}


def test_a_loopback_port_is_refused_unless_it_is_already_published(swarm):
    override = swarm.project / "stacks/notes/docker-compose.override.yml"
    override.write_text("services: {app: {ports: ['127.0.0.1:8080:8000']}}")
    assert re.search(r"warning: notes_app: .*127\.0\.0\.1", swarm.up("--expect-no-changes").stdout)
    override.write_text("services: {db: {ports: ['127.0.0.1:3306:3306']}}")
    assert re.search(r"notes_db: .*127\.0\.0\.1", swarm.refused())
    assert "3306" not in swarm.ssh(ADDRESS[MANAGER], "docker service ls")


def test_another_project_cannot_deploy_a_loopback_port(swarm, tmp_path):
    project = LabShell(swarm.folder, tmp_path)
    shutil.copy(ROOT / "examples/app/Pulumi.yaml", tmp_path)
    (tmp_path / "__main__.py").write_text(PROGRAM)
    (tmp_path / "compose.yaml").write_text("services: {db: {image: 'busybox:1.37.0', ports: ['127.0.0.1:81:80']}}")
    project.pulumi("stack", "init", "wiki")
    project.pulumi("config", "set-all", "--plaintext", "cluster=unused", "--secret", "greeting=unused")
    done = project.pulumi("up", "--yes", "--skip-preview", "--stack", "wiki", check=False)
    assert done.returncode and re.search(r"wiki_db: .*127\.0\.0\.1", done.stdout)
    assert "wiki_db" not in swarm.ssh(ADDRESS[MANAGER], "docker service ls")
