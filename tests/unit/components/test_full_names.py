"""Stack names may contain `_`, so two stacks can derive the same full name, and a prefix names no stack."""

import json
from dataclasses import replace

import pulumi
import pytest

from proxmox_swarm.components.docker_stacks import own_stack, volumes
from proxmox_swarm.components.service import Service, Volume
from proxmox_swarm.components.stack import Stack, StackArgs
from proxmox_swarm.compose import policy
from proxmox_swarm.compose.compose import read_declared
from proxmox_swarm.settings import schema
from proxmox_swarm.state import State
from proxmox_swarm.state.deploy_scope import DeployScope
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine.service_view import STACK, ServiceSpec
from proxmox_swarm.toolchain import docker_cli
from tests import golden
from tests.unit.components.graph import prod, run
from tests.unit.components.test_service import SWARM
from tests.unit.components.test_volumes import Runs, compose, stack
from tests.upgrade.compare import recorded


@pytest.fixture
def up(tmp_path, monkeypatch):
    (tmp_path / "init.sql").write_text("data")
    (tmp_path / "db_init.sql").write_text("y")
    return Runs(tmp_path, monkeypatch)


def using(kind, key, body=None):
    """A Compose file with one object of this kind."""
    if kind == "service":
        return {"services": {key: {"image": "db:1"}}}
    if kind == "volume":
        return compose(service="app", volume=key, declared=body)
    if kind == "mounted file":
        return {"services": {"app": {"image": "db:1", "volumes": [f"./{key}:/init.sql:ro"]}}}
    body = {**({} if kind == "network" else {"file": "init.sql"}), **(body or {})}
    return {"services": {"app": {"image": "db:1", f"{kind}s": [key]}}, f"{kind}s": {key: body}}


@pytest.mark.parametrize("kind", ["service", "volume", "network", "secret", "config", "mounted file"])
def test_a_name_that_two_stacks_derive_is_refused(up, kind):
    with golden.raises(pulumi.RunError, "shop", "shop_db", "shop_db_init.sql" if " " in kind else "shop_db_data"):
        key = "init.sql" if " " in kind else "data"
        up(shop=stack(using(kind, f"db_{key}")), shop_db=stack(using(kind, key)))


def test_the_volumes_of_a_renamed_stack_count_under_their_former_prefix(up):
    with pytest.raises(pulumi.RunError, match="shop_db_data"):
        up(store=stack(using("volume", "db_data"), renamedFrom="shop"), shop_db=stack(using("volume", "data")))


def test_only_volumes_can_differ_by_case(up):
    up(shop=stack(using("volume", "db_DATA")), shop_db=stack(using("volume", "data")))
    with pytest.raises(pulumi.RunError, match="shop_db_data"):
        up(shop=stack(using("service", "db_DATA")), shop_db=stack(using("service", "data")))


@pytest.mark.parametrize("kind", ["volume", "network"])
def test_a_name_that_a_file_spells_out_is_shared(up, kind):
    up(shop=stack(using(kind, "db_data", {"name": "shop_db_data"})), shop_db=stack(using(kind, "data")))
    assert len(up.graph.of("Service")) == 2


@pytest.mark.parametrize("kind", ["volume", "network", "secret", "config"])
def test_an_external_declaration_shares_the_object_as_the_refusal_advises(up, kind):
    sharing = using(kind, "db_data") | {f"{kind}s": {"db_data": {"external": True, "name": "shop_db_data"}}}
    up(shop=stack(sharing), shop_db=stack(using(kind, "data")))
    if kind == "volume":
        assert up.source("shop_app") == up.source("shop_db_app")
    else:
        assert f"{kind.capitalize()} shop_db_data" in up.graph.transitive("Service shop_app")


def python_stack(name, volume, swarm=SWARM):
    return Stack(name, StackArgs(swarm, services={"app": Service(image="db:1", mounts={"/data": volume})}))


def test_the_stacks_of_one_program_are_compared_if_they_share_a_swarm():
    def program(second, swarm=SWARM):
        return lambda: (python_stack("shop", Volume(source="db_data")), python_stack("shop_db", second, swarm))

    with golden.raises(pulumi.RunError, "shop_db_data"):
        run(program(Volume(source="data")))
    assert len(run(program(Volume(source="shop_db_data", external=True))).of("Service")) == 2
    assert len(run(program(Volume(source="data"), replace(SWARM, cluster_id="d"))).of("Service")) == 2


def of_another_project(name="shop_app", source="shop_db_data"):
    mount = {"Type": "volume", "Source": source, "Target": "/data", "VolumeOptions": {"Labels": {STACK: "shop"}}}
    spec = {"Name": name, "Labels": {STACK: "shop"}, "TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}}}
    return {name: ServiceSpec(spec)}


@pytest.mark.parametrize("live", [of_another_project(), of_another_project("shop_db_app", "other")])
def test_a_new_name_is_compared_with_the_stacks_of_other_projects(up, monkeypatch, live):
    def survey(*_):
        found = up._survey()
        return replace(found, services={**found.services, **live})

    before, declared = dict(up.state), using("volume", "data")
    up(shop_db=stack(declared))
    monkeypatch.setattr(volumes, "_survey", survey)
    up(shop_db=stack(declared), blog=stack())  # Names that are deployed already do not block other changes.
    up.state = before
    with golden.raises(pulumi.RunError, "shop", "shop_db"):
        up(shop_db=stack(declared))


def test_a_stack_in_python_is_compared_with_the_stacks_of_other_projects(monkeypatch):
    monkeypatch.setattr(own_stack, "has_key", lambda _: True)
    monkeypatch.setattr(own_stack.current_run, "is_unit_test", lambda: False)
    monkeypatch.setattr(own_stack.live_swarm, "survey", lambda *_: Survey(of_another_project()))
    with pytest.raises(pulumi.RunError, match="shop_db_data"):
        run(lambda: python_stack("shop_db", Volume(source="data")))


@pytest.mark.parametrize("name", ["shop", "shop_admin"])
def test_deploy_keeps_exactly_the_policy_exceptions_of_its_own_services(tmp_path, name):
    """`shop_admin_web` belongs to `shop_admin`, and `shop_admin_log` to `shop`."""
    stacks = {}
    for one, service in (("shop", "admin_log"), ("shop_admin", "web")):
        (file := tmp_path / f"{one}.json").write_text(json.dumps({"services": {service: {"image": "nginx"}}}))
        stacks[one] = schema.Stack(file=str(file))
    exceptions = [{"rule": "imagesPinned", "service": f"shop_admin_{key}", "reason": "test"} for key in ("web", "log")]
    rules = schema.Policy.model_validate({"imagesPinned": "refuse", "exceptions": exceptions})
    settings = replace(prod(), stacks=stacks, policy=rules, registries={})
    specs = read_declared({name: stacks[name]}, tmp_path, docker_cli.program())
    scope = DeployScope.of(settings, specs, State(recorded("state.json.gz")["deployment"]))
    assert policy.judge(scope.narrow(settings), specs) == []
