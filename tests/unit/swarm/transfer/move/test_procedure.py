"""Which data a move includes, which checks it runs before it stops a service, and which copies it keeps."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from tests import golden
from tests.unit.swarm.transfer.move.shop import GIB, Shop


@pytest.fixture
def shop() -> Shop:
    return Shop()


def test_data_that_belongs_together_moves_and_nothing_else_stops(shop: Shop) -> None:
    shop.add("db", "data", "logs")
    shop.add("shipper", "logs", "/srv/out")
    shop.add("other", "/srv/outside")
    specs = copy.deepcopy(shop.store.services)
    golden.check(shop.move(), "logs", "/srv/out", "db, shipper", without=["/srv/outside"])
    assert shop.running() == {"db": "b", "shipper": "b", "other": "a"}
    copies = {(node, key): text for node in "ab" for key, text in (("data", "x."), ("logs", "x.."), ("/srv/out", "x."))}
    assert shop.data == {**copies, ("a", "/srv/outside"): "x"}
    assert shop.store.services == specs


def test_a_folder_inside_another_is_copied_only_with_that_folder(shop: Shop) -> None:
    shop.add("db", "/srv/app/db")
    shop.add("web", "/srv/app")
    shop.move("/srv/app/db/")
    assert shop.running() == {"db": "b", "web": "b"}
    assert [key for node, key in shop.data if node == "b"] == ["/srv/app"]


@pytest.mark.parametrize("availability", ["active", "pause"])
@pytest.mark.parametrize("policy", [{"Condition": "none"}, {"Delay": 3600e9}, {"MaxAttempts": 1}], ids=str)
def test_a_service_stops_and_starts_once_with_any_restart_policy(shop: Shop, policy: Any, availability: str) -> None:
    shop.add("db", "data", RestartPolicy=policy)
    shop.nodes["a"].spec["Availability"] = availability
    shop.move()
    assert (shop.running(), shop.data["b", "data"]) == ({"db": "b"}, "x.")


def test_a_completed_one_shot_does_not_run_again(shop: Shop) -> None:
    service = shop.add("init", "data", RestartPolicy={"Condition": "none"})
    shop.tasks(service)[0].update(DesiredState="shutdown", Status={"State": "complete"})
    shop.world["a"].containers.clear()
    shop.move()
    assert (len(shop.tasks(service)), shop.homes()) == (1, {"data": "b"})


def test_a_running_one_shot_is_not_stopped(shop: Shop) -> None:
    service = shop.add("init", "data", RestartPolicy={"Condition": "none"})
    service["Spec"].setdefault("Labels", {})["proxmox-swarm.lifetime"] = "one-shot"
    golden.check(shop.refused(), "init on a")


def test_an_earlier_rollback_is_not_a_failure_but_an_update_in_progress_is_refused(shop: Shop) -> None:
    service = shop.add("db", "data")
    service["UpdateStatus"] = {"State": "updating"}
    golden.check(shop.refused(), "db")
    service["UpdateStatus"] = {"State": "rollback_completed"}
    shop.move()
    assert shop.running() == {"db": "b"}


@pytest.mark.parametrize(
    ("template", "word"),
    [
        ({"Placement": {"Constraints": ["node.hostname == a"]}}, "node.hostname == a"),
        ({"Placement": {"Platforms": [{"OS": "linux", "Architecture": "riscv64"}]}}, "linux/riscv64"),
        ({"Resources": {"Reservations": {"MemoryBytes": 1000 * GIB}}}, "memory"),
    ],
    ids=["constraint", "platform", "reservation"],
)
def test_a_target_that_cannot_run_a_service_is_refused(shop: Shop, template: Any, word: str) -> None:
    shop.add("db", "data", **template)
    shop.world.on_call = lambda node, call: None  # The platform would also exclude the fake's own nodes.
    golden.check(shop.refused(), "db", word)
    assert shop.output == []


def test_a_target_that_is_drained_down_or_without_the_image_is_refused(shop: Shop) -> None:
    shop.add("db", "data")
    shop.world.refusals = {"db": (404, "manifest unknown")}
    golden.check(shop.refused(), "manifest unknown")
    shop.nodes["b"].spec["Availability"] = "drain"
    golden.check(shop.refused(), "drain")
    shop.world["b"].online = False
    shop.wait(30)
    golden.check(shop.refused(), "down")


@pytest.mark.parametrize(
    ("node", "disk", "word"),
    [
        ("b", {"free": GIB}, "2.0 GiB"),
        ("b", {"free_entries": 1}, "inodes"),
        ("b", {"mount_points": ["/srv"]}, "mount point"),
        ("a", {"mount_points": ["/srv/nas"]}, "/srv/nas"),
    ],
)
def test_the_disks_are_checked_for_all_data_together(shop: Shop, node: str, disk: Any, word: str) -> None:
    shop.add("db", "data", "/srv")
    shop.disks[node] |= disk
    golden.check(shop.refused(), word)


def test_data_that_is_not_on_a_disk_of_either_node_is_not_copied(shop: Shop) -> None:
    shop.add("db", "data", "/srv/db")
    shop.world["b"].file_systems["/srv"] = "tmpfs"
    golden.check(shop.refused(), "/srv/db", "temporary")
    shop.world["b"].file_systems.clear()
    shop.world["a"].volumes["data"]["Driver"] = "rbd"
    shop.follow(shop.refused())
    assert shop.running() == {"db": "b"}


def test_a_bind_source_that_does_not_move_must_be_on_the_target(shop: Shop) -> None:
    service = shop.add("db", "data")
    for template in (service["Spec"]["TaskTemplate"], shop.tasks(service)[0]["Spec"]):
        template["ContainerSpec"]["Mounts"].append({"Type": "bind", "Source": "/etc/db", "ReadOnly": True})
    shop.put("a", "/etc/db", "config")
    golden.check(shop.refused(), "/etc/db", "missing")
    shop.put("b", "/etc/db", "")
    golden.check(shop.refused(), "/etc/db", "empty")
    shop.put("b", "/etc/db", "config")
    shop.move()
    assert shop.running() == {"db": "b"}


@pytest.mark.parametrize("mode", [{"Replicated": {"Replicas": 2}}, {"Global": {}}, {"ReplicatedJob": {}}], ids=str)
def test_a_service_that_is_not_pinned_to_the_home_is_refused(shop: Shop, mode: Any) -> None:
    shop.add("db", "data")
    shop.add("web", "data", held=False)["Spec"]["Mode"] = mode
    golden.check(shop.refused(), "web")


@pytest.mark.parametrize("node", ["a", "b"])
def test_a_standalone_container_is_refused_unless_it_only_reads_a_parent_folder(shop: Shop, node: str) -> None:
    shop.add("db", "/srv/db")
    shop.container(node, "exporter", "/srv", writes=False)
    shop.container(node, "editor", "/srv")
    golden.check(shop.refused("/srv/db"), "editor", without=["exporter"])


@pytest.mark.parametrize("event", ["container", "write", "cancel"])
def test_a_copy_is_discarded_if_the_source_may_have_changed(shop: Shop, event: str) -> None:
    shop.add("db", "data")
    happen = {
        "container": lambda: shop.container("a", "editor", "data"),
        "write": lambda: shop.put("a", "data", "yz"),
        "cancel": lambda: shop.record(Home("data", "a", copies=("b",))),
    }[event]
    shop.on_step = lambda call: happen() if call == "copy" else None
    with golden.raises(SwarmError, "data"):
        shop.move()
    assert (shop.running()["db"], shop.staged, ("b", "data") in shop.data) == ("a", {}, False)


def test_the_data_returns_with_its_new_writes_if_a_service_fails_on_the_target(shop: Shop) -> None:
    shop.add("db", "data")
    shop.crashes_on = "b"
    with golden.raises(SwarmError, "db", "a"):
        shop.move()
    assert (shop.running(), shop.data["a", "data"], shop.kept("a")) == ({"db": "a"}, shop.data["b", "data"], ["x."])


@pytest.mark.parametrize(("constraint", "labels"), [("node.hostname==b", {}), ("node.labels.db==1", {"db": "1"})])
def test_the_declaration_can_allow_a_target_that_the_live_service_excludes(
    shop: Shop, constraint: str, labels: Any
) -> None:
    shop.nodes["a"].spec["Labels"] = {"db": "1"}
    service = shop.add("db", "data", Placement={"Constraints": ["node.labels.db==1", "node.role==worker"]})
    shop.move(declared={"db": ServiceSpec({}).with_constraints([constraint])}, declared_labels=labels)
    assert shop.running() == {"db": "b"}
    constraints = service["Spec"]["TaskTemplate"]["Placement"]["Constraints"]
    assert constraints == ["node.role==worker", Home("data", "b").constraint]


def test_a_service_that_is_renamed_and_pinned_to_the_target_in_one_edit_can_move(shop: Shop) -> None:
    spec = shop.add("db", "data", Placement={"Constraints": ["node.hostname==a"]})["Spec"]
    template = {**spec["TaskTemplate"], "Placement": {"Constraints": ["node.hostname==b"]}}
    shop.move(declared={"sql": ServiceSpec({**spec, "Name": "sql", "TaskTemplate": template})})
    assert shop.running() == {"db": "b"}


@pytest.mark.parametrize("key", ["data", "/srv/my db"])
def test_a_move_onto_any_earlier_copy_keeps_and_names_that_copy(shop: Shop, key: str) -> None:
    shop.add("db", key)
    shop.move(key, "b")
    shop.move(key, "m")
    golden.check(shop.move(key, "a"), f"{key}.before-move-TIME")
    assert (shop.data["a", key], shop.kept("a")) == ("x...", ["x."])


def test_a_target_folder_that_is_not_from_an_earlier_move_is_not_renamed(shop: Shop) -> None:
    shop.add("db", "/srv/my db")
    shop.put("b", "/srv/my db", "y")
    shop.refused("/srv/my db", mode="empty")
    shop.follow(shop.refused("/srv/my db"))
    assert (shop.running(), shop.data["b", "/srv/my db"]) == ({"db": "b"}, "y")


@pytest.mark.parametrize("state", ["down", "removed"])
@pytest.mark.parametrize(("option", "text", "kept"), [("--empty", "", ["old"]), ("--existing", "old", [])])
def test_a_move_from_an_unavailable_home_needs_empty_or_existing(
    shop: Shop, state: str, option: str, text: str, kept: Any
) -> None:
    shop.add("db", "data")
    shop.put("b", "data", "old")
    shop.world["a"].online = False
    shop.hosts = [host for host in shop.hosts if host.node != "a" or state == "down"]
    golden.check(shop.refused("data", "m", mode="existing"), "missing")
    golden.check(message := shop.refused(), "--empty", "--existing")
    shop.follow(message, option)
    assert (shop.running(), shop.data["b", "data"], shop.kept("b")) == ({"db": "b"}, text, kept)


def test_an_empty_start_copies_the_other_data_and_can_create_a_lost_folder_at_home(shop: Shop) -> None:
    shop.add("db", "data", "/srv/cache")
    shop.move("/srv/cache", mode="empty")
    del shop.data["b", "/srv/cache"], shop.world["b"].folders["/srv/cache"]
    shop.move("/srv/cache", mode="empty")
    assert (shop.data["b", "data"], shop.data["b", "/srv/cache"]) == ("x.", "")


def test_the_advice_for_one_folder_does_not_take_the_other_data_back_to_an_old_copy(shop: Shop) -> None:
    shop.add("db", "data", "/srv/db")
    shop.record(Home("data", "a", copies=("b",)))
    shop.put("b", "data", "old")
    shop.put("b", "/srv/db", "copied manually")
    shop.follow(shop.refused())
    assert (shop.data["b", "data"], shop.data["b", "/srv/db"], shop.kept("b")) == ("x.", "copied manually", ["old"])


def test_a_return_to_an_old_copy_applies_to_all_data_that_belongs_together(shop: Shop) -> None:
    shop.add("db", "data", "journal")
    shop.move()
    shop.move(to="a", mode="existing")
    assert (shop.running(), shop.data["a", "data"], shop.data["a", "journal"]) == ({"db": "a"}, "x.", "x.")


def test_other_data_that_the_home_has_lost_starts_empty_only_on_request(shop: Shop) -> None:
    shop.add("db", "data", "/srv/db")
    shop.world["a"].online = False
    assert "volumes move data " in shop.refused()
    shop.world["a"].online = True
    del shop.data["a", "/srv/db"], shop.world["a"].folders["/srv/db"]
    shop.follow(shop.refused(), "--empty")
    assert (shop.data["b", "data"], shop.data["b", "/srv/db"]) == ("x.", "")


def test_services_without_a_home_get_one_and_move(shop: Shop) -> None:
    shop.add("shipper", "logs", held=False)
    shop.add("db", "data", "logs", held=False)
    shop.move()
    assert (shop.running(), shop.data["b", "logs"]) == ({"db": "b", "shipper": "b"}, "x..")


@pytest.mark.parametrize("node", ["a", "b"])
def test_the_user_chooses_the_copy_if_a_service_runs_outside_its_home(shop: Shop, node: str) -> None:
    shop.put("a", "data", "first")
    shop.put("a", "/srv", "first")
    shop.put("b", "/srv", "")
    shop.record(Home("data", "a"), Home("/srv", "a"))
    service = shop.add("db", "data", "/srv", on="b", held=False)
    shop.follow(shop.refused(), f"--to {node}")
    assert (shop.running(), shop.data["a", "data"]) == ({"db": node}, "first")
    assert shop.homes() == {"data": node, "/srv": node}
    assert homes.is_constrained(Service(service).spec)


def test_one_of_several_homes_is_chosen_with_from_and_never_replaces_another(shop: Shop) -> None:
    shop.add("db", "data")
    shop.put("m", "data", "second")
    shop.record(Home("data", "m", "replica"))
    golden.check(shop.refused(), "a, m", "--from")
    golden.check(shop.refused("data", "m", source="a"), "m")
    for _ in range(2):
        shop.move(source="m")
        assert (shop.running(), shop.data["b", "data"]) == ({"db": "a"}, "second")


def test_data_without_a_home_is_searched_on_all_nodes(shop: Shop) -> None:
    shop.put("a", "shop_data", "x")
    for name in ("shop_dat", "data"):
        golden.check(shop.refused(name, mode="empty"), "shop_data")
    golden.check(shop.refused("shop_data", "a"), "a")
    shop.world["b"].online = False
    golden.check(shop.refused("shop_data", "m"), "b", "--from")
    shop.world["b"].online = True
    shop.put("m", "shop_data", "y")
    golden.check(shop.refused("shop_data"), "m, a", "--from")
    shop.move("shop_data", source="m")
    assert (shop.homes(), shop.data["b", "shop_data"]) == ({"shop_data": "b"}, "y")


def test_a_shared_path_needs_no_move(shop: Shop) -> None:
    for node in "mab":
        shop.put(node, "/mnt/nas", "x")
        shop.world[node].file_systems["/mnt/nas"] = "nfs"
    assert "shared" in shop.refused("/mnt/nas")


def test_stacks_move_stops_no_service(shop: Shop) -> None:
    shop.add("db", "data")
    shop.follow(shop.refused(manual=True))
    assert shop.running() == {"db": "b"}


@pytest.mark.parametrize("home", ["", "a", "b"])
def test_stacks_move_replaces_and_removes_data_only_on_request(shop: Shop, home: str) -> None:
    shop.put("a", "data", "wanted")
    shop.put("b", "data", "other")
    shop.record(*(Home("data", node) for node in home))
    golden.check(shop.refused(manual=True), "--replace")
    shop.move(manual=True, replace=True)
    assert (shop.homes(), shop.data) == ({"data": "b"}, {("a", "data"): "wanted", ("b", "data"): "wanted"})
    shop.move(manual=True, remove_source=True)
    assert not shop.world["a"].volumes


def test_a_repeated_stacks_move_never_replaces_newer_data(shop: Shop) -> None:
    shop.put("a", "data", "old")
    shop.move(manual=True, replace=True)
    shop.put("b", "data", "new")
    shop.move(manual=True, replace=True)
    golden.check(shop.refused(manual=True, replace=True, source="a", remove_source=True), "--existing")
    assert shop.data["b", "data"] == "new" and shop.world["a"].volumes
