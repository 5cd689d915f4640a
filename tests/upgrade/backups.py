"""A release's own stack `backup` writes backups, and the current code restores them, on a cluster of one node.

The project comes from the release's `new` and `stacks add`, so it keeps its copy of the stack until `stacks upgrade`.
"""

from __future__ import annotations

import json
import shlex
import time

import yaml

from tests.upgrade.released import ROOT
from tests.upgrade.site import Failed, ReleasedProject

RELEASES = ("be4050ab", "2c39fd64")
#: The stack `backup` of these releases also dumps databases.
WITH_DUMPS = RELEASES[1:]
NODE = "192.168.4.30"
STORE = """
services:
  s3:
    image: rclone/rclone:1.74.4
    command: serve s3 --addr :9000 --auth-key admin,of-the-store /data
    volumes: ["data:/data"]
    networks: [host]
volumes: {data: }
networks: {host: {external: true}}
"""
SECRETS = {
    "backup_password": "of the backups",
    "backup_s3": "[default]\naws_access_key_id = admin\naws_secret_access_key = of-the-store\n",
}
SERVICES = yaml.safe_load("""
files: {image: "busybox:1.37.0", command: sleep 100000, init: true, volumes: ["files:/files"]}
pg:
  image: postgres:17
  environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD: of-the-shop}
  volumes: ["pg:/var/lib/postgresql/data"]
maria:
  image: mariadb:11.8.10
  environment: {MARIADB_ROOT_PASSWORD: of-root, MARIADB_USER: shop, MARIADB_PASSWORD: of-the-shop, MARIADB_DATABASE: shop}
  volumes: ["maria:/var/lib/mysql"]
""")
#: The clients log in over the network, as an application does. A server's first start does not listen there.
CLIENTS = {
    "pg": "PGPASSWORD=of-the-shop psql -qAt -h pg -U shop -c",
    "maria": "MYSQL_PWD=of-the-shop mariadb -N -h maria -u shop shop -e",
}


def inside(site: ReleasedProject, service: str, script: str) -> str:
    """Run a script in a service's container, once the service is ready for it."""
    command = f"docker exec $(docker ps -qf name={service}.) sh -c {shlex.quote(script)}"
    return site.eventually(lambda: site.ssh(NODE, command))


def add_row(site: ReleasedProject, services: list[str], row: str) -> None:
    """Add a row to the data of each service."""
    sql = f"CREATE TABLE IF NOT EXISTS orders (item text); INSERT INTO orders VALUES ('{row}')"
    for name in services:
        inside(site, f"shop_{name}", f'{CLIENTS[name]} "{sql}"' if name in CLIENTS else f"echo {row} > /files/{row}")


def check_rows(site: ReleasedProject, services: list[str], *rows: str) -> None:
    """Check that each service has exactly these rows. Raises Failed."""
    for name in services:
        script = f"{CLIENTS[name]} 'SELECT item FROM orders'" if name in CLIENTS else "cat /files/*"
        if (found := sorted(inside(site, f"shop_{name}", script).split())) != sorted(rows):
            raise Failed(f"shop_{name} has the rows {found}, and not {sorted(rows)}")
    site.report(f"{', '.join(services)}: the rows are {', '.join(rows)}")


def declare(site: ReleasedProject, services: list[str]) -> None:
    """Create a project with the release's stack `backup`, an S3 server, and a Docker stack with these services."""
    site.run("proxmox-swarm", "new", "../site")
    site.folder = site.project.with_name("site")
    shop = {name: {**SERVICES[name], "deploy": {"endpoint_mode": "dnsrr"}} for name in services}
    (site.folder / "shop.json").write_text(json.dumps({"services": shop, "volumes": dict.fromkeys(services)}))
    (site.folder / "store.yaml").write_text(STORE)
    file = site.folder / "Pulumi.lab.yaml"
    settings = yaml.safe_load(file.read_text())
    settings["config"]["swarm:pools"]["manager"] |= {"count": 1, "memory": 2}
    settings["config"]["swarm:stacks"] = {"shop": {"file": "shop.json"}, "store": {"file": "store.yaml"}}
    file.write_text(yaml.safe_dump(settings, sort_keys=False))

    site.step("lab", "up")
    options = [f"--env=BACKUP_REPOSITORY=s3:http://{NODE}:9000/swarm", "--env=BACKUP_VOLUMES=shop_*"]
    for name, value in SECRETS.items():
        (site.folder / name).write_text(value)
        options.append(f"--secret={name}={name}")
    site.step("proxmox-swarm", "stacks", "add", "backup", "--stack", "lab", *options)
    settings = yaml.safe_load(file.read_text())
    settings["config"]["swarm:stacks"]["backup"]["after"] = ["store"]
    file.write_text(yaml.safe_dump(settings, sort_keys=False))


def restore_after_upgrade(site: ReleasedProject) -> str:
    """Back up with the release, upgrade as docs/upgrade.md says, restore, and return a summary. Raises Failed."""
    services = list(SERVICES) if site.revision in WITH_DUMPS else ["files"]
    up = ("proxmox-swarm", "up", "--stack", "lab", "--yes")
    declare(site, services)
    site.step(*up)
    add_row(site, services, "released")
    inside(site, "backup_volumes", "sh /usr/local/bin/backup.sh")
    snapshots = json.loads(inside(site, "backup_volumes", "restic snapshots --retry-lock 5m --json --quiet"))
    saved = {tag: one["paths"] for one in snapshots for tag in one["tags"] if tag.startswith("shop_")}
    expected = {f"shop_{name}": ["/dump" if name in CLIENTS else f"/volumes/shop_{name}/_data"] for name in services}
    if saved != expected:
        raise Failed(f"{site.revision} saved {saved}, and not {expected}")
    time.sleep(1)  # `--at` has whole seconds
    saved_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    add_row(site, services, "unsaved")  # so that no backup of the current code can pass for the release's

    site.pull()
    site.step("make", "--silent", "--directory", str(site.project), "venv")
    containers = site.ssh(NODE, "docker ps -q")
    site.step(*up)
    if site.ssh(NODE, "docker ps -q") != containers:
        raise Failed("the first `up` restarted a container, although the project has its earlier copy of `backup`")
    site.step("proxmox-swarm", "stacks", "upgrade", "backup")
    for file in (ROOT / "stacks/backup/agent").glob("*.*"):
        if not (site.folder / file.relative_to(ROOT)).exists():
            raise Failed(f"`stacks upgrade backup` did not write {file.relative_to(ROOT)}")
    site.step(*up)

    add_row(site, services, "upgraded")
    check_rows(site, services, "released", "unsaved", "upgraded")
    site.step("proxmox-swarm", "volumes", "restore", "shop", "--at", saved_at, "--stack", "lab", "--yes")
    check_rows(site, services, "released")
    site.step("proxmox-swarm", "volumes", "backup", "--stack", "lab")
    site.step("proxmox-swarm", "status", "--stack", "lab")
    return f"{site.revision}: its backups of {', '.join(expected)} were restored after the upgrade"
