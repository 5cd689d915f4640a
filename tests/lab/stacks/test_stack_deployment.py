"""Deploying stacks with `pulumi up`: the scope of a change, error messages, and recovery by the next run."""

from __future__ import annotations

import json
import os
import re
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, VM_ID
from tests.lab.stacks.shop import MANAGER, PRIVATE, TOKEN, Shop, fields_in
from tests.lab.support import until

WORKERS = ("docker-infra-1", "docker-infra-2")
#: The account of the private registry: robot, letmein.
ACCOUNT = "robot:$2b$04$wv8jV3zPqlGpMQoZFzlm1eAnlFYOgNzQ9rro2QsMdtiGfFzSWlG32"


@pytest.fixture(scope="module")
def shop(clusters: ClusterFactory) -> Iterator[Shop]:
    swarm = clusters.project([MANAGER, *WORKERS])
    found = Shop(swarm)
    swarm.make("up")
    yield found


def changed(shop: Shop) -> dict[str, str]:
    """Run a preview, and return the updated fields or else the operation for each changed resource."""
    return fields_in(shop.swarm.pulumi("preview", "--stack", "lab").stdout)


def test_a_stack_runs_with_its_network_its_secret_and_the_project_s_files(shop: Shop) -> None:
    assert shop.replicas() == "3/3"
    assert until(shop.page, 30, "the page") == "open\n"
    node = next(iter(shop.swarm.tasks("shop_web", ADDRESS[MANAGER]).values()))
    inside = "docker exec $(docker ps -qf name=shop_web | head -1) cat /run/secrets/shop_token"
    assert re.fullmatch("[A-Za-z0-9]{32}", shop.swarm.ssh(ADDRESS[node], inside))
    assert changed(shop) == {}


def test_a_one_line_change_updates_one_field_of_one_service(shop: Shop) -> None:
    shop.web["environment"]["COLOUR"] = "green"
    shop.declare()
    helpers = shop.swarm.tasks("shop_helper", ADDRESS[MANAGER])
    assert fields_in(shop.swarm.up().stdout) == {"shop_web": "~env"}
    assert "COLOUR=green" in shop.container()["Env"]
    assert shop.swarm.tasks("shop_helper", ADDRESS[MANAGER]) == helpers, "the other service is not touched"


def test_a_policy_violation_also_blocks_vm_changes_in_the_same_up(shop: Shop) -> None:
    """This also holds without a preview. The CPU change would otherwise drain and power-cycle the nodes."""
    shop.declare(policy={"limits": "refuse"}, pools={"default": {"cpu": 3}})
    assert "no memory limit" in shop.swarm.refused()
    shop.declare()
    assert changed(shop) == {}


def test_a_changed_file_of_the_project_reaches_the_containers(shop: Shop) -> None:
    (shop.folder / "www" / "index.html").write_text("closed\n")
    assert fields_in(shop.swarm.up().stdout)["shop_web"] == "~configs"
    assert until(shop.page, 30, "the page") == "closed\n"


def test_a_changed_secret_causes_a_rolling_update_and_its_old_version_is_removed(shop: Shop) -> None:
    before = shop.on_manager("docker secret ls --format '{{.Name}}'").split()
    shop.set_secret(TOKEN)
    with ThreadPoolExecutor(1) as thread:
        run = thread.submit(shop.swarm.up)
        fewest = 3
        while not run.done():
            fewest = min(fewest, len(shop.swarm.tasks("shop_web", ADDRESS[MANAGER])))
            time.sleep(0.3)
        run.result()
    after = shop.on_manager("docker secret ls --format '{{.Name}}'").split()
    assert len(before) == len(after) == 1
    assert before != after
    assert fewest >= 2, "one after the other"
    for node in set(shop.swarm.tasks("shop_web", ADDRESS[MANAGER]).values()):
        read = "for c in $(docker ps -qf name=shop_web); do docker exec $c cat /run/secrets/shop_token; echo; done"
        assert set(shop.swarm.ssh(ADDRESS[node], read).split()) == {TOKEN}
    state = (shop.swarm.folder / "state" / ".pulumi" / "stacks" / "swarm" / "lab.json").read_text()
    assert TOKEN not in state


def test_manual_service_changes_are_detected_and_reverted(shop: Shop) -> None:
    shop.on_manager("docker service scale -d shop_web=1 && docker service rm shop_helper")
    shop.swarm.refresh()
    assert fields_in(shop.swarm.up().stdout) == {"shop_web": "~replicas", "shop_helper": "created"}
    assert shop.replicas() == "3/3"
    assert len(shop.swarm.tasks("shop_helper", ADDRESS[MANAGER])) == 1


def test_a_missing_image_fails_with_the_reason_and_the_next_up_recovers(shop: Shop) -> None:
    valid_image = shop.web["image"]
    shop.web["image"] = "busybox:0.0.0-none"
    before = shop.swarm.tasks("shop_web", ADDRESS[MANAGER])
    shop.declare()
    started = time.monotonic()
    reason = shop.swarm.up(check=False).stdout
    assert time.monotonic() - started < 150
    assert re.search(r"service shop_web: .*busybox:0.0.0-none", reason), reason
    assert shop.swarm.tasks("shop_web", ADDRESS[MANAGER]) == before
    shop.web["image"] = valid_image
    shop.declare()
    shop.swarm.up()
    assert shop.replicas() == "3/3"


@pytest.fixture
def private_registry(shop: Shop) -> Iterator[None]:
    """A registry that requires a login, for the duration of one test."""
    folder = shop.swarm.folder / "private"
    folder.mkdir()
    (folder / "accounts").write_text(ACCOUNT + "\n")
    config = {
        "version": 0.1,
        "storage": {"filesystem": {"rootdirectory": str(shop.swarm.folder / "registry")}},
        "http": {"addr": PRIVATE},
        "auth": {"htpasswd": {"realm": "lab", "path": str(folder / "accounts")}},
    }
    (folder / "config.yml").write_text(json.dumps(config))
    running = shop.swarm.open("docker-registry", "serve", str(folder / "config.yml"))
    try:
        yield
    finally:
        running.terminate()
        running.wait()


def test_a_private_image_is_pulled_only_with_a_registry_login(shop: Shop, private_registry: None) -> None:
    before = shop.web["image"]
    shop.web["image"] = f"{PRIVATE}/library/busybox:1.37.0"
    shop.declare()
    output = shop.swarm.up(check=False).stdout
    assert re.search(r"service shop_web: .*(no basic auth credentials|unauthorized|authentication required)", output), (
        output
    )
    login = {PRIVATE: {"username": "robot", "password": "registry_password"}}
    shop.declare(secrets={"registry_password": "letmein"}, registries=login)
    shop.swarm.up()
    assert shop.replicas() == "3/3"
    assert shop.container()["Image"].startswith(PRIVATE)
    shop.web["image"] = before  # applied with the next test's change


def test_a_killed_deployment_is_finished_by_the_next_up(shop: Shop) -> None:
    before = shop.container()["Env"]
    shop.web["environment"]["COLOUR"] = "red"
    shop.declare()
    running = shop.swarm.start("make", "--silent", "up", log=shop.swarm.folder / "killed.log")
    until(lambda: "COLOUR=red" in shop.container()["Env"], 120, "the new spec")
    os.killpg(running.pid, signal.SIGKILL)
    running.wait()
    shop.swarm.make("up")
    assert shop.replicas() == "3/3"
    assert shop.container("PreviousSpec")["Env"] == before, "the rollback spec is kept"
    assert changed(shop) == {}


def test_a_deployment_completes_although_a_node_is_lost(shop: Shop) -> None:
    before = shop.container()["Env"]
    shop.web["environment"]["COLOUR"] = "grey"
    shop.declare(timeout="4m")  # the managers take half a minute to mark a node as down
    # Block task starts on the node, so that the update's task is still starting when the node is lost.
    shop.swarm.ssh(ADDRESS[WORKERS[1]], "systemctl kill --signal=STOP containerd")
    with ThreadPoolExecutor(1) as thread:
        run = thread.submit(shop.swarm.up)
        until(lambda: "COLOUR=grey" in shop.container()["Env"], 120, "the new spec")
        shop.swarm.faults.crash(VM_ID[WORKERS[1]])
        try:
            run.result()
            placed = shop.swarm.tasks("shop_web", ADDRESS[MANAGER])
            assert len([node for node in placed.values() if node != WORKERS[1]]) == 3
            assert shop.container("PreviousSpec")["Env"] == before, "the rollback spec is kept"
        finally:
            shop.swarm.power_on(VM_ID[WORKERS[1]])


def test_a_deployment_succeeds_with_an_unreachable_node_excluded(shop: Shop) -> None:
    def is_ready() -> bool:
        return shop.swarm.summary()[-1][1] == "Ready"

    until(is_ready, 90, "the node that was lost")
    shop.swarm.faults.cut(VM_ID[WORKERS[1]])
    try:
        until(lambda: not is_ready(), 90, "a node is down")
        shop.web["environment"]["COLOUR"] = "white"
        shop.declare()
        output = shop.swarm.make("up", f"EXCLUDE={WORKERS[1]}").stdout
        assert re.search(f"^(away|excluded) .*{WORKERS[1]}", output, re.MULTILINE), output
        assert "COLOUR=white" in shop.container()["Env"]
        placed = shop.swarm.tasks("shop_web", ADDRESS[MANAGER])
        assert len([node for node in placed.values() if node != WORKERS[1]]) == 3
    finally:
        shop.swarm.faults.mend(VM_ID[WORKERS[1]])
    until(is_ready, 90, "the disconnected node")
    assert "no change" in shop.swarm.make("up").stdout


def test_services_and_stacks_that_are_no_longer_declared_are_removed(shop: Shop) -> None:
    del shop.compose["services"]["helper"]
    shop.declare()
    shop.swarm.up()
    assert shop.on_manager("docker service ls --format '{{.Name}}'").split() == ["shop_web"]
    shop.swarm.declare()
    shop.swarm.up()
    left = "docker service ls -q; docker secret ls -q; docker config ls -q; docker network ls -qf name=shop"
    assert shop.on_manager(left) == ""
