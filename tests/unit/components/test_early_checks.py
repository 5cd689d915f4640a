"""Providers' checks run early, before an update without a preview deletes the services on a network."""

import asyncio
import base64
import json
from dataclasses import replace
from types import SimpleNamespace

import pulumi
import pytest
from pydantic import SecretStr

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.docker_stacks import handover, planned
from proxmox_swarm.components.planning import preflight
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.services import image_check
from tests.unit.components.test_workload_checks import SETTINGS, recorded, stack, warnings  # noqa: F401
from tests.unit.swarm.fake.world import World
from tests.unit.swarm.services.test_bad_deployment import UNKNOWN_TAG

OLD, NEW = "10.7.0.0/24", "10.8.0.0/24"


@pytest.fixture(autouse=True)
def image_checks(monkeypatch):
    """The login of each image check, which goes to a fake swarm whose registry lacks nginx:2."""
    world, real, logins = World(["a"]), image_check.check, []
    swarm = world.build(["a"], [])
    world.refusals = {"nginx:2": UNKNOWN_TAG}

    def check(_swarm, fields, *, auth, hosts):
        logins.append(auth)
        real(Swarm(world.targets("a"), swarm.id, world), fields, auth=auth)

    monkeypatch.setattr(image_check, "check", check)
    monkeypatch.setattr(handover, "obstacles", lambda *_: [])
    return logins


def stack_with_image(image, name="a", subnet=NEW):
    found = stack(name, subnet)
    found.services[f"{name}_web"]["TaskTemplate"]["ContainerSpec"]["Image"] = image
    return found


def refused(after, settings=SETTINGS):
    ids = {"cluster_id": "c", "network_name": "a_net", "network_id": "n"}
    state = recorded([stack("a", OLD)])
    for resource in state.resources:
        if resource.urn.within(Kind.WORKLOADS):
            resource.outputs.update(ids)
    plan = replace(planned.plan(SETTINGS), specs={after.name: after})
    taken_over = handover.find(SimpleNamespace(stacks_in_order=[after.name], overlays={}), plan, state, None)
    try:
        asyncio.run(preflight.check(settings, state, RunOptions(), "", plan, taken_over))
    except pulumi.RunError as error:
        return str(error).splitlines()
    return []


@pytest.mark.parametrize(
    "after", [stack_with_image("nginx:2"), stack_with_image("nginx:2", "b", OLD)], ids=["changed", "renamed"]
)
def test_a_missing_image_is_refused_before_its_network_is_replaced(after):
    (reason,) = refused(after)
    assert f"{after.name}_web" in reason and "nginx:2" in reason


def test_an_image_that_exists_is_accepted(image_checks):
    assert (refused(stack_with_image("nginx:3")), image_checks) == ([], [""])


@pytest.mark.parametrize(
    "after", [stack_with_image("nginx"), stack_with_image("nginx:2", subnet=OLD)], ids=["same image", "same network"]
)
def test_the_registry_is_contacted_only_if_image_and_network_both_change(image_checks, after):
    assert (refused(after), image_checks) == ([], [])


def test_the_check_uses_the_registry_login(image_checks):
    registries = {"docker.io": SimpleNamespace(username="me", password="token")}
    refused(
        stack_with_image("nginx:3"), replace(SETTINGS, registries=registries, secrets={"token": SecretStr("s3cret")})
    )
    sent = json.loads(base64.urlsafe_b64decode(image_checks[0]))
    assert (sent["username"], sent["password"]) == ("me", "s3cret")


def test_a_wrong_label_and_unusable_contents_are_refused():
    contents = {"secrets": {"a_key": Content(b"")}, "configs": {"a_big": Content(bytes(1000 * 1024))}}
    after = replace(stack_with_image("nginx"), **contents)
    after.services["a_web"]["Labels"] = {"proxmox-swarm.replicas": "extern"}
    reasons = refused(after)
    assert [name in reason for name, reason in zip(("a_web", "a_key", "a_big"), reasons, strict=True)] == [True] * 3
