"""The preview warns about a value that a database reads only at its first start. The lab runs the commands."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pulumi
import pytest

from proxmox_swarm.components.docker_stacks import planned, values
from proxmox_swarm.components.docker_stacks.data_plan import DataPlan
from proxmox_swarm.components.planning.checks import stack_values
from proxmox_swarm.components.service import Service, Volume
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.compose import first_start
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes
from proxmox_swarm.state import State
from proxmox_swarm.state.urn import DYNAMIC
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import versioned_names
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests import golden
from tests.unit.components.graph import run
from tests.unit.components.test_preflight import declared
from tests.unit.components.test_service import SWARM
from tests.unit.components.test_workload_checks import recorded, refused, warnings  # noqa: F401

PG, MYSQL, MONGO = "/var/lib/postgresql/data", "/var/lib/mysql", "/data/db"
FILE = {"POSTGRES_PASSWORD_FILE": "/run/secrets/pw"}


def database(env, target=PG, image="own/image", name="a_db", source="a_data", secret="", **container):
    container |= {"Image": image, "Env": [f"{key}={value}" for key, value in env.items()]}
    container |= {"Mounts": [{"Type": "volume", "Source": source, "Target": target}]}
    container |= {"Secrets": [{"SecretName": secret, "File": {"Name": "pw"}}]} if secret else {}
    labels = {"com.docker.stack.namespace": "a"}
    return ServiceSpec({"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": container}})


def warned(old, new, configs=None):
    """Return the variable of each warning, with a + if the warning has a command."""
    found = [str(one) for one in first_start.examine(new, [old], configs or {}, "prod")]
    return [text.split()[1] + "+" * (" shell " in text) for text in found]


@pytest.mark.parametrize(
    ("target", "old", "new", "expected"),
    [
        (PG, {"POSTGRES_PASSWORD": "a"}, {"POSTGRES_PASSWORD": "b"}, ["POSTGRES_PASSWORD+"]),
        (PG, {"POSTGRES_PASSWORD": "a"}, {"POSTGRES_PASSWORD": "a", "TZ": "UTC"}, []),
        (PG, {"POSTGRES_PASSWORD": "a"}, {}, []),
        (PG, {}, {"POSTGRES_PASSWORD": "a"}, ["POSTGRES_PASSWORD+"]),
        (PG, {}, {"POSTGRES_USER": "postgres", "POSTGRES_DB": "postgres"}, []),
        (PG, {"POSTGRES_USER": "a"}, {}, ["POSTGRES_USER"]),
        (PG, {"POSTGRES_DB": "a"}, {"POSTGRES_DB": "b"}, ["POSTGRES_DB"]),
        (PG, {"POSTGRES_PASSWORD": "a"}, {"POSTGRES_PASSWORD": "b", "POSTGRES_USER": "b"}, ["POSTGRES_USER"]),
        (MYSQL, {"MYSQL_ROOT_PASSWORD": "a"}, {"MARIADB_ROOT_PASSWORD": "a"}, []),
        (
            MYSQL,
            {"MYSQL_ROOT_PASSWORD": "a"},
            {"MYSQL_ROOT_PASSWORD": "a", "MARIADB_ROOT_PASSWORD": "b"},
            ["MARIADB_ROOT_PASSWORD+"],
        ),
        (
            MYSQL,
            {"MYSQL_USER": "u", "MYSQL_PASSWORD": "a"},
            {"MYSQL_USER": "u", "MYSQL_PASSWORD": "b"},
            ["MYSQL_PASSWORD+"],
        ),
        (MYSQL, {"MYSQL_PASSWORD": "a"}, {"MYSQL_PASSWORD": "b"}, []),
        (MYSQL, {}, {"MYSQL_USER": "u", "MYSQL_DATABASE": "d"}, ["MYSQL_USER", "MYSQL_DATABASE"]),
        ("/var/www/html", {"POSTGRES_PASSWORD": "a"}, {"POSTGRES_PASSWORD": "b"}, []),
        ("/var/lib/postgresql", {"POSTGRES_PASSWORD": "a"}, {"POSTGRES_PASSWORD": "b"}, ["POSTGRES_PASSWORD+"]),
        ("/pg", {"PGDATA": "/pg/17"}, {"PGDATA": "/pg/17", "POSTGRES_PASSWORD": "b"}, ["POSTGRES_PASSWORD+"]),
    ],
)
def test_only_a_value_that_the_database_would_ignore_gets_a_warning(target, old, new, expected):
    assert warned(database(old, target), database(new, target)) == expected


@pytest.mark.parametrize(
    ("image", "target", "count"), [("own/image", MONGO, 1), ("mongo:8", "/data", 1), ("own/app", "/data", 0)]
)
def test_a_mount_above_the_data_counts_only_for_the_image_of_a_database(image, target, count):
    old, new = ({"MONGO_INITDB_ROOT_USERNAME": "u", "MONGO_INITDB_ROOT_PASSWORD": value} for value in "ab")
    assert warned(database(old, target, image), database(new, target, image)) == ["MONGO_INITDB_ROOT_PASSWORD+"] * count


def test_the_data_decides_and_not_the_name_of_the_service():
    old, env = database({"POSTGRES_PASSWORD": "a"}), {"POSTGRES_PASSWORD": "b"}
    assert warned(old, database(env, name="a_renamed")) == ["POSTGRES_PASSWORD+"]
    assert warned(old, database(env, source="a_new")) == []
    assert warned(database({"POSTGRES_PASSWORD": "a"}, source=""), database(env, source="")) == []


def test_the_shipped_stack_storage_sets_its_own_passwords():
    script = Content((Path(__file__).parents[3] / "stacks/storage/start.sh").read_bytes(), {})
    mounted = [{"ConfigName": "start-1", "File": {"Name": "/start.sh"}}]
    old, new = (database({"MARIADB_ROOT_PASSWORD": value}, MYSQL, Configs=mounted) for value in "ab")
    assert (warned(old, new, {"start": script}), warned(old, new, {"other": script})) == (
        [],
        ["MARIADB_ROOT_PASSWORD+"],
    )


def test_the_commands_are_valid_and_have_no_value():
    names = ("POSTGRES_PASSWORD", "MYSQL_ROOT_PASSWORD", "MYSQL_PASSWORD", "MONGO_INITDB_ROOT_PASSWORD", "POSTGRES_DB")
    users, found = {"MYSQL_USER": "alice", "MONGO_INITDB_ROOT_USERNAME": "alice"}, []
    for target in (PG, MYSQL, MONGO):
        old, new = (database(dict.fromkeys(names, value) | users, target) for value in ("hunter1", "hunter2"))
        found += map(str, first_start.examine(new, [old], {}, "prod"))
    golden.check(found, *names, without=["hunter1", "hunter2", "alice"])
    for text in found[1:]:
        subprocess.run(["sh", "-c", f"bash -n -c {text.partition(' -- bash -c ')[2]}"], check=True)


@pytest.mark.parametrize(
    ("secret", "count"), [("first", 0), ("second", 1), ({"generate": 1}, 0), ({"generate": 2}, 1)], ids=json.dumps
)
def test_a_secret_of_the_settings_is_compared_with_its_deployed_version(secret, count):
    deployed = database(FILE, secret=versioned_names.engine_name("pw", versioned_names.secret_version("key", "first")))
    prefix = "urn:pulumi:lab::swarm::swarm:index:Workloads$"
    resources = {
        f"{prefix}swarm:index:Stack${DYNAMIC}Service::a_db": {"outputs": fields_of(deployed.raw)},
        f"{prefix}{DYNAMIC}Generated::workloads-versions": {"outputs": {"value": "key"}},
        f"{prefix}{DYNAMIC}Generated::pw": {"outputs": {"generation": 1}},
    }
    settings, state = declared(secrets={"pw": secret}), State.from_invoke({"outputs": resources})
    plan = replace(planned.plan(settings), specs={"a": StackSpec("a", {"a_db": database(FILE, secret="pw").raw})})
    assert len([*stack_values.examine(settings, plan, state, None)]) == count
    assert [*stack_values.examine(settings, plan, state, [])] == []


def test_the_checks_before_a_run_include_the_warning(warnings):  # noqa: F811
    old, new = (StackSpec("a", {"a_db": database({"POSTGRES_PASSWORD": value}).raw}) for value in "ab")
    assert refused(new, before=[old]) == []
    assert len([text for text in warnings if "POSTGRES_PASSWORD" in text]) == 1


def test_a_takeover_compares_with_the_running_service():
    live, spec = (database({"POSTGRES_PASSWORD": value}) for value in "ab")
    plan = DataPlan(Declaration(), Declaration({"a": StackVolumes("a", False, {}, [spec])}), {})
    plan.make(Survey({"a_db": live}), {}, {"a_db": []})
    assert [("POSTGRES_PASSWORD" in one.problem, one.blocks) for one in plan.problems] == [(True, False)]


@pytest.mark.parametrize(
    ("password", "count"), [("a", 0), ("b", 1), (pulumi.UNKNOWN, 1)], ids=["same", "other", "unknown"]
)
def test_a_service_in_python_waits_for_the_comparison_of_its_outputs(monkeypatch, warnings, password, count):  # noqa: F811
    async def state():
        return recorded([StackSpec("a", {"a_db": database({"POSTGRES_PASSWORD": "a"}).raw})])

    def program():
        env = {"POSTGRES_PASSWORD": pulumi.Output.secret(password)}
        service = Service(image="postgres:17", env=env, mounts={PG: Volume(source="data")})
        Stack("a", StackArgs(SWARM, services={"db": service}))

    monkeypatch.setattr(values, "current_run", SimpleNamespace(is_unit_test=lambda: False))
    monkeypatch.setattr(values, "recorded", SimpleNamespace(read=state))
    monkeypatch.setattr(values, "enforce", lambda found, **_: warnings.extend(map(str, found)))
    run(program)
    assert len([text for text in warnings if "POSTGRES_PASSWORD" in text]) == count
