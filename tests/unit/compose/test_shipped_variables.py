"""The variables of shipped stacks are checked wherever a copy of the stack is read."""

import json
import shutil
import subprocess
from pathlib import Path

import pulumi
import pytest

from proxmox_swarm.common.finding import refusals_in, warnings_in
from proxmox_swarm.components.docker_stacks import planned
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.compose import checks, interpolation
from proxmox_swarm.compose.capacity.refusals import refusals
from proxmox_swarm.compose.compose import Faults, StackSpec, read_declared, read_stack
from proxmox_swarm.compose.shipped import kinds
from proxmox_swarm.compose.shipped.backup_entries import Selection
from proxmox_swarm.compose.shipped.stacks import STACKS, copied_in
from proxmox_swarm.project.catalog.needs import shipped_stacks
from proxmox_swarm.project.catalog.upgrade import EARLIER
from proxmox_swarm.settings import schema
from proxmox_swarm.settings.errors import ENCRYPTED, UNKNOWN_IN_PREVIEW
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from tests import golden
from tests.unit.components.graph import run
from tests.unit.components.test_preflight import declared
from tests.unit.components.test_service import SWARM

FOLDER = Path(__file__).parents[3] / "stacks"
BACKUP = FOLDER / "backup/compose.yaml"
VERSIONS = json.loads(EARLIER.read_text())
REQUIRED = {
    "backup": {"BACKUP_REPOSITORY": "s3:host/bucket"},
    "traefik": {"DOMAINS": "a.example", "DNS_PROVIDER": "ovh"},
}
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGAk4zPLZ9bZ0r8C3Y7VnJqVZ0sBzvWm4r3cV5oJv7bT"
#: Values that work, and values that do not.
VALUES = {
    "BACKUP_AT": (["02:30", "2:30", "23:59:30"], ["3am", "24:00", "150", "2.3", "02:30 UTC", "0 3 * * *"]),
    "BACKUP_KEEP": (
        [
            *("--keep-last 1", "--keep-within=1y2m3d4h", "-d7 -w 5", "--keep-daily unlimited", "--keep-tag 'a b'"),
            *("--keep-last 0 -m=1", "--prune --keep-within-daily 7d --max-unused 5% --group-by ''"),
        ],
        [
            *("30d", "7 days", "7", "--keep-within 7 days", "--keep-within 2w", "--keep-within 30", "--keep-daily 7d"),
            *(
                "--keep-daily",
                "--keep-daily -1",
                "--keep-dayly 7",
                "--keep-last 3 --daily 7",
                "--keep-last 0",
                "--prune",
            ),
            *("--keep-last 1 --prune 30d", "--keep-daily 7, --keep-weekly 5", "'--keep-last 1", "keep-daily 7", " "),
        ],
    ),
    "BACKUP_REPOSITORY": (
        [
            "s3:http://a:9000/b",
            "s3:s3.amazonaws.com/b/c",
            "sftp:u@nas:b",
            "sftp://u@nas:2222//b",
            "b2:b:c",
            "/repository/a",
        ],
        ["https://s3.example.com/b", "s3:https://s3.example.com", "nas:/swarm", "bucket", "sftp:u@nas/b", "S3:a/b"],
    ),
    "BACKUP_MOUNT_TYPE": (["nfs", "nfs4", "cifs", "none", "fuse.sshfs"], ["NFS", "nfsv4", "nfs3", "smb"]),
    "RESTORE_SNAPSHOT": (["latest", "4e5d5487"], ["yesterday"]),
    "DUMP_AT": (
        ["01:30", "3am", "1:30 PM", "0130", "3", "01:30 CET", "01:30+02:00", 'TZ="UTC" 3:00'],
        ["25:00", "13pm", "daily"],
    ),
    "DB_NODE": (["worker-1", "Pi.lan"], ["a,b", "a b"]),
    "ADDRESS_1": (["10.0.0.1", "a.lan", "[fd00::1]"], ["10.0.0.1/24", "10.0.0.1:2380", "10.0.0.256"]),
    "HTTP_PORT": (["80", "8000-8001"], ["99999", "-1"]),
    "MIRROR_OF": (["https://ghcr.io"], ["ghcr.io"]),
    "MIRROR_USER": (["me"], ["me and you"]),
    "PROMETHEUS_KEEP": (["1y", "2w3d", "0"], ["30", "30 days", "1.5y"]),
    "PROMETHEUS_SIZE": (["8GB", "1.5GiB", "0"], ["8G", "8gb", "8"]),
    "ENGINE_PORT": (["9323", "65535"], ["65536", "true"]),
    "GRAFANA_HOST": (["g.example", "a`) || Host(`b"], ["https://g.example", "a,b"]),
    "DOMAINS": (["a.example, *.a.example", "münchen.example"], ["a.example b.example", "https://a.example"]),
    "DNS_PROVIDER": (["route53", "acme-dns"], ["Cloudflare"]),
    "DNS_RESOLVERS": (["1.1.1.1", "a:53,[::1]:53"], ["1.1.1.1 9.9.9.9"]),
    "DNS_UNCHECKED": (["true", "0"], ["yes"]),
    "DNS_DELAY": (["90", "1m30s"], ["1d", "2 minutes"]),
    "ACME_EMAIL": (["a@b.example"], ["me"]),
    "ACME_KEY_TYPE": (["RSA2048"], ["ec256", "RSA"]),
    "TRAEFIK_NODES": (["node.labels.edge==true"], ["manager"]),
}


def read(docker, name="backup", file=None, encrypted=(), **env):
    file = file or FOLDER / name / "compose.yaml"
    return read_stack(name, file, {**REQUIRED.get(name, {}), **env}, docker, encrypted=encrypted)


@pytest.mark.parametrize("name", shipped_stacks())
def test_every_variable_has_a_kind_and_every_release_is_recognized(name):
    text = (FOLDER / name / "compose.yaml").read_text()
    assert {*interpolation.names_in(text)} == STACKS[name].variables.keys()
    for version in (text, *VERSIONS.get(f"{name}/compose.yaml", ())):
        assert [*copied_in(version)] == [name]
        assert {*interpolation.names_in(version)} <= STACKS[name].variables.keys()
    for variable, kind in STACKS[name].variables.items():
        default = text.partition(f"${{{variable}:-")[2].partition("}")[0]
        assert not kind.objection(kind.example.strip('"')) and not (default and kind.objection(default)), variable


@pytest.mark.parametrize("name", VALUES)
def test_a_variable_accepts_what_works_and_nothing_else(name):
    stack = next(stack for stack in STACKS.values() if name in stack.variables)
    good, bad = VALUES[name]
    assert [value for value in (*good, "", ENCRYPTED, UNKNOWN_IN_PREVIEW) if stack.objection(name, {name: value})] == []
    assert [value for value in bad if not stack.objection(name, {name: value})] == []


def test_the_times_of_a_dump_are_those_of_gnu_date():
    for value in (*VALUES["DUMP_AT"][0], *VALUES["DUMP_AT"][1]):
        failed = subprocess.run(["date", "-u", "-d", value], capture_output=True, check=False).returncode
        assert bool(failed) == bool(kinds.DATE_TIME.objection(value)), value


@pytest.mark.parametrize(
    ("env", "refused"),
    [
        ({"BACKUP_REPOSITORY": "sftp:nas:b"}, ["BACKUP_SFTP_HOST_KEY"]),
        ({"BACKUP_REPOSITORY": "sftp:nas:b", "BACKUP_SFTP_HOST_KEY": "SHA256:abc"}, ["BACKUP_SFTP_HOST_KEY"]),
        ({"BACKUP_REPOSITORY": "sftp:nas:b", "BACKUP_SFTP_HOST_KEY": f"{KEY} root@nas\n"}, []),
        ({"BACKUP_SFTP_HOST_KEY": "unused"}, []),
        ({"BACKUP_MOUNT_TYPE": "nfs"}, ["BACKUP_MOUNT_DEVICE", "BACKUP_MOUNT_OPTIONS"]),
        (
            {"BACKUP_MOUNT_TYPE": "nfs4", "BACKUP_MOUNT_DEVICE": ":/a", "BACKUP_MOUNT_OPTIONS": "addr=nas"},
            ["BACKUP_MOUNT_OPTIONS"],
        ),
        ({"BACKUP_MOUNT_TYPE": "nfs4", "BACKUP_MOUNT_DEVICE": ":/a", "BACKUP_MOUNT_OPTIONS": "rw,addr=10.0.0.1"}, []),
        ({"RESTORE": "1"}, ["RESTORE_VOLUME"]),
    ],
)
def test_one_variable_can_require_another(env, refused):
    assert [name for name in STACKS["backup"].variables if STACKS["backup"].objection(name, env)] == refused


def test_a_refusal_has_an_example_and_not_the_value(docker):
    found = read(docker, BACKUP_AT="3am", BACKUP_KEEP="7 days", BACKUP_MEMORY="1073741824").variables.findings
    golden.check(refusals_in(found.values()), "BACKUP_AT", "BACKUP_KEEP", without=["3am", "7 days", "BACKUP_MEMORY"])


@pytest.mark.parametrize(
    ("name", "env"),
    [
        ("backup", {"BACKUP_CPUS": "two", "BACKUP_MEMORY": "lots", "RESTORE": "yes"}),
        ("edge", {"HTTP_PORT": "http"}),
        ("core", {"PHP_REPLICAS": "-1"}),
        ("seaweedfs", {"DATA_PATH": "data"}),
    ],
)
def test_a_field_that_the_reader_refuses_is_explained_by_its_variable(docker, name, env):
    with pytest.raises(Faults) as error:
        read(docker, name, **env)
    assert [variable for variable in env if f"stacks.{name}.env.{variable}" not in str(error.value)] == []


def test_unknown_variables_and_the_values_of_env_files_are_reported(tmp_path, docker):
    shutil.copytree(FOLDER / "backup", tmp_path / "mine")
    extra = "services: {volumes: {environment: [PASSED_ON, 'TZ=${ZONE}']}}"
    (tmp_path / "extra.yaml").write_text(extra)
    (tmp_path / "a.env").write_text(
        "BACKUP_AT=3am\nBACKUP_KEEP=30d\nBACKUP_VOLUME=a\nOTHER=1\nBACKUP_REPOSITORY=s3:$S3/b\n"
    )
    env = {"BACKUP_KEEP": "-l 1", "BACKUP_TIME": "private", "PASSED_ON": "1", "ZONE": "UTC", "S3": "host"}
    keys = {"file": "mine/compose.yaml", "files": ["mine/compose.yaml", "extra.yaml"], "envFile": "a.env", "env": env}
    found = read_declared({"nightly": schema.Stack.model_validate(keys)}, tmp_path, docker)[
        "nightly"
    ].variables.findings
    assert {name: one.blocks for name, one in found.items()} == {
        "BACKUP_AT": True,
        "BACKUP_TIME": False,
        "BACKUP_VOLUME": False,
    }
    golden.check(
        [str(one).replace(str(tmp_path), "") for one in found.values()], "a.env", "BACKUP_VOLUMES", without=["private"]
    )


def test_a_stack_of_the_user_with_the_same_name_and_variables_is_not_checked(project, docker):
    file = project.put("compose.yaml", "services: {a: {image: a, command: '${BACKUP_AT}'}}")
    assert read(docker, file=file, BACKUP_AT="3am").variables.findings == {}


def test_the_oldest_copy_refuses_commas_and_names_the_variable_that_it_lacks(project, docker):
    for name in ("backup/compose.yaml", "backup/backup.sh", "backup/restore.sh", "common/daily.sh"):
        project.put(name, VERSIONS.get(name, [(FOLDER / name).read_text()])[-1])
    spec = read(docker, file=project.folder / "backup/compose.yaml", BACKUP_VOLUMES="a_b,a_c", BACKUP_EXCLUDE="a_d")
    found = spec.variables.findings
    assert {name: one.blocks for name, one in found.items()} == {"BACKUP_VOLUMES": True, "BACKUP_EXCLUDE": False}
    golden.check([*map(str, found.values())], "stacks upgrade backup")


def test_the_agent_of_0_4_0_counts_as_earlier():
    versions = [(FOLDER / "backup/agent/sources.py").read_text(), *VERSIONS["backup/agent/sources.py"]]
    released = [text for text in versions if text][-1]
    assert Selection.of("backup", "BACKUP_VOLUMES", "a,b", [released.encode()]).objection
    assert not Selection.of("backup", "BACKUP_VOLUMES", "a,b", [b"another agent"]).objection


def service(*mounts):
    return ServiceSpec({"Name": "shop_db", "TaskTemplate": {"ContainerSpec": {"Mounts": list(mounts)}}})


def volume(source, **options):
    return {"Type": "volume", "Source": source, "Target": "/d", "VolumeOptions": {"DriverConfig": {"Options": options}}}


SHOP = service(
    *(volume(name) for name in ("shop_data", "shop_part-{{.Task.Slot}}")),
    volume("shop_bound", type="none", o="bind", device="/srv/bound"),
    *({"Type": "bind", "Source": path, "Target": "/b"} for path in ("/srv/my files", "/srv/a,b", "/srv/bob's")),
)


@pytest.mark.parametrize(
    ("variable", "value", "is_earlier", "result"),
    [
        ("BACKUP_VOLUMES", "shop_data,shop_bound, /srv/bound/ '/srv/my files' shop_part-2 /srv/* /srv/a,b", False, 0),
        ("BACKUP_VOLUMES", "/srv/bob's shop_*", False, 0),
        ("BACKUP_VOLUMES", "shop_data,shop_date shop_db", False, 2),
        ("BACKUP_EXCLUDE", "shop_db /srv/my", False, 1),
        ("BACKUP_VOLUMES", "/srv/a,b shop_dat[a,b]", True, 0),
        ("BACKUP_VOLUMES", "/srv/bound/", True, 1),
        ("BACKUP_EXCLUDE", "shop_data,shop_db", True, 1),
        *(("BACKUP_VOLUMES", value, True, "refused") for value in ("a,b", "/srv/a, /srv/b", "/srv/a,/srv/b")),
    ],
)
def test_entries_are_read_as_the_copy_reads_them(variable, value, is_earlier, result):
    selection = Selection("backup", variable, value, is_earlier)
    assert ("refused" if selection.objection else len([*selection.unmatched([SHOP], lambda _: False)])) == result


def test_a_useless_entry_is_named_unless_it_is_secret(docker):
    spec = read(docker, encrypted=["BACKUP_EXCLUDE"], BACKUP_VOLUMES="shop_date", BACKUP_EXCLUDE="shop_private shop_db")
    found = checks.unmatched_entries([spec, StackSpec("shop", {"shop_db": SHOP.raw})])
    golden.check(warnings_in(found), "shop_date", "shop_data", "BACKUP_EXCLUDE", without=["shop_private"])


def test_the_program_refuses_an_invalid_value_unless_it_deploys_nothing(docker):
    settings = declared(stacks={"backup": {"file": str(BACKUP), "env": {**REQUIRED["backup"], "BACKUP_KEEP": "30d"}}})
    with pytest.raises(pulumi.RunError, match="BACKUP_KEEP"):
        planned.plan(settings)
    specs = {"backup": read(docker, BACKUP_KEEP="30d")}
    found = checks.examine(settings, specs, planned.declared_nodes(settings), enforce_policy=False)
    assert not refusals_in(found) and "BACKUP_KEEP" in warnings_in(found)[0]


@pytest.mark.parametrize("value", ["3am", 150])
def test_a_stack_in_python_refuses_an_invalid_value(value):
    with pytest.raises(pulumi.RunError, match="BACKUP_AT"):
        run(lambda: Stack("nightly", StackArgs(SWARM, file=BACKUP, env={**REQUIRED["backup"], "BACKUP_AT": value})))


@pytest.mark.parametrize(
    ("kind", "address", "mounts"),
    [
        *(("nfs4", address, True) for address in ("10.0.0.1", "fd00::1", UNKNOWN_IN_PREVIEW)),
        *((kind, "nas", True) for kind in ("nfs", "cifs")),
        *((kind, "nas.lan", False) for kind in ("nfs4", "smb3")),
    ],
)
def test_a_host_name_needs_a_type_for_which_docker_resolves_it(kind, address, mounts):
    found = refusals("shop_db", service(volume("shop_media", type=kind, o=f"rw,addr={address}", device=":/media")))
    assert (found == []) == mounts
    if found:
        golden.check(found, kind)


def test_a_stack_in_python_refuses_nfs4_with_a_host_name(project):
    volumes = "volumes: {media: {driver_opts: {type: nfs4, o: addr=nas, device: ':/media'}}}"
    file = project.put("compose.yaml", f"services: {{web: {{image: a, volumes: ['media:/m']}}}}\n{volumes}")
    with pytest.raises(pulumi.RunError, match="nfsvers=4"):
        run(lambda: Stack("shop", StackArgs(SWARM, file=file)))
