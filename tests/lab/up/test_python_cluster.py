"""examples/cluster: a cluster that is declared in Python, under another project name, with plain Pulumi."""

import json
import shutil

import pytest
import yaml

from tests.lab.support import ROOT, LabShell

STACK, MANAGER, WORKER, BATCH = "prod", "192.168.4.30", "192.168.4.40", "192.168.4.50"
IN_LAB = {
    '["pve01", "pve02", "pve03"]': '["pve02"]',
    'f"https://{host}:8006"': '"https://192.168.2.12:8006"',
    "count=3": "count=1, memory=1",
    "count=2": "count=1",
    '"8G"': "1",
    "        access={": """        os={"dns": {"servers": ["192.168.2.4"]}},
        docker={"daemon": {"insecure-registries": ["192.168.2.20:5000"], "registry-mirrors": ["http://192.168.2.20:5000"]}},
        access={""",
}
#: A resource of the user's, whose secret output a preview does not know before it exists.
DATABASE = """
import pulumi
from pulumi.dynamic import CreateResult, Resource, ResourceProvider

class Provider(ResourceProvider):
    def create(self, props):
        return CreateResult("db", {"password": "from-the-" + "database"})

class Database(Resource):
    def __init__(self):
        super().__init__(Provider(), "db", {"password": None}, pulumi.ResourceOptions(additional_secret_outputs=["password"]))
"""
SHOP = """
services:
  db:
    image: busybox:1.37.0
    command: [sh, -c, 'echo started; exec sleep 100000']
    init: true
    environment: {PASSWORD: '${PASSWORD}'}
    volumes: ['data:/data']
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.hostname == app-1]}}
volumes: {data: {}}
"""


class Example(LabShell):
    """A copy of the example, which the tests edit as a user would."""

    def edit(self, changes):
        file = self.project / "__main__.py"
        text = file.read_text()
        for old, new in changes.items():
            assert old in text, old
            text = text.replace(old, new)
        file.write_text(text)

    def up(self):
        self.pulumi("up", "--yes", "--skip-preview", "--stack", STACK)

    def ssh(self, address, script, check=True):
        """Log in with the host keys of the stack's outputs. Plain Pulumi does not write a known_hosts file."""
        file = self.folder / "example_hosts"
        file.write_text("\n".join(self.outputs(STACK)["sshKnownHosts"]))
        return self.exec("ssh", f"-oUserKnownHostsFile={file}", f"ansible@{address}", script, check=check).stdout

    def changes(self):
        return self.steps(stack=STACK)

    def command(self, *words, check=True):
        name, *rest = words
        return self.exec("proxmox-swarm", name, "--stack", STACK, *rest, check=check).stdout

    def tasks(self):
        return set(self.ssh(MANAGER, "docker service ps -q -f desired-state=running $(docker service ls -q)").split())


@pytest.fixture(scope="module")
def example(site, tmp_path_factory):
    site.run("lab", "up", timeout=1800)
    site.run("lab", "images", "busybox:1.37.0")
    example = Example(site.folder, tmp_path_factory.mktemp("example") / "cluster")
    shutil.copytree(
        ROOT / "examples" / "cluster", example.project, ignore=shutil.ignore_patterns(".venv", "Pulumi.*.yaml")
    )
    (example.project / ".venv").symlink_to(ROOT / ".venv")
    del example.environment["PULUMI_PYTHON_CMD"]
    example.edit(IN_LAB)
    example.pulumi("stack", "init", STACK)
    lab = yaml.safe_load((site.folder / "settings.yaml").read_text())
    image = lab["proxmox"]["image"]
    for key, value in {
        "imageUrl": image["url"],
        "imageSha512": image["sha512"],
        "sshKey": lab["access"]["keys"][0],
    }.items():
        example.pulumi("config", "set", "--plaintext", key, value)
    return example


def test_plain_pulumi_creates_the_cluster_and_its_application(example):
    assert example.changes()["Service hello_web"] == "create"
    example.up()
    (url,) = example.outputs(STACK)["urls"]
    swarm_id = example.ssh(MANAGER, "docker info --format '{{.Swarm.Cluster.ID}}'").strip()
    assert example.exec("curl", "-fsS", url).stdout == f"Hello from swarm {swarm_id}\n"
    example.pulumi("refresh", "--yes", "--skip-preview", "--stack", STACK)
    assert example.changes() == {}


def test_docker_host_reaches_the_engine_and_accepts_no_other_host_key(example):
    outputs = example.outputs(STACK)

    def connect(host):  # as Docker's client does it (docker/cli, cli/connhelper)
        return example.exec("ssh", *outputs["dockerSshOpts"], host, "docker", "node", "ls", "-q", check=False)

    assert len(connect(outputs["dockerHost"]).stdout.split()) == 2
    assert "Host key verification failed" in connect(outputs["dockerHost"].replace(MANAGER, WORKER)).stderr


def test_a_preview_without_credentials_changes_only_the_provider(example):
    shown = example.exec("env", "-u", "PROXMOX_VE_API_TOKEN", "pulumi", "preview", "--json", "--stack", STACK).stdout
    changed = [
        (step["urn"].rpartition("::")[2], step["op"]) for step in json.loads(shown)["steps"] if step["op"] != "same"
    ]
    assert changed == [("proxmox", "update")]


def test_a_new_pool_joins_a_token_rotates_and_a_secret_output_reaches_a_container(example):
    token = example.ssh(MANAGER, "docker swarm join-token -q worker")
    (example.project / "database.py").write_text(DATABASE)
    (example.project / "shop.yaml").write_text(SHOP)
    example.edit(
        {
            "import pulumi\n": "import pulumi\nfrom database import Database\n",
            "worker_pools={": """cluster={"rotate": {"worker": 2}},
        stacks={"shop": {"file": "shop.yaml", "env": {"PASSWORD": Database().password}}},
        worker_pools={"batch": swarm.WorkerPoolArgs(count=1, id=4300, ip=50, memory=1), """,
        }
    )
    assert {"Member batch-1": "create", "Service shop_db": "create"}.items() <= example.changes().items()
    example.up()
    assert example.nodes(MANAGER).keys() == {"manager-1", "app-1", "batch-1"}
    assert example.ssh(MANAGER, "docker swarm join-token -q worker") != token
    assert (
        example.ssh(WORKER, "docker exec $(docker ps -qf name=shop_db) sh -c 'echo $PASSWORD'") == "from-the-database\n"
    )
    assert "from-the-database" not in json.dumps(example.state(STACK))
    assert example.changes() == {}


def test_the_commands_work_without_settings_in_a_file(example):
    assert "HEALTHY" in example.command("status")
    assert "started" in example.command("logs", "shop_db")
    example.command("shell", "shop_db", "--", "sh", "-c", "echo kept > /data/row")
    assert "shop_data" in example.command("volumes")
    assert "batch-1" in example.command("connect", "batch-1", "--", "hostname")
    example.command("drain", "batch-1")
    assert example.nodes(MANAGER)["batch-1"]["Spec"]["Availability"] == "drain"
    example.command("undrain", "batch-1")
    example.edit({"id=4300,": 'id=4300, labels={"zone": "b"},'})
    assert "zone" in example.command("plan", check=False)
    assert "HEALTHY" in example.command("up", "--yes")
    assert example.nodes(MANAGER)["batch-1"]["Spec"]["Labels"]["zone"] == "b"


def test_a_new_parent_and_a_transform_replace_and_restart_nothing(example):
    tasks = example.tasks()
    options = "parent=pulumi.ComponentResource('my:own:Site', 'site'), transforms=[same]"
    same = "def same(resource):\n    return pulumi.ResourceTransformResult(resource.props, resource.opts)\n"
    example.edit(
        {"hosts = [": f"{same}hosts = [", "    ),\n)\n": f"    ),\n    pulumi.ResourceOptions({options}),\n)\n"}
    )
    assert example.changes() == {"Site site": "create"}
    example.up()
    assert example.changes() == {} and example.tasks() == tasks
    assert "HEALTHY" in example.command("status")


def test_deploy_keeps_the_programs_other_resources_and_outputs(example):
    before = example.outputs(STACK)
    (example.project / "shop.yaml").write_text(SHOP.replace("started", "again"))
    example.command("deploy", "shop", "--yes")
    assert example.command("shell", "shop_db", "--", "cat", "/data/row") == "kept\n"
    assert "again" in example.command("logs", "shop_db")
    assert example.outputs(STACK) == before and example.changes() == {}


def test_plain_pulumi_destroys_the_cluster_once_it_is_unprotected(example):
    assert "protect" in example.pulumi("destroy", "--yes", "--stack", STACK, check=False).stdout
    example.edit({"            endpoints=": "            protect=False,\n            endpoints="})
    example.up()
    example.pulumi("destroy", "--yes", "--skip-preview", "--stack", STACK)
    assert json.loads(example.run("lab", "status", "--json").stdout)["machines"] == []
