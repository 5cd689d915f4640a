"""The resource options and the output attributes of the cluster and of a Docker stack."""

import pulumi
import pulumi_proxmoxve as pve
import pytest

import proxmox_swarm as swarm
from proxmox_swarm.proxmox import endpoint
from tests import golden
from tests.unit.components.graph import PROJECT, STACK, UNKNOWN, run
from tests.unit.components.typed import Database, compose, small

TOP = f"urn:pulumi:{STACK}::{PROJECT}::"
RECORDED = {
    f"{TOP}swarm:index:{kind}::{name}": {"type": f"swarm:index:{kind}", "outputs": {}}
    for kind, name in (("SwarmCluster", "prod"), ("Workloads", "workloads"))
}


@pytest.fixture
def cluster(monkeypatch, tmp_path):
    """Return a function that declares an unprotected cluster with the service shop_web."""
    monkeypatch.setattr(endpoint, "first_answering", lambda endpoints: endpoints[0])
    monkeypatch.setattr("proxmox_swarm.components.docker_stacks.own_stack.has_key", lambda _: False)
    args = small(stacks={"shop": {"file": compose(tmp_path)}}, overlays={"edge": {}})
    args["proxmox"]["protect"] = False
    return lambda name="prod", **options: swarm.SwarmCluster(name, args, pulumi.ResourceOptions(**options))


@pytest.fixture
def warnings(monkeypatch):
    found = []
    monkeypatch.setattr(pulumi.log, "warn", lambda text, *_: found.append(text))
    return found


def own_stack(declared, **options):
    args = swarm.StackArgs(swarm=declared.ref(), services={"web": swarm.Service(image="nginx:1")})
    return swarm.Stack("own", args, pulumi.ResourceOptions(**options))


def site():
    return pulumi.ComponentResource("my:own:Site", "site")


def test_protect_reaches_every_resource(cluster):
    graph = run(lambda: own_stack(cluster(protect=True), protect=True))
    assert {"Claim app-1", "Cluster managers", "Service shop_web", "Volumes shop", "Service own_web"} <= {
        *graph.resources
    }
    assert [key for key, one in graph.resources.items() if not one.request.protect] == []
    assert not any(one.request.protect for one in run(cluster).resources.values())


def test_protect_false_does_not_lift_the_protection_of_the_settings_silently(cluster, warnings):
    graph = run(lambda: swarm.SwarmCluster("prod", small(), pulumi.ResourceOptions(protect=False)))
    assert graph["Claim app-1"].request.protect
    golden.check("\n".join(warnings), "protect=False", "proxmox.protect")


def test_a_dependency_on_a_component_covers_its_resources(cluster):
    def program():
        declared = cluster()
        parts = {"all": declared, "quorum": declared.quorum, "pool": declared.pools["app"], "own": own_stack(declared)}
        for name, part in {**parts, "vm": declared.virtual_machines["app-1"]}.items():
            Database(name, pulumi.ResourceOptions(depends_on=[part]))

    graph = run(program)
    assert {"Service shop_web", "Member app-1", "VmLegacy manager-1"} <= graph.direct("Database all")
    assert "Service own_web" in graph.direct("Database own") - graph.direct("Database all")
    assert "Member manager-1" in graph.direct("Database quorum") - graph.direct("Database pool")
    assert graph.direct("Database pool") == {"Member app-1"}
    assert {"VmLegacy app-1", "HostState app-1"} <= graph.direct("Database vm")


def test_services_wait_for_the_dependencies_of_their_component(cluster):
    graph = run(lambda: own_stack(cluster(depends_on=[Database()]), depends_on=Database("other")))
    for key in ("SwarmCluster prod", "Workloads workloads", "Service shop_web"):
        assert "Database db" in graph.direct(key)
    assert "Database other" in graph.direct("Service own_web")


def test_a_programs_own_stack_waits_for_the_nodes_and_the_overlays(cluster):
    assert {"Member app-1", "Network edge"} <= run(lambda: own_stack(cluster())).transitive("Service own_web")


@pytest.mark.parametrize("option", ["providers", "provider", "parent"])
def test_a_given_provider_replaces_the_clusters_own(cluster, option):
    def program():
        mine = pve.Provider("mine", endpoint="https://other:8006")
        parent = pulumi.ComponentResource("my:own:Site", "site", None, pulumi.ResourceOptions(providers=[mine]))
        cluster(**{option: {"providers": [mine], "provider": mine, "parent": parent}[option]})

    graph = run(program)
    assert [one.name for one in graph.of("proxmoxve")] == ["mine"]
    used = {one.request.provider for one in graph.resources.values() if one.request.type.startswith("proxmoxve:")}
    assert used == {f"{graph['proxmoxve mine'].urn}::id of mine"}


def test_transformations_reach_the_vms_and_the_services(cluster):
    def retain(child):
        return pulumi.ResourceTransformationResult(
            child.props, child.opts.merge(pulumi.ResourceOptions(retain_on_delete=True))
        )

    graph = run(lambda: cluster(transformations=[retain]))
    assert graph["VmLegacy app-1"].request.retainOnDelete and graph["Service shop_web"].request.retainOnDelete


def test_a_parent_contains_everything_and_a_member_can_still_change_its_role(cluster):
    graph = run(lambda: cluster(parent=site()))
    assert all("::my:own:Site" in urn for urn in graph.urns())
    (alias,) = graph["Member app-1"].request.aliases
    assert "::my:own:Site$swarm:index:SwarmCluster$swarm:index:ManagerQuorum::" in alias.spec.parentUrn


def aliases(graph):
    return [alias.urn for kind in ("SwarmCluster", "Workloads") for alias in graph.of(kind)[0].request.aliases]


def test_a_new_name_or_parent_keeps_the_recorded_resources(cluster):
    assert aliases(run(cluster, state=RECORDED)) == []
    assert aliases(run(lambda: cluster("other"), state=RECORDED)) == [*RECORDED][:1]
    assert aliases(run(lambda: cluster(parent=site()), state=RECORDED)) == [*RECORDED]
    below = {urn.replace(TOP, f"{TOP}my:own:Site$"): entry for urn, entry in RECORDED.items()}
    assert aliases(run(cluster, state=below)) == [*below]
    assert aliases(run(lambda: cluster(parent=site()), state=below)) == []
    with golden.raises(pulumi.RunError, "other", "prod", "parent"):
        run(lambda: cluster("other", parent=site()), state=RECORDED)


def test_a_second_cluster_is_refused(cluster):
    with golden.raises(pulumi.RunError, "second", "first"):
        run(lambda: (cluster("first"), cluster("second")))


def test_an_option_without_effect_is_named(cluster, warnings):
    run(lambda: own_stack(cluster(ignore_changes=["memory"]), custom_timeouts=pulumi.CustomTimeouts(create="1m")))
    golden.check("\n".join(warnings), "`ignore_changes`", "`custom_timeouts`")
    with golden.raises(pulumi.RunError, "`urn`"):
        run(lambda: cluster(urn=next(iter(RECORDED))))


@pytest.mark.parametrize("order", ["before", "after"])
def test_a_program_cannot_replace_an_output_that_the_next_run_reads(cluster, order):
    steps = [lambda: pulumi.export("nodes", 3), cluster]
    with golden.raises(pulumi.RunError, "`nodes`"):
        run(lambda: [step() for step in (steps if order == "before" else steps[::-1])])


def exported(cluster):
    declared = cluster()
    pool, vm = declared.pools["app"], declared.virtual_machines["app-1"]
    pulumi.export("nodes", declared.node_details)
    pulumi.export("dockerHost", declared.docker_host)
    pulumi.export("own", [declared.quorum.addresses, pool.node_names, pool.addresses, vm.vm_id, vm.host, vm.address])
    pulumi.export("ids", [declared.cluster_id, declared.quorum.cluster_id, pool.node_ids])
    Database("provider", host=declared.docker_host)


def test_the_components_have_outputs_which_a_preview_knows_if_the_settings_do(cluster):
    graph, preview = run(lambda: exported(cluster)), run(lambda: exported(cluster), preview=True)
    for outputs in (graph.outputs, preview.outputs):
        assert outputs["dockerHost"] == "ssh://ansible@192.168.4.30"
        assert outputs["own"] == [["192.168.4.30"], ["app-1"], ["192.168.4.40"], 4200, "pve01", "192.168.4.40"]
    assert graph.outputs["ids"] == ["the cluster's id", "the cluster's id", ["node id of app-1"]]
    assert preview.outputs["ids"] == [UNKNOWN] * 3
    assert "Member manager-1" in graph.direct("Database provider")
    assert graph.outputs["dockerSshOpts"][-1].endswith(" ssh-ed25519 manager-1")


def test_only_a_preview_without_credentials_gives_the_provider_a_placeholder(cluster, monkeypatch):
    def token(**how):
        return run(cluster, **how)["proxmoxve proxmox"].inputs.get("apiToken", {}).get("value")

    assert (token(preview=True), token()) == (endpoint.PLACEHOLDER_TOKEN, None)
    monkeypatch.setenv("PROXMOX_VE_API_TOKEN", endpoint.PLACEHOLDER_TOKEN)  # as the command sets it
    assert token(preview=True) is None
