"""What the program logs and registers about volumes, for a change from one declaration to another."""

import json

import pulumi
import pytest

from proxmox_swarm.components import program
from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.plan import render
from proxmox_swarm.plan.read import read
from proxmox_swarm.swarm.objects import volumes
from tests.unit.components.graph import run_main, stack_config

ONE, TWO, SPARE = "docker-app-1", "docker-app-2", "swarmpit-mgmt"


def compose(node=ONE, service="db", volume="data", declared=None, **deploy):
    deploy |= {"placement": {"constraints": [f"node.hostname == {node}"]}} if node else {}
    body = {"image": "db:1", "volumes": [f"{volume}:/data"], "deploy": deploy}
    return {"services": {service: body}, "volumes": {volume: declared or {}}}


def stack(content=None, **keys):
    return {"file": content or compose(), **keys}


class Runs:
    """Runs the program, each time on the state that the run before has left."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.state, self.logged, self.asked = folder, {}, [], 0
        #: the volumes of the nodes that answer
        self.disks = {name: [] for name in json.loads(stack_config()["swarm:nodes"])}
        monkeypatch.setattr("proxmox_swarm.proxmox.endpoint.first_answering", lambda endpoints: endpoints[0])
        monkeypatch.setattr(program, "read", self._recorded)
        monkeypatch.setattr(volumes, "listings", self._listings, raising=False)
        for function, severity in (("warn", "warning"), ("info", "info")):
            monkeypatch.setattr(pulumi.log, function, lambda text, *_, s=severity: self.logged.append((s, text)))

    async def _recorded(self):
        return Recorded(self.state)

    def _listings(self, _nodes):
        self.asked += 1
        return {node: [{"Name": name, "Driver": "local"} for name in names] for node, names in self.disks.items()}

    def __call__(self, without=None, **stacks):
        """The plan's entries for volumes: name, impact and outcome."""
        for name, declared in stacks.items():
            (file := self.folder / f"{name}.json").write_text(json.dumps(declared["file"]))
            stacks[name] = {**declared, "file": str(file)}
        config = stack_config() | {"swarm:stacks": json.dumps(stacks)}
        nodes, proxmox = json.loads(config["swarm:nodes"]), json.loads(config["swarm:proxmox"])
        nodes.pop(without, None)
        config |= {"swarm:nodes": json.dumps(nodes), "swarm:proxmox": json.dumps({**proxmox, "protect": False})}
        self.logged.clear()
        self.asked = 0
        self.graph = run_main(config)
        kinds = ("Service", "Volumes", "Member", "HostState")
        self.state = {r.urn: {"outputs": dict(r.inputs)} for r in self.graph.resources.values() if r.kind in kinds}
        plan = read("prod", {"diagnostics": [{"severity": s, "message": text} for s, text in self.logged]}, {})
        self.text = render.as_text(plan)
        found = (c for c in plan.changes if c.kind == "volume")
        return {(name, c.impact.name.lower(), c.words.split()[0]) for c in found for name in c.names}

    def as_released(self):
        """A release had no record of volumes, and the setting in each service."""
        for urn in [urn for urn in self.state if ":Volumes::" in urn]:
            del self.state[urn]
        for urn, resource in self.state.items():
            resource["outputs"] |= {"volumes": "remove"} if ":Service::" in urn else {}

    def source(self, service):
        return self.graph[f"Service {service}"].inputs["mounts"]["/data"]["source"]


@pytest.fixture
def up(tmp_path, monkeypatch):
    """Stack blog runs with `removeVolumes`, and has its data on one node."""
    runs = Runs(tmp_path, monkeypatch)
    runs.first = runs(blog=stack(removeVolumes=True))
    runs.disks[ONE].append("blog_data")
    return runs


LEFT, DELETED = ("blog_data", "change", "left"), ("blog_data", "data", "deleted")


def test_a_new_volume_is_named_once_and_no_node_is_asked_without_a_change(up):
    assert up.first == {("blog_data", "new", "starts")}
    assert "Volumes blog" in up.graph.direct("Service blog_db")
    assert (up(blog=stack()), up.asked) == (set(), 0)


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        (compose(mode="global"), set()),
        (compose(service="sql"), set()),
        (compose(node=TWO), {LEFT, ("blog_data", "data", "starts")}),
        (compose(node=None), {("blog_data", "data", "may")}),
        (compose(node=None, mode="global"), {("blog_data", "new", "starts")}),
        (compose(volume="files"), {LEFT, ("blog_files", "data", "starts")}),
        ({"services": {"web": {"image": "web:1"}}}, {LEFT}),
    ],
    ids=["mode", "service renamed", "moved", "unpinned", "everywhere", "volume renamed", "service removed"],
)
def test_a_change_inside_a_stack(up, changed, expected):
    assert up(blog=stack(changed, removeVolumes=True)) == expected


def test_a_removed_stack_takes_the_volumes_that_it_once_had(up):
    up(blog=stack(compose(volume="files"), removeVolumes=True))
    assert up() == {DELETED, ("blog_files", "data", "deleted")}
    assert {severity for severity, text in up.logged if "blog_data" in text} == {"warning"}


def test_a_removed_stack_leaves_its_volumes_once_the_setting_is_off(up):
    up(blog=stack())
    assert up() == {LEFT}


def test_another_stack_takes_a_volume_over_by_its_name(up):
    assert up(site=stack(compose(declared={"name": "blog_data"}))) == set()


def test_the_declaration_stands_in_for_nodes_that_do_not_answer(up):
    up.disks.clear()
    assert up(blog=stack(compose(node=TWO))) == {LEFT, ("blog_data", "data", "starts")}


def test_a_removed_node_takes_all_its_volumes(up):
    up.disks[SPARE] = ["by_hand"]
    assert up(without=SPARE, blog=stack()) == {("by_hand", "data", "deleted")}


def test_a_stack_renamed_without_the_key_is_told_of_it(up):
    assert up(site=stack()) == {DELETED, ("site_data", "data", "starts")}
    assert "stacks.site.renamedFrom: blog" in up.text


@pytest.mark.parametrize("released", [False, True])
def test_a_renamed_stack_keeps_its_volumes(up, released):
    if released:
        up.as_released()
    assert up(site=stack(renamedFrom="blog")) == set()
    assert up.source("site_db") == "blog_data"
    assert [r.name for r in up.graph.of("Volumes")] == ["site"]
    for wrong in ({"site": stack()}, {"shop": stack(renamedFrom="site")}, {"shop": stack(renamedFrom="blgo")}):
        with pytest.raises(pulumi.RunError, match=r"renamedFrom.* blog"):
            up(**wrong)
    assert up(shop=stack(renamedFrom="blog")) == set()


@pytest.mark.parametrize("declared", [{"name": "site_data"}, {"name": "site_data", "external": True}])
def test_a_fixed_name_stays_in_a_renamed_stack(up, declared):
    up(site=stack(compose(declared=declared), renamedFrom="blog"))
    assert up.source("site_db") == "site_data"


def test_two_stacks_cannot_have_the_same_first_name(up):
    with pytest.raises(pulumi.RunError, match="renamedFrom"):
        up(blog=stack(), site=stack(renamedFrom="blog"))


def test_a_stack_that_a_release_recorded_is_removed_with_its_volumes_once(up):
    up.as_released()
    assert up() == {DELETED}
    inputs = up.graph["Volumes blog"].inputs
    assert (inputs["removed_services"], list(inputs["owned"])) == (["blog_db"], ["blog_data"])
    assert up() == set()
    assert up.graph["Volumes blog"].inputs["removed_services"] == ["blog_db"]


@pytest.mark.parametrize("answers", [True, False])
def test_a_rebuild_without_a_data_disk_names_the_volumes(up, answers):
    resources = [
        {"urn": urn, "type": urn.split("::")[2].split("$")[-1], "inputs": {}, **r} for urn, r in up.state.items()
    ]
    (host,) = [r for r in resources if r["urn"].endswith(f":HostState::{ONE}")]
    said = [{"severity": "info#err", "message": f"{ONE}: LOST with its disk: volumes blog_data, by_hand\n"}]
    preview = {"steps": [{"op": "replace", "urn": host["urn"], "oldState": host}], "diagnostics": said * answers}
    (change,) = [c for c in read("prod", preview, {"resources": resources}).changes if c.kind == "volume"]
    assert (change.impact.name, change.names) == ("DATA", ("blog_data", "by_hand")[: 1 + answers])
