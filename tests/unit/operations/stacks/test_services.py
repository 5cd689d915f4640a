"""`logs`, `shell` and `volumes`: which services a name means, and which nodes are asked."""

from datetime import UTC, datetime

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks.logs import find_sources, parse_since
from proxmox_swarm.operations.stacks.lookup import UnknownName
from proxmox_swarm.operations.stacks.shell import exec_command, find_container
from proxmox_swarm.operations.stacks.volumes import list_volumes
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import STACK
from tests.unit.operations.stacks.cluster import cluster  # noqa: F401

DATA = {"Image": "db", "Mounts": [{"Type": "volume", "Source": "shop_data", "Target": "/data"}]}


@pytest.fixture
def site(cluster):  # noqa: F811
    cluster.add("shop_web", {"d": 1, "e": 1})
    cluster.add("shop_db", {"e": 1}, ContainerSpec=DATA)
    cluster.add("blog_web", {"b": 1})
    cluster.warnings = []
    cluster.sources = lambda *names: find_sources(cluster.declared, names, cluster.warnings.append)
    return cluster


def names(targets):
    return "".join(sorted(target.node for target in targets))


def switch_off(site, nodes, seconds=60):
    for node in nodes:
        site.world[node].online = False
    site.world.pass_time(seconds)


@pytest.mark.parametrize(
    ("typed", "services", "nodes"),
    [
        (["shop"], ["shop_db", "shop_web"], "de"),
        (["db"], ["shop_db"], "e"),
        (["blog_web", "db"], ["blog_web", "shop_db"], "be"),
    ],
)
def test_logs_are_read_where_the_named_services_have_tasks(site, typed, services, nodes):
    found = site.sources(*typed)
    assert (found.services, names(found.nodes), names([*found.nodes, *found.later])) == (services, nodes, "abcde")


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("web", ("blog_web", "shop_web")),
        ("shpo", ("shop",)),
        ("bd", ("blog", "blog_web", "shop", "shop_db", "shop_web")),
        ("shop_gone", ()),
        ("wiki", ()),
    ],
)
def test_a_wrong_name_gets_suggestions(site, typed, offered):
    with pytest.raises(UnknownName) as wrong:
        site.sources(typed)
    assert wrong.value.candidates == offered
    assert all(name in str(wrong.value) for name in (typed, *offered))


def test_logs_need_neither_the_first_manager_nor_a_node_that_is_down(site):
    switch_off(site, "ad")
    found = site.sources("shop")
    assert (names(found.nodes), [notice.node for notice in found.skipped], site.warnings) == ("e", ["d"], [])


def test_without_a_quorum_all_nodes_are_asked_for_logs(site):
    switch_off(site, "ab")
    found = site.sources("shop_web")
    assert (found.services, names(found.nodes), len(site.warnings)) == (["shop_web"], "abcde", 1)


@pytest.mark.parametrize(
    ("text", "ago"), [("90s", 90), ("1h30m", 5400), ("2d", 172800), ("2026-01-01T13:00+02:00", 3600)]
)
def test_since_accepts_durations_and_timestamps(text, ago):
    now = datetime(2026, 1, 1, 12, tzinfo=UTC).timestamp()
    assert parse_since(text, now) == (now - ago) * 1e9


@pytest.mark.parametrize("text", ["", "10", "yesterday", "1w", "-5m"])
def test_since_refuses_other_text(text):
    with pytest.raises(CommandError, match="--since"):
        parse_since(text, 0)


@pytest.mark.parametrize(
    ("name", "options", "chosen"),
    [
        ("shop_web", {}, "shop_web.1 on d"),
        ("shop_web", {"replica": 2}, "shop_web.2 on e"),
        ("shop_web", {"node": "e"}, "shop_web.2 on e"),
        ("blog", {}, "blog_web.1 on b"),
    ],
)
def test_shell_chooses_a_container(site, name, options, chosen):
    assert str(find_container(site.declared, name, **options)) == chosen


@pytest.mark.parametrize("seconds", [0, 60])
def test_shell_skips_an_offline_node(site, seconds):
    switch_off(site, "d", seconds)
    assert find_container(site.declared, "shop_web").target.node == "e"


def test_shell_errors_list_the_candidates_or_the_task_failure(site):
    with pytest.raises(UnknownName) as several:
        find_container(site.declared, "shop")
    assert several.value.candidates == ("shop_db", "shop_web")
    with pytest.raises(CommandError, match=r"shop_web\.1 on d, shop_web\.2 on e"):
        find_container(site.declared, "shop_web", replica=3)
    site.world.node_of(site.world["b"]).tasks[0]["Status"].update(State="failed", Err="exit-42")
    with pytest.raises(CommandError, match="exit-42"):
        find_container(site.declared, "blog")


@pytest.mark.parametrize("terminal", [False, True])
def test_shell_passes_the_command_to_the_container_unchanged(site, terminal):
    container = find_container(site.declared, "db")
    words = exec_command(container, ["echo", "a b", "--tty"], terminal=terminal)
    assert words[-4:] == [container.id, "echo", "a b", "--tty"]
    assert ("--tty" in words[:-4], "--interactive" in words) == (terminal, True)


def volume(stack="shop", **more):
    return {"Driver": "local", "Labels": {STACK: stack}, **more}


def container(service, *keys):
    used = [{"Type": "bind", "Source": key} if key[0] == "/" else {"Type": "volume", "Name": key} for key in keys]
    labels = {"com.docker.swarm.service.name": service}
    return {"Labels": labels, "Names": ["/x"], "Mounts": [{**mount, "Destination": "/data"} for mount in used]}


def test_a_volume_that_binds_a_local_folder_is_local(site):
    site.world["e"].file_systems = {"/mnt/nas": "nfs4"}
    for name, path in (("db", "/srv/db"), ("media", "/mnt/nas/media")):
        site.world["e"].volumes[name] = volume(Options={"type": "none", "o": "bind", "device": path})
    assert [(one.name, one.local) for one in list_volumes(site.declared).volumes] == [("db", True), ("media", False)]


def test_the_backup_stacks_unused_volume_is_listed_only_if_it_has_files(site):
    name = "backup_repository_none"
    mount = {"Type": "volume", "Source": name, "Target": "/repository"}
    site.add("backup_volumes", {"d": 1, "e": 1}, ContainerSpec={"Mounts": [mount], "Env": ["RESTIC_REPOSITORY=s3:a/b"]})
    for node in "de":
        site.world[node].volumes[name] = volume("backup", empty=node == "d")
    assert [(one.name, one.node) for one in list_volumes(site.declared).volumes] == [(name, "e")]


def test_paths_are_listed_with_their_storage_home_and_copies(site):
    known = [Home("/srv/db", "e"), Home("far", "c"), Home("lost", "e"), Home("old", "z"), Home("unused", "e")]
    world, service = site.world, site.add("shop_files", {"e": 1})
    service["Spec"] = homes.with_constraints(ServiceSpec(service["Spec"]), known[:-1]).raw
    homes.write(world.engine(world.target("a")), known, world.targets(*"abcde"), Deadline.after(9, world.clock))
    job = site.add("shop_job", {}, ContainerSpec={"Mounts": [{"Type": "bind", "Source": "/srv/db"}]})
    job["Spec"]["Mode"] = {"ReplicatedJob": {}}
    for node in "bde":
        world[node].folders = {"/srv/db": node != "b"}
    world["e"].file_systems = {"/srv": "data"}
    world["e"].containers = [container("shop_files", "/srv/db", "/var/run/docker.sock")]
    switch_off(site, "c")
    found = list_volumes(site.declared)
    assert [(v.name, v.node, v.location.place, v.state, v.home, v.copies) for v in found.volumes] == [
        ("/srv/db", "d", "boot-disk", "left-behind", "e", ("e",)),
        ("/srv/db", "e", "data-disk", "in-use", "e", ("d",)),
    ]
    assert {h.key: why for h, why in found.absent.items()} == {
        "far": "unreachable",
        "lost": "missing",
        "old": "removed",
    }


def test_volumes_are_listed_with_their_users_while_a_node_is_offline(site):
    site.world["e"].volumes = {"shop_data": volume(size=7), "own": volume("")}
    site.world["e"].containers = [container("shop_db", "shop_data"), container("", "own")]
    site.world["d"].volumes = {"shop_data": volume(size=3)}
    site.world["b"].volumes = {"wiki_data": volume("wiki"), "shop_old": volume()}
    switch_off(site, "a")
    found = list_volumes(site.declared)
    assert [(v.name, v.node, v.size, v.state, v.users, v.elsewhere) for v in found.volumes] == [
        ("own", "e", None, "in-use", ("container x",), ()),
        ("shop_data", "d", 3, "left-behind", ("shop_db",), ("e",)),
        ("shop_data", "e", 7, "in-use", ("shop_db",), ()),
        ("shop_old", "b", None, "left-behind", (), ()),
        ("wiki_data", "b", None, "stack-down", (), ()),
    ]
    assert list(found.offline) == ["a"]


@pytest.mark.parametrize(("off", "state"), [("", "idle"), ("ab", "unknown")])
def test_a_volume_that_may_be_needed_is_not_reported_as_left_behind(site, off, state):
    site.world["e"].volumes = {"shop_data": volume()}
    switch_off(site, off)
    assert [one.state for one in list_volumes(site.declared).volumes] == [state]
