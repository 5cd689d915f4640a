"""A workload works with the logins that its check was given, and stores only those that it needs without a program."""

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.providers.base import provider_run, shared_logins
from proxmox_swarm.providers.swarm.token_rotation import TokenRotationProvider
from proxmox_swarm.providers.workloads import service_data
from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.services import deploy, image_check
from tests.unit.providers.props import manager, token
from tests.unit.providers.workloads.test_service import SERVICE, reported, service, swarm, world  # noqa: F401
from tests.unit.providers.workloads.test_volumes import VOLUMES, disk, record, web  # noqa: F401

# ruff: noqa: F811

FIVE = [manager(number) for number in range(1, 6)]


def new_process():
    provider_run.current = provider_run.ProviderRun()


@pytest.mark.parametrize(("count", "kept"), [(1, 1), (2, 2), (3, 3), (4, 3), (5, 3), (7, 4)])
def test_the_recorded_managers_overlap_every_quorum(count, kept):
    assert len(shared_logins.enough([*range(count)])) == kept


def test_a_service_is_created_with_all_logins_and_deleted_with_the_recorded_managers(swarm, web, monkeypatch):
    write, hosts = deploy.write, []
    monkeypatch.setattr(deploy, "write", lambda *args, **more: hosts.extend(more["hosts"]) or write(*args, **more))
    inputs = SERVICE.check({}, web).inputs
    outputs = SERVICE.create(inputs).outs
    assert len(hosts) == 3 and not {"managers", "nodes"} & {*inputs} and "nodes" not in outputs
    new_process()
    assert SERVICE.read("lemp_web", outputs).id == "lemp_web"
    SERVICE.delete("lemp_web", outputs)
    assert not swarm.services


@pytest.mark.parametrize("healthy", [True, False])
def test_a_refresh_shortens_the_record_of_an_earlier_release_and_finds_no_change(swarm, web, reported, healthy):
    released = {**SERVICE.create(web).outs, "nodes": web["nodes"], "managers": [*web["managers"], *FIVE[3:]]}
    for task in () if healthy else (task for node in swarm.nodes.values() for task in node.tasks):
        task["Status"] = {"State": "failed", "Err": "task: non-zero exit (1)"}
    read = SERVICE.read("lemp_web", released)
    assert not {"managers", "nodes"} & {*read.inputs} and len(reported) == (not healthy)
    for outputs in (read.outs, *reported):
        assert "nodes" not in outputs and outputs["managers"] == web["managers"]
    assert not SERVICE.diff("lemp_web", read.outs, SERVICE.check(read.inputs, web).inputs).changes


def test_volumes_are_deleted_from_the_nodes_without_a_program(disk, record):
    outputs = VOLUMES.create(VOLUMES.check({}, record).inputs).outs
    new_process()
    VOLUMES.delete("lemp", outputs)
    assert "lemp_data" not in disk


def test_unrecorded_managers_are_no_change_but_a_new_node_is(record):
    declared = {**record, "managers": FIVE}
    inputs = VOLUMES.check({}, declared).inputs
    outputs = VOLUMES.create(inputs).outs
    assert not VOLUMES.diff("lemp", outputs, inputs).changes
    assert VOLUMES.diff("lemp", outputs, VOLUMES.check(inputs, {**declared, "nodes": FIVE}).inputs).changes
    new_process()
    assert not VOLUMES.diff("lemp", outputs, inputs).changes, "the diff of a refresh follows no check"


def test_a_service_records_the_successors_of_all_its_managers(swarm, web):
    outputs = SERVICE.create(web).outs
    inputs = SERVICE.check({}, {**web, "managers": FIVE[3:]}).inputs
    assert SERVICE.diff("lemp_web", outputs, inputs).changes
    assert SERVICE.update("lemp_web", outputs, inputs).outs == {**outputs, "managers": FIVE[3:]}


def test_two_swarms_keep_their_own_logins(record):
    first, second = ({**record, "cluster_id": name, "managers": [manager(n)]} for n, name in enumerate("ab"))
    checked = [VOLUMES.check({}, declared).inputs for declared in (first, second)]
    assert [VOLUMES.create(inputs).outs["managers"] for inputs in checked] == [[manager(0)], [manager(1)]]


@pytest.mark.parametrize("cluster_id", [None, UNKNOWN])
def test_the_services_of_a_replaced_network_get_the_nodes_from_its_check(swarm, web, monkeypatch, cluster_id):
    inputs = SERVICE.check({}, web).inputs
    outputs, asked = SERVICE.create(inputs).outs, []
    monkeypatch.setattr(service_data, "announce_change", lambda _, news, **__: asked.append(news["nodes"]))
    new_process()
    probe = {**inputs, "network_ids": UNKNOWN}
    SERVICE.diff("lemp_web", outputs, probe)
    assert asked == []
    network = {"network_name": "front", "cluster_id": swarm.id}
    NetworkProvider().check(network, {**network, "cluster_id": cluster_id or swarm.id, "nodes": FIVE})
    SERVICE.diff("lemp_web", outputs, probe)
    assert asked == [FIVE]


def test_a_preview_checks_an_image_with_the_recorded_host_keys_if_it_does_not_know_them(swarm, web, monkeypatch):
    def check(through, _fields, *, hosts, **_):
        asked.extend(target.host_key for target in (*through.managers, *hosts))
        raise SwarmError("checking", cause="stop here")

    asked, olds = [], SERVICE.check({}, web).inputs
    monkeypatch.setattr(image_check, "check", check)
    new_process()
    TokenRotationProvider().check(token(), token(cluster_id="other"))
    unknown = [{**login, "host_key": UNKNOWN} for login in web["managers"]]
    SERVICE.check(olds, {**web, "image": "web:2", "preview": True, "managers": unknown, "nodes": unknown})
    assert asked == [manager(1)["host_key"]] * 6
