"""Keys of `docker compose` that a swarm lacks: translations, data folders, and access that cannot be restricted."""

import pytest

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import refusals_in, warnings_in
from proxmox_swarm.compose import deployed
from proxmox_swarm.compose.compose import Faults, read_declared
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests import golden

ORDINARY = """\
services:
  web:
    image: a
    network_mode: host
    ports: ['80:80']
    container_name: unused
  db:
    image: a
    container_name: shop-db
    expose: [5432]
    tmpfs: '/run:size=1m,mode=1770'
    shm_size: 1gb
    security_opt: ['no-new-privileges:true']
    networks: [back]
  app: {image: a, networks: [back], environment: {URL: 'postgres://shop-db/a'}}
networks:
  back: {driver: bridge}
"""


def web(keys):
    return f"services:\n  web:\n    image: a\n    {keys}\n"


def fields(stack, name="web"):
    return fields_of(stack.services[f"{stack.name}_{name}"])


def sources(stack, name="web"):
    return {target: mount["source"] for target, mount in fields(stack, name).get("mounts", {}).items()}


def test_ordinary_keys_are_translated_without_a_warning(project):
    stack = project.read(ORDINARY, "compose")
    db = fields(stack, "db")
    assert (fields(stack)["networks"], fields(stack).get("ports")) == ({"host": {}}, None)
    assert db["networks"] == {"shop_back": {"aliases": ["shop-db", "db"]}}
    assert {target: mount["tmpfs_options"] for target, mount in db["mounts"].items()} == {
        "/run": {"size_bytes": 1 << 20, "mode": 0o1770},
        "/dev/shm": {"size_bytes": 1 << 30, "mode": 0o1777},
    }
    assert db["privileges"]["NoNewPrivileges"] and stack.network_fields["shop_back"]["driver"] == "overlay"
    assert stack.warnings == ()
    golden.check(stack.translations, "network_mode", "shop-db", "tmpfs", "shm_size", "back")


def test_translations_do_not_restart_a_stack_without_read_as(project):
    keys = ("network_mode", "container_name", "expose", "tmpfs", "shm_size", "security_opt")
    plain = project.read("\n".join(line for line in ORDINARY.splitlines() if not line.strip().startswith(keys)))
    stack = project.read(ORDINARY)
    assert (stack.services, stack.network_fields["shop_back"]["driver"]) == (plain.services, "bridge")
    golden.check(stack.warnings, *(f"line {n}" for n in (4, 9, 11, 12, 13, 17)), without=["line 6", "expose"])


@pytest.mark.parametrize(
    "keys",
    [
        "ports: ['127.0.0.1:5432:5432']",
        "ports: ['[::1]:80-81:80-81/udp']",
        "ports: ['${ADDRESS}::80']",
        "ports: [{target: 80, published: 80, host_ip: 127.0.0.1, mode: host}]",
        "network_mode: none",
        "network_mode: service:vpn",
        "network_mode: container:vpn",
    ],
)
def test_more_exposure_is_refused_unless_the_service_already_runs(project, keys):
    stack = project.read(web(keys), ADDRESS="192.0.2.1")
    (new,), (running,) = (deployed.examine(stack, services) for services in ({}, stack.service_specs))
    assert (new.blocks, running.blocks, stack.warnings) == (True, False, ())
    golden.check(str(running), "shop_web", "line 4")


def test_a_new_loopback_port_of_a_running_service_is_refused(project):
    running = project.read(web("ports: ['0.0.0.0:80:80']"))
    assert deployed.examine(running, {}) == []
    assert refusals_in(deployed.examine(project.read(web("ports: ['127.0.0.1:81:80']")), running.service_specs))


def test_missing_and_empty_folders_become_volumes_with_stable_names(project):
    project.put("stacks/shop/empty/sub/.gitkeep", "")
    mounts = "['./data:/a', './empty/:/b', './x/y:/c', './x.y:/d', '../data:/e', 'data:/f']"
    stack = project.read(
        web(f"volumes: {mounts}") + "  reader: {image: a, volumes: ['./data:/a:ro']}\nvolumes: {data: }"
    )
    golden.check(sources(stack), "shop_dir.data", "shop_dir.empty", "shop_dir.x.y", "shop_data")
    assert len(set(sources(stack).values())) == 6
    assert sources(stack, "reader") == {"/a": "shop_dir.data"}
    assert (stack.warnings, deployed.examine(stack, {})) == ((), [])


@pytest.mark.parametrize(
    "mount", ["./app.conf:/etc/app.conf", "./.env:/app/.env", "./Caddyfile:/a", "./a.conf:/config", "./site:/site:ro"]
)
def test_a_missing_file_or_read_only_folder_is_refused(project, mount):
    with golden.raises(Faults, "line 4"):
        project.read(web(f"volumes: ['{mount}']"), "compose")


def test_files_that_appear_in_a_data_folder_do_not_replace_the_data(project):
    text = web("volumes: ['./data:/data']")
    running = project.read(text).service_specs
    project.put("stacks/shop/data/local.db", "from docker compose up")
    golden.check(refusals_in(deployed.examine(project.read(text), running)), "shop_dir.data", "stacks.shop.dataFolders")
    listed = project.read(text, data_folders=["data/"])
    assert (sources(listed), deployed.examine(listed, running)) == ({"/data": "shop_dir.data"}, [])
    golden.check(warnings_in(deployed.examine(listed, {})), manual.page("from-compose#bring-your-data"))


def test_a_copied_folder_that_disappears_does_not_become_an_empty_volume(project):
    file, text = project.put("stacks/shop/site/index.html", "a"), web("volumes: ['./site:/site']")
    running = project.read(text).service_specs
    file.unlink()
    golden.check(refusals_in(deployed.examine(project.read(text), running)), "./site", "stacks.shop.dataFolders")
    assert deployed.examine(project.read(text, data_folders=["./site"]), running) == []


def test_a_renamed_stack_keeps_its_data_folder_and_an_escaped_secret_stays_hidden(project):
    project.put("a.yaml", web("volumes: ['./data:/data']\n    environment: [PW]"))
    declared = Stack.model_validate(
        {"file": "a.yaml", "renamedFrom": "old", "readAs": "compose", "env": {"PW": "a{{b"}}
    )
    stack = read_declared({"new": declared}, project.folder, project.docker, {"new": ["PW"]})["new"]
    assert sources(stack) == {"/data": "old_dir.data"}
    assert fields(stack)["env"] == {"PW": 'a{{"{{"}}b'} and stack.hides(fields(stack)["env"])


@pytest.mark.parametrize(
    ("keys", "name"),
    [
        ("volumes: ['./data:/a', './data/logs:/b']", "./data/logs"),
        ("tmpfs: '/run:exec'", "exec"),
        ("labels: [traefik.enable=true]", "deploy.labels"),
        ("ports: ['80-82:80']", "80-82"),
        ("command: a && b", "sh -c"),
    ],
)
def test_a_remaining_difference_gets_one_warning(project, keys, name):
    (warning,) = project.read(web(keys), "compose").warnings
    golden.check(warning, "line 4", name)


def test_a_gpu_reservation_points_to_the_devices_page(project):
    with golden.raises(Faults, manual.page("devices")):
        project.read(web("deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}"))


@pytest.mark.parametrize("password", ["hunter2&x", "hunter\\2", "hunter'2'"])
def test_a_secret_that_splitting_changes_stays_hidden(project, password):
    project.put("a.yaml", web("command: run --password=$PW"))
    declared = Stack.model_validate({"file": "a.yaml", "readAs": "compose", "env": {"PW": password}})
    stack = read_declared({"shop": declared}, project.folder, project.docker, {"shop": ["PW"]})["shop"]
    assert stack.hides(fields(stack)["command"]) and not stack.hides(["run"])


@pytest.mark.parametrize(("data", "copied"), [("./a/b", "./a"), ("./a", "./a/b")])
def test_a_copied_folder_that_overlaps_a_data_folder_causes_a_warning(project, data, copied):
    project.put("stacks/shop/a/b/README", "a")
    text = web(f"volumes: ['{data}:/data']") + f"  backup: {{image: a, volumes: ['{copied}:/in:ro']}}"
    golden.check(project.read(text, data_folders=[data, "./typo"]).warnings, "line 5", data, "./typo")


def test_a_folder_with_only_a_gitignore_is_copied_until_read_as_is_compose(project):
    project.put("stacks/shop/logs/.gitignore", "*")
    text = web("volumes: ['./logs:/logs', './example.com:/www/example.com']")
    assert [len(sources(project.read(text, read_as))) for read_as in (None, "compose")] == [1, 2]


def test_a_file_or_a_relative_device_cannot_be_a_data_folder(project):
    project.put("stacks/shop/db.sqlite", "a")
    volume = "volumes: {data: {driver_opts: {type: none, o: bind, device: ./data}}}"
    with golden.raises(Faults, "line 4", "line 5"):
        project.read(web("volumes: ['./db.sqlite:/db', 'data:/data']") + volume, "compose", ["./db.sqlite"])


def test_a_host_name_becomes_an_alias_and_an_open_port_is_no_exposure(project):
    stack = project.read(web("hostname: database\n    ports: ['127.0.0.1:80:80', '80:80']"), "compose")
    assert (fields(stack)["networks"], stack.exposures) == ({"shop_default": {"aliases": ["database", "web"]}}, ())
