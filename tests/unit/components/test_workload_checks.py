"""Subnets and updates that cannot work are refused when they are new, and only reported when they run already."""

import asyncio
from dataclasses import replace

import pulumi
import pytest

from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.docker_stacks import planned
from proxmox_swarm.components.planning import preflight
from proxmox_swarm.components.planning.checks import workload_checks
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.state import State
from proxmox_swarm.state.urn import DYNAMIC
from proxmox_swarm.swarm.objects import live_subnets, network_spec, versioned_names
from proxmox_swarm.swarm.services import drift
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests.unit.components.test_preflight import STATE, assert_one_line_mentions, declared
from tests.unit.settings.test_existing_hosts import only_hosts

CLUSTER = {urn: entry for urn, entry in STATE.items() if "Workloads" not in urn}
SETTINGS = declared()
NODES = len(SETTINGS.nodes)
PINNED = {"Constraints": ["node.hostname == docker-app-1"]}
#: As the Docker CLI sends a port in the long syntax: without a protocol.
PORT = {"TargetPort": 80, "PublishedPort": 8085, "PublishMode": "host"}


def stack(name="a", subnet=None, replicas=1, vip=False, order=None, env="1", ports=(), gateway="", config=None, **task):
    container = {"Image": "nginx", "Env": [f"V={env}"]}
    if config:
        container["Configs"] = [{"File": {"Name": "/c"}, "ConfigName": "c"}]
    service = {
        "Name": f"{name}_web",
        "Mode": {"Global": {}} if replicas is None else {"Replicated": {"Replicas": replicas}},
        "EndpointSpec": {"Mode": "vip" if vip else "dnsrr", "Ports": list(ports)},
        "UpdateConfig": {"Order": order or "stop-first"},
        "TaskTemplate": {"ContainerSpec": container, "Networks": [{"Target": f"{name}_net"}], **task},
    }
    network = {"IPAM": {"Config": [{"Subnet": subnet, "Gateway": gateway}]}}
    configs = {"c": Content(config, {})} if config else {}
    return StackSpec(name, {f"{name}_web": service}, {f"{name}_net": network}, configs=configs)


def recorded(stacks):
    found = dict(CLUSTER)
    prefix = f"urn:pulumi:lab::swarm::swarm:index:Workloads$swarm:index:Stack${DYNAMIC}"
    for one in stacks:
        for name, network in one.network_fields.items():
            found[f"{prefix}Network::{name}"] = {"outputs": network}
        for name, body in one.services.items():
            fields = {**fields_of(body), "timeout": 600.0, "written": {"a": 1}, "managers": [], "cluster_id": "c"}
            for entry in fields.get("configs", {}).values():
                entry["config_name"] = versioned_names.engine_name(
                    "c", versioned_names.config_version(one.configs["c"].data, "")
                )
            found[f"{prefix}Service::{name}"] = {"outputs": fields}
    return State.from_invoke({"outputs": found})


@pytest.fixture(autouse=True)
def warnings(monkeypatch):
    for name in ("PROXMOX_VE_API_TOKEN", "PROXMOX_VE_USERNAME"):
        monkeypatch.delenv(name, raising=False)
    messages = []
    monkeypatch.setattr(pulumi.log, "warn", messages.append)
    return messages


def refused(*stacks, before=(), settings=SETTINGS):
    plan = replace(planned.plan(settings), specs={one.name: one for one in stacks})
    try:
        asyncio.run(preflight.check(settings, recorded(before), RunOptions(), "", plan))
    except pulumi.RunError as error:
        return str(error).splitlines()
    return []


def test_overlapping_stacks_are_refused_with_both_names():
    big, small = stack("big", "10.78.0.0/16"), stack("small", "10.78.1.0/24")
    assert_one_line_mentions(refused(big, small, before=[big]), "big_net", "small_net", "10.78.0.0/16", "10.78.1.0/24")
    assert refused(big, stack("small", "10.79.0.0/24")) == []


@pytest.mark.parametrize(
    ("subnet", "other"),
    [("192.168.4.128/25", "192.168.4.0/24"), ("172.20.0.0/16", "default-address-pools"), ("10.201.0.0/24", "ingress")],
)
def test_a_subnet_that_the_nodes_or_the_swarm_use_is_refused(subnet, other):
    assert_one_line_mentions(refused(stack(subnet=subnet)), "a_net", subnet, other)


@pytest.mark.parametrize(("readable", "is_new"), [(False, False), (True, True)])
def test_a_broken_daemon_json_does_not_prevent_its_repair(readable, is_new):
    """A refresh records such a file as text. Only the other nodes can tell that an address pool is new."""
    running = stack(subnet="172.20.0.0/24")
    state = recorded([running])
    first, *others = state.hosts.values()
    for host in others:
        host.record["outputs"] = {"wanted": {"daemon": {} if readable else "{}{}"}}
    first.record["outputs"] = {"wanted": {"daemon": "{}{}"}}
    plan = replace(planned.plan(SETTINGS), specs={"a": running})
    [found] = workload_checks.examine(SETTINGS, plan, state, None)
    assert "default-address-pools" in found.problem and found.blocks == is_new


def test_a_subnet_that_overlaps_a_declared_overlay_is_refused():
    settings = declared(overlays={"shared": {"subnet": "10.78.0.0/24"}})
    assert_one_line_mentions(refused(stack(subnet="10.78.0.0/24"), settings=settings), "a_net", "shared")


def test_a_subnet_in_the_address_pool_is_refused_only_if_it_is_allocated(monkeypatch):
    assert refused(stack(subnet="10.201.9.0/24")) == []
    monkeypatch.setattr(workload_checks, "has_credentials", lambda _: True)
    live = {"by_hand": network_spec.network_fields({"subnet": "10.201.9.0/24"})}
    monkeypatch.setattr(live_subnets, "live_subnets", lambda *_: live)
    assert_one_line_mentions(refused(stack(subnet="10.201.9.0/25")), "a_net", "by_hand")


def test_a_pool_without_a_free_subnet_is_refused():
    assert [line for line in refused(stack("a", "10.201.128.0/17"), stack("b")) if "addressPool" in line] == []
    assert [
        line for line in refused(stack("a", "10.201.0.0/16"), stack("b")) if "addressPool" in line and "b_net" in line
    ]


def test_a_gateway_outside_of_its_subnet_is_refused():
    assert_one_line_mentions(refused(stack(subnet="10.77.0.0/24", gateway="10.78.0.1")), "a_net", "10.78.0.1")


@pytest.mark.parametrize(
    ("max_replicas", "options"),
    [(2, {}), (4, {"Placement": PINNED}), (3, {"Placement": PINNED, "vip": True})],
)
def test_a_subnet_needs_an_address_for_each_task_node_and_virtual_ip(max_replicas, options):
    assert refused(stack(subnet="10.77.0.0/29", replicas=max_replicas, **options)) == []
    assert_one_line_mentions(
        refused(stack(subnet="10.77.0.0/29", replicas=max_replicas + 1, **options)),
        "a_net",
        "a_web",
        "10.77.0.0/29",
        "/28",
    )


def test_address_capacity_is_checked_for_pool_subnets_and_the_ingress_network():
    assert refused(stack(replicas=253 - NODES)) == []
    assert_one_line_mentions(refused(stack(replicas=254 - NODES)), "a_net", "/24")
    routed = [{**PORT, "PublishMode": "ingress"}]
    assert_one_line_mentions(
        refused(stack(subnet="10.77.0.0/20", replicas=250, vip=True, ports=routed)), "ingress", "a_web"
    )


@pytest.mark.parametrize("running", [stack(subnet="192.168.4.0/24"), stack(subnet="10.77.0.0/29", replicas=3)])
def test_a_problem_with_a_deployed_subnet_is_only_a_warning(running, warnings):
    assert refused(running, stack("other"), before=[running]) == []
    assert_one_line_mentions(warnings, "a_net")


def test_new_nodes_for_which_a_global_service_has_no_addresses_are_refused():
    running = stack(subnet="10.77.0.0/28", replicas=None, Placement={"Constraints": ["node.role == manager"]})
    more = {f"m{n}": {"pool": "app", "host": f"pve0{n % 3 + 1}", "id": 4110 + n, "ip": 60 + n} for n in range(4)}
    assert refused(running, before=[running]) == []
    assert_one_line_mentions(refused(running, before=[running], settings=declared(more)), "a_net", "10.77.0.0/28")


FULL = {
    "one per node": {"replicas": NODES, "Placement": {"MaxReplicas": 1}},
    "host port": {"Placement": PINNED, "ports": [PORT]},
    "global with a host port": {"replicas": None, "ports": [PORT]},
    "reservation": {
        "Placement": PINNED,
        "Resources": {"Reservations": {"NanoCPUs": int(SETTINGS.nodes["docker-app-1"].cpu * 0.6e9)}},
    },
    "addresses": {"Placement": PINNED, "replicas": 4, "subnet": "10.77.0.0/29"},
}


@pytest.mark.parametrize("options", FULL.values(), ids=FULL)
def test_a_start_first_update_without_spare_capacity_is_refused(options):
    old = stack(order="start-first", **options)
    assert_one_line_mentions(
        refused(stack(order="start-first", env="2", **options), before=[old]), "a_web", "stop-first"
    )
    assert refused(old) == refused(old, before=[old]) == []
    assert refused(stack(order="stop-first", env="2", **options), before=[old]) == []


def test_host_ports_of_other_services_reduce_the_spare_capacity():
    def both(env, others):
        return stack(order="start-first", env=env, ports=[PORT]), stack("b", replicas=others, ports=[PORT])

    assert_one_line_mentions(refused(*both("2", NODES - 1), before=both("1", NODES - 1)), "a_web", "b_web", "8085")
    assert refused(*both("2", NODES - 2), before=both("1", NODES - 2)) == []


def test_a_preview_compares_with_the_live_service(monkeypatch):
    old, new = (stack(order="start-first", env=env, **FULL["host port"]) for env in "12")
    monkeypatch.setattr(workload_checks, "has_credentials", lambda _: True)
    monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: True)
    monkeypatch.setattr(drift, "observe", lambda *_, **__: drift.Observed(fields_of(new.services["a_web"])))
    assert_one_line_mentions(refused(old, before=[old]), "a_web", "stop-first")
    monkeypatch.setattr(drift, "observe", lambda *_, **__: drift.Observed(None))
    assert refused(new, before=[old]) == []


def test_a_changed_config_is_an_update_too():
    old, new = (stack(order="start-first", config=text, **FULL["host port"]) for text in (b"1", b"2"))
    assert refused(old, before=[old]) == []
    assert_one_line_mentions(refused(new, before=[old]), "a_web", "8085")


@pytest.mark.parametrize(
    ("full", "change"),
    [
        ("one per node", {"replicas": NODES - 1}),
        ("one per node", {"Placement": {"MaxReplicas": 2}}),
        ("host port", {"ports": [{**PORT, "PublishedPort": 8086}]}),
        ("host port", {"Placement": {"Constraints": ["node.hostname == docker-app-2"]}}),
        ("host port", {"subnet": "10.77.0.0/24"}),
        ("host port", {"replicas": None}),
    ],
)
def test_a_start_first_update_that_frees_capacity_is_accepted(full, change):
    old = stack(order="start-first", **FULL[full])
    assert refused(stack(order="start-first", env="2", **{**FULL[full], **change}), before=[old]) == []


@pytest.mark.parametrize(("cluster", "refusals"), [({}, [True]), ({"adopt": "a" * 25}, [])])
def test_a_new_swarm_on_existing_hosts_is_checked_like_one_on_vms(cluster, refusals):
    settings = only_hosts(cluster=cluster)
    ingress = next(settings.cluster.address_pool[0].subnets(new_prefix=24))
    plan = replace(planned.plan(settings), specs={"a": stack(subnet=str(ingress))})
    assert [found.blocks for found in workload_checks.examine(settings, plan, State(), None)] == refusals
