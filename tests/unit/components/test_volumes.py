"""The volume effects and resources that the program produces when a declaration changes."""

import json

import pulumi
import pytest

from proxmox_swarm.common import effects
from proxmox_swarm.components.docker_stacks import volumes
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.state import State
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine.node_view import Node
from tests.unit.components.graph import run_main, stack_config
from tests.unit.swarm.fake.world import World

ONE, TWO = "docker-app-1", "docker-app-2"


def compose(node=ONE, service="db", volume="data", declared=None, **deploy):
    deploy |= {"placement": {"constraints": [f"node.hostname == {node}"]}} if node else {}
    body = {"image": "db:1", "volumes": [f"{volume}:/data"], "deploy": deploy}
    return {"services": {service: body}, "volumes": {} if "/" in volume else {volume: declared or {}}}


def stack(content=None, **keys):
    return {"file": content or compose(), **keys}


class Runs:
    """Runs the program, each time on the state of the previous run."""

    def __init__(self, folder, monkeypatch):
        self.folder, self.state, self.logged, self.surveys = folder, {}, [], 0
        #: The volumes of each reachable node.
        self.disks = {name: [] for name in json.loads(stack_config()["swarm:nodes"])}
        monkeypatch.setattr("proxmox_swarm.proxmox.endpoint.first_answering", lambda endpoints: endpoints[0])
        monkeypatch.setattr(volumes, "_survey", self._survey)
        self.effects = folder / "effects"
        monkeypatch.setenv(effects.VARIABLE, str(self.effects))
        for function, severity in (("warn", "warning"), ("info", "info")):
            monkeypatch.setattr(pulumi.log, function, lambda text, *_, s=severity: self.logged.append((s, text)))

    def _survey(self, *_):
        self.surveys += 1
        if not self.disks:
            return None
        world, known, services = World(list(self.disks)), [], {}
        for node, names in self.disks.items():
            world[node].volumes = {name: {"Driver": "local"} for name in names if name[0] != "/"}
            world[node].folders = {name: True for name in names if name[0] == "/"}
        for name, service in State.from_invoke({"outputs": self.state}).services.items():
            known += (held := [homes.Home(key, node) for key, node in service.homes.items()])
            services[name] = homes.with_constraints(recorded_spec(service.outputs), held)
        nodes = {name: Node({"Spec": {}, "Status": {"State": "ready"}}) for name in self.disks}
        return Survey(services, [], nodes, known, world.targets(*self.disks), world)

    def __call__(self, **stacks):
        """The plan's entries for volumes: name, impact and outcome."""
        for name, declared in stacks.items():
            (file := self.folder / f"{name}.json").write_text(json.dumps(declared["file"]))
            stacks[name] = {**declared, "file": str(file)}
        config = stack_config() | {"swarm:stacks": json.dumps(stacks)}
        self.effects.write_text("")
        self.logged.clear()
        self.surveys = 0
        self.graph = run_main(config, state=self.state)
        kinds = ("Service", "Volumes", "Member", "HostState")
        earlier = self.state
        self.state = {r.urn: {"outputs": dict(r.inputs)} for r in self.graph.resources.values() if r.kind in kinds}
        for service in self.graph.of("Service"):
            proposed = {home["key"]: home["node"] for home in service.inputs.get("data") or ()}
            self.state[service.urn]["outputs"]["homes"] = (
                proposed if self.surveys else earlier[service.urn]["outputs"]["homes"]
            )
        found = effects.recorded(self.effects.read_text())
        self.text = "\n".join(map(str, found))
        return {(e.name, e.impact.name.lower(), e.text.split()[0]) for e in found if e.kind in ("volume", "path")}

    def as_released(self):
        """Convert the state to the released format: no Volumes resource, and the setting in each service."""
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


def test_a_new_volume_is_reported_once_and_no_node_is_queried_without_a_change(up):
    assert up.first == {("blog_data", "new", "starts")}
    assert "Volumes blog" in up.graph.direct("Service blog_db")
    assert (up(blog=stack()), up.surveys) == (set(), 0)


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        (compose(mode="global"), set()),
        (compose(service="sql"), set()),
        (compose(node=TWO, replicas=2), {LEFT, ("blog_data", "data", "starts")}),
        (compose(node=None), set()),
        (compose(volume="/srv/db"), {LEFT, ("/srv/db", "data", "starts")}),
        (compose(node=None, replicas=2), {("blog_data", "data", "may")}),
        (compose(node=None, mode="global"), {("blog_data", "new", "starts")}),
        (compose(volume="files"), {LEFT, ("blog_files", "data", "starts")}),
        ({"services": {"web": {"image": "web:1"}}}, {LEFT}),
    ],
    ids=[
        "mode",
        "service renamed",
        "replicas moved",
        "unpinned",
        "bind mount",
        "unpinned replicas",
        "everywhere",
        "volume renamed",
        "service removed",
    ],
)
def test_a_service_change_reports_its_effects_on_volumes(up, changed, expected):
    assert up(blog=stack(changed, removeVolumes=True)) == expected


def test_removing_a_stack_deletes_its_former_volumes_too(up):
    up(blog=stack(compose(volume="files"), removeVolumes=True))
    assert up() == {DELETED, ("blog_files", "data", "deleted")}
    assert {severity for severity, text in up.logged if "blog_data" in text} == {"warning"}


def test_removing_a_stack_keeps_its_volumes_once_remove_volumes_is_off(up):
    up(blog=stack())
    assert up() == {LEFT}


def test_another_stack_takes_a_volume_over_by_its_name(up):
    assert up(site=stack(compose(declared={"name": "blog_data"}))) == set()


def test_the_declaration_is_used_when_nodes_are_unreachable(up):
    up.disks.clear()
    assert up(blog=stack(compose(node=TWO, replicas=2))) == {LEFT, ("blog_data", "data", "starts")}


@pytest.mark.parametrize("reachable", [True, False])
def test_a_constraint_that_excludes_the_home_is_refused(up, reachable):
    if not reachable:
        up.disks.clear()
    with pytest.raises(pulumi.RunError, match=f"volumes move blog_data --to {TWO} --stack prod"):
        up(blog=stack(compose(node=TWO)))


def test_new_data_is_proposed_for_a_node_with_a_data_disk(up):
    up(blog=stack(), shop=stack(compose(node=None)))
    (home,) = up.graph["Service shop_db"].inputs["data"]
    assert up.graph[f"HostState {home['node']}"].inputs["disk"]
    assert f"starts empty on {home['node']} for" in up.text


def test_replicas_on_a_bind_mount_get_a_warning(up):
    up(blog=stack(), shop=stack(compose(node=None, volume="/srv/pg", replicas=2)))
    assert any(level == "warning" and text.startswith("shop_db") and "/srv/pg" in text for level, text in up.logged)


def test_renaming_a_stack_without_renamed_from_gives_a_hint(up):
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
def test_an_explicit_volume_name_is_kept_in_a_renamed_stack(up, declared):
    up(site=stack(compose(declared=declared), renamedFrom="blog"))
    assert up.source("site_db") == "site_data"


def test_renamed_from_cannot_name_a_declared_stack(up):
    with pytest.raises(pulumi.RunError, match="renamedFrom"):
        up(blog=stack(), site=stack(renamedFrom="blog"))


def test_a_stack_that_a_release_recorded_is_removed_with_its_volumes_once(up):
    up.as_released()
    assert up() == {DELETED}
    inputs = up.graph["Volumes blog"].inputs
    assert (inputs["removed_services"], list(inputs["owned"])) == (["blog_db"], ["blog_data"])
    assert up() == set()
    assert up.graph["Volumes blog"].inputs["removed_services"] == ["blog_db"]
