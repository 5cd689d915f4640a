"""`stacks add` in a project created by `new`. The real Docker CLI reads the Compose files."""

import difflib
import os
import re
import shutil
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from proxmox_swarm.cli import stacks_add
from proxmox_swarm.cli.main import app
from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks import add as operation
from proxmox_swarm.operations.stacks.deploy import deploy
from proxmox_swarm.project import new_project
from proxmox_swarm.project.catalog.addition import Answers, Incomplete
from proxmox_swarm.project.catalog.needs import shipped_stacks
from proxmox_swarm.project.compose_files import read_compose_files
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings import edit

ROOT = Path(__file__).parents[4]
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGAk4zPLZ9bZ0r8C3Y7VnJqVZ0sBzvWm4r3cV5oJv7bT me"
TRAEFIK = {
    "env": {"DOMAINS": "a.example,*.a.example", "DNS_PROVIDER": "cloudflare"},
    "secrets": {"dns_credentials": "TOKEN=private\n"},
}
TARGETS = {"BACKUP_SFTP_HOST_KEY": KEY, "BACKUP_MOUNT_TYPE": "nfs", "BACKUP_MOUNT_DEVICE": ":/swarm"}
TARGETS |= {"BACKUP_MOUNT_OPTIONS": "addr=nas,nfsvers=4"}
STORAGE = {("networks", "storage"): {"vlan": 12, "subnet": "192.168.12.0/24"}}
STORAGE |= {("pools", "manager", "networks"): ["main", "storage"], ("pools", "manager", "data"): 20}


class Project:
    def __init__(self, folder):
        self.folder, self.file, self.messages, self.encrypted = folder, folder / "Pulumi.lab.yaml", [], {}
        new_project.write(folder)
        shutil.rmtree(folder / ".venv")
        self.include()

    def include(self, **more):
        """The file that the lab writes when it starts."""
        image = {"url": "https://example.org/image.raw", "sha512": "ab" * 64, "size": 3}
        settings = {"proxmox": {"image": image}, "access": {"keys": [KEY]}, **more}
        self.write(".lab/settings.yaml", yaml.safe_dump(settings))

    def write(self, name, text):
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text)

    def set(self, changes):
        for path, value in changes.items():
            edit.write(self.file, edit.with_setting(edit.read(self.file), "swarm", path, value))

    def set_secret(self, _stack, name, value, _say):
        self.encrypted[name] = value
        self.set({("secrets", name): {"secure": "v1:ciphertext"}})

    def add(self, *names, **answers):
        operation.add("lab", self.folder, names, Answers(**answers), self.messages.append)
        return read_settings(self.folder, "lab")

    def refused(self, error, *names, **answers):
        before = self.content()
        with pytest.raises(error) as raised:
            self.add(*names, **answers)
        assert self.content() == before
        return raised.value

    def content(self):
        return {path: path.is_file() and path.read_bytes() for path in self.folder.rglob("*")}


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.delenv("PROXMOX_SWARM_LAB", raising=False)
    monkeypatch.chdir(tmp_path)
    project = Project(tmp_path)
    monkeypatch.setattr(operation, "set_secret", project.set_secret)
    return project


def answer(question):
    if question.name.startswith("ADDRESS_"):
        return f"192.168.4.{29 + int(question.name[-1])}"
    return question.choices[0] if question.choices else TRAEFIK["env"].get(question.name, "/an/answer/long/enough")


def test_every_compose_file_in_stacks_is_listed():
    listed = CliRunner().invoke(app, ["stacks", "add"], catch_exceptions=False).stdout.splitlines()
    assert [line.split()[0] for line in listed] == sorted(p.parent.name for p in ROOT.glob("stacks/*/compose.yaml"))
    assert all(len(line.split()) > 3 for line in listed)


@pytest.mark.parametrize("name", shipped_stacks())
def test_every_shipped_stack_can_be_added_to_a_new_project(project, name):
    before = project.file.read_text().splitlines()
    settings = project.add(name, ask=answer)
    spec = read_compose_files(project.folder, settings)[name]
    assert spec.warnings == ()
    assert spec.external_networks == set(shipped_stacks()[name].overlays) <= settings.overlays.keys()
    assert spec.external_secrets == set(shipped_stacks()[name].secrets) <= settings.secrets.keys()
    running = [body for body in spec.services.values() if not body["Name"].endswith("_restore")]
    assert not re.search(r"docker-infra|swarmpit-mgmt|192\.168\.12\.", str(running)), "a default of the example cluster"
    assert [line for line in difflib.ndiff(before, project.file.read_text().splitlines()) if line[0] == "-"] == []

    content = project.content()
    copies = b"".join(data for path, data in content.items() if data and "stacks" in path.parts).decode()
    assert not re.search(r"docs/\S+\.md", copies)
    assert [manual.read(page) for page in re.findall(r"`proxmox-swarm docs (\S+)`", copies)]
    project.add(name)
    assert project.content() == content


def test_required_stacks_are_added_and_their_secrets_are_generated(project):
    settings = project.add("edge", env={"DB_NODE": "manager-2", "HTTP_PORT": "81"})
    assert [name for name in settings.stacks_in_order if name != "web"] == ["storage", "core", "edge"]
    assert (settings.stacks["storage"].env, settings.stacks["edge"].env) == (
        {"DB_NODE": "manager-2"},
        {"HTTP_PORT": "81"},
    )
    assert [secret.generate for secret in settings.secrets.values()] == [1, 1]


def test_an_entered_secret_is_only_stored_encrypted(project):
    project.add("traefik", **TRAEFIK)
    assert project.encrypted == {"dns_credentials": b"TOKEN=private\n"}
    assert "private" not in project.file.read_text() + "".join(project.messages)
    project.add("traefik", **{**TRAEFIK, "secrets": {"dns_credentials": "other"}})
    assert project.encrypted == {"dns_credentials": b"TOKEN=private\n"}


def test_all_missing_and_invalid_values_are_reported_together(project):
    given = {"env": {"DOMAIN": "a", "PORTAINER_NODE": "nowhere"}, "secrets": {"portainer_admin_password": "tiny"}}
    error = project.refused(Incomplete, "traefik", "portainer", "storage", **given)
    assert error.missing == ["DOMAINS", "DNS_PROVIDER", "dns_credentials", "DB_NODE"]
    assert all(word in str(error) for word in ("DOMAIN:", "nowhere", "manager-3", "portainer_admin_password", "12"))
    assert "tiny" not in str(error)


def test_nodes_get_their_label_address_and_data_path_from_the_settings(project):
    project.set(STORAGE)
    settings = project.add("postgres", env={"NODE_2": "manager-1"})
    env = settings.stacks["postgres"].env
    assert [(env[f"NODE_{n}"], env[f"ADDRESS_{n}"]) for n in (1, 2, 3)] == [
        ("manager-2", "192.168.12.31"),
        ("manager-1", "192.168.12.30"),
        ("manager-3", "192.168.12.32"),
    ]
    assert env["DATA_PATH"] == settings.nodes["manager-1"].data.mount
    assert [node.labels for node in settings.nodes.values()] == [{"storage": "ssd"}] * 3


def test_servers_without_a_password_do_not_default_to_the_main_network(project):
    assert project.refused(Incomplete, "seaweedfs").missing == ["ADDRESS_1", "DATA_PATH", "ADDRESS_2", "ADDRESS_3"]


def test_the_node_that_already_has_the_label_is_chosen(project):
    project.set({("nodes", "manager-2", "labels"): {"portainer.data": "true"}})
    secrets = {"portainer_admin_password": "twelve letters\n"}
    project.refused(Incomplete, "portainer", env={"PORTAINER_NODE": "manager-1"}, secrets=secrets)
    settings = project.add("portainer", secrets=secrets)
    assert [name for name, node in settings.nodes.items() if node.labels] == ["manager-2"]
    assert project.encrypted == {"portainer_admin_password": b"twelve letters"}


def test_settings_from_an_included_file_are_not_added_again(project):
    stacks = {"traefik": {"env": TRAEFIK["env"]}}  # declared as the manual says, but its files are missing
    project.include(overlays={"traefik": {"mtu": 1400}}, secrets={"dns_credentials": "x"}, stacks=stacks)
    before = project.file.read_text()
    project.add("traefik")
    assert project.file.read_text() == before
    assert (project.folder / "stacks/traefik/plugin/.traefik.yml").exists()


def test_existing_files_are_kept(project):
    project.write("stacks/common/daily.sh", "mine")
    project.write("stacks/storage/start.sh", "mine too")
    project.add("storage", ask=answer)
    assert (project.folder / "stacks/common/daily.sh").read_text() == "mine"
    assert (project.folder / "stacks/storage/start.sh").read_text() == "mine too"
    assert sum("daily.sh" in line or "start.sh" in line for line in project.messages) == 2


@pytest.mark.parametrize("name", ["shop", "backup"])
def test_a_custom_stack_is_declared(project, name):
    project.write(f"stacks/{name}/compose.yaml", "services: {a: {image: 'a:${TAG}'}}")
    assert "TAG" in str(project.refused(operation.Invalid, name))
    settings = project.add(name, env={"TAG": "1.10"})
    assert (settings.stacks[name].env, settings.secrets) == ({"TAG": "1.10"}, {})
    assert [path.name for path in (project.folder / "stacks" / name).iterdir()] == ["compose.yaml"]


def test_a_declared_stack_keeps_its_values(project):
    project.add("storage", env={"DB_NODE": "manager-1"})
    project.refused(Incomplete, "storage", env={"DB_NODE": "manager-2"})


def test_a_network_that_the_engine_cannot_encrypt_is_refused_as_in_a_plan(project):
    project.set({("docker", "version"): "29.0.0"})
    networks = {"default": {"driver_opts": {"encrypted": ""}}}
    project.write("stacks/shop/compose.yaml", yaml.safe_dump({"services": {"a": {"image": "a"}}, "networks": networks}))
    assert "shop_default is encrypted" in str(project.refused(operation.Invalid, "shop"))


def test_a_port_conflict_changes_nothing(project):
    error = project.refused(operation.Invalid, "traefik", "edge", ask=answer)
    assert all(word in str(error) for word in ("traefik_traefik", "edge_gateway", "80"))
    assert project.encrypted == {}


@pytest.mark.parametrize("failure", [CommandError("no passphrase"), KeyboardInterrupt()])
def test_a_failure_after_the_first_secret_changes_nothing(project, monkeypatch, failure):
    def fail_on_second_secret(*arguments):
        if project.encrypted:
            raise failure
        project.set_secret(*arguments)

    monkeypatch.setattr(operation, "set_secret", fail_on_second_secret)
    project.refused(type(failure), "backup", ask=answer)


def test_a_section_of_the_project_file_is_not_hidden(project):
    file = project.folder / "Pulumi.yaml"
    file.write_text(edit.with_value(file.read_text(), ("config", "overlays", "default"), {"shared": {}}))
    assert "overlays" in str(project.refused(CommandError, "traefik", **TRAEFIK))


@pytest.mark.parametrize(
    ("name", "hint"), [("trafik", "traefik"), ("../stacks/web", "stacks add"), ("common", "common")]
)
def test_an_unknown_name_is_refused(project, name, hint):
    assert hint in str(project.refused(CommandError, name))


def test_in_a_clone_only_the_settings_change(project):
    (project.folder / "stacks" / "mirror").symlink_to(ROOT / "stacks" / "mirror")
    assert "mirror" in project.add("mirror", ask=answer).stacks
    assert not any("stacks/" in line for line in project.messages)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_with_sudo_the_files_belong_to_the_projects_owner(project):
    for path in (project.folder, project.file):
        os.chown(path, 1234, 1234)
    project.add("mirror", ask=answer)
    mirror = project.folder / "stacks" / "mirror"
    assert {path.stat().st_uid for path in (project.file, mirror, *mirror.iterdir())} == {1234}


def test_the_command_reads_options_a_file_and_standard_input(project):
    project.write("password", "from a file\n")
    words = ["stacks", "--stack", "lab", "add", "backup", "-e", "BACKUP_REPOSITORY=s3:https://a/b?c=d"]
    words += ["--secret", "backup_password=password", "--secret", "backup_s3=-"]
    assert CliRunner().invoke(app, words, input="[default]\n", catch_exceptions=False).exit_code == 0
    assert project.encrypted == {"backup_password": b"from a file", "backup_s3": b"[default]\n"}
    assert read_settings(project.folder, "lab").stacks["backup"].env == {"BACKUP_REPOSITORY": "s3:https://a/b?c=d"}


@pytest.mark.parametrize(
    ("repository", "needed"),
    [
        ("s3:https://a/b", []),
        ("sftp:nas:/swarm", ["BACKUP_SFTP_HOST_KEY"]),
        ("/repository", ["BACKUP_MOUNT_TYPE", "BACKUP_MOUNT_DEVICE", "BACKUP_MOUNT_OPTIONS"]),
    ],
)
def test_backup_asks_for_the_variables_of_its_target(project, repository, needed):
    """Without the mount's variables, the repository would be on the same disk as the data."""
    secrets = {"backup_password": "private", "backup_s3": "[default]"}
    if needed:
        error = project.refused(Incomplete, "backup", env={"BACKUP_REPOSITORY": repository}, secrets=secrets)
        assert error.missing == needed
    answers = {"BACKUP_REPOSITORY": repository, **{name: TARGETS[name] for name in needed}}
    settings = project.add("backup", secrets=secrets, ask=lambda question: answers[question.name])
    assert settings.stacks["backup"].env == answers


@pytest.mark.parametrize(
    ("name", "value"), [("BACKUP_AT", "3am"), ("BACKUP_KEEP", "7 days"), ("BACKUP_MEMORY", "lots")]
)
def test_an_invalid_variable_adds_nothing(project, name, value):
    secrets = {"backup_password": "private", "backup_s3": "[default]"}
    error = project.refused(
        CommandError, "backup", env={"BACKUP_REPOSITORY": "s3:host/b", name: value}, secrets=secrets
    )
    assert name in str(error)


def test_a_wrong_answer_is_asked_again(project, monkeypatch):
    typed = iter(["nas:/swarm", "/repository", "nfsv4", "nfs", "/swarm", ":/swarm", "nas", "addr=nas,nfsvers=4"])
    monkeypatch.setattr(stacks_add.typer, "prompt", lambda *_, **__: next(typed))
    secrets = {"backup_password": "private", "backup_s3": "[default]"}
    settings = project.add("backup", env={"BACKUP_AT": "2:30"}, secrets=secrets, ask=stacks_add._ask)
    nfs = {name: value for name, value in TARGETS.items() if "MOUNT" in name}
    assert settings.stacks["backup"].env == {"BACKUP_REPOSITORY": "/repository", "BACKUP_AT": "2:30", **nfs}


def test_an_entry_that_matches_nothing_is_reported(project):
    env = {"BACKUP_REPOSITORY": "s3:host/b", "BACKUP_EXCLUDE": "web_* nothing_here"}
    project.add("backup", env=env, secrets={"backup_password": "private", "backup_s3": "[default]"})
    (warning,) = (line for line in project.messages if line.startswith("warning"))
    assert "nothing_here" in warning


@pytest.mark.parametrize("env", [{"BACKUP_KEEP": "30d"}, {"BACKUP_KEPE": "--keep-last 1"}])
def test_deploy_saves_no_variable_that_is_invalid_or_unknown(project, env):
    secrets = {"backup_password": "private", "backup_s3": "[default]"}
    project.add("backup", env={"BACKUP_REPOSITORY": "s3:host/b"}, secrets=secrets)
    before = project.content()
    with pytest.raises(CommandError, match="BACKUP_KEEP"):
        deploy("lab", "backup", env, project.messages.append, None, dry_run=False)
    assert project.content() == before


def test_a_docker_compose_folder_is_added_unedited(project):
    service = "{image: 'a:${TAG}', container_name: mine-db, volumes: ['./data:/data']}"
    project.write("stacks/mine/docker-compose.yml", f"services: {{db: {service}}}")
    project.write("stacks/mine/docker-compose.override.yml", "services: {db: {user: $OWNER}}")
    project.write("stacks/mine/.env", "TAG=2")
    settings = project.add("mine", env={"OWNER": "7"})
    assert (settings.stacks["mine"].read_as, settings.stacks["mine"].data_folders) == ("compose", ["./data"])
    stack = read_compose_files(project.folder, settings)["mine"]
    container = stack.services["mine_db"]["TaskTemplate"]["ContainerSpec"]
    assert (container["Image"], container["User"], stack.warnings) == ("a:2", "7", ())
    project.add("mine")
    assert [sum(name in line for line in project.messages) for name in ("mine-db", "mine_dir.data")] == [1, 1]


def test_compose_file_in_the_env_file_selects_the_files(project):
    project.write("stacks/mine/.env", "COMPOSE_FILE=a.yml:b.yml")
    for name in "ab":
        project.write(f"stacks/mine/{name}.yml", f"services: {{{name}: {{image: a}}}}")
    assert project.add("mine").stacks["mine"].files == ["stacks/mine/a.yml", "stacks/mine/b.yml"]


def test_a_folder_with_existing_data_is_added_with_the_advised_option(project, monkeypatch):
    project.write("stacks/mine/compose.yml", "services: {db: {image: a, volumes: ['./data:/data']}}")
    project.write("stacks/mine/data/large", "x" * 2_000_000)
    error = project.refused(operation.Invalid, "mine")
    advised = re.search(r"--data [^\s)]+", f"{error} {vars(error)}")[0].split()
    project.refused(CommandError, "mine", data_folders=["./data", "./typo"])
    monkeypatch.chdir(project.folder)
    done = CliRunner().invoke(app, ["stacks", "add", "mine", "--stack", "lab", *advised])
    assert done.exit_code == 0 and manual.page("from-compose#bring-your-data") in done.output
    assert read_settings(project.folder, "lab").stacks["mine"].data_folders == ["./data"]


def test_a_loopback_port_is_refused(project):
    project.write("stacks/mine/compose.yml", "services: {db: {image: a, ports: ['127.0.0.1:5432:5432']}}")
    project.refused(operation.Invalid, "mine")
