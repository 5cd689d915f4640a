"""The life of a stack with the default settings, on a manager and a worker on two hosts. Each test is one step."""

import json

import pytest

from tests.lab.leaks import leaks
from tests.lab.project import ADDRESS
from tests.lab.stacks.shop import MANAGER, TOKEN, Shop, fields_in
from tests.lab.support import assert_healthy, until

pytestmark = [pytest.mark.end_to_end, pytest.mark.scenario]

WORKER, WORKERS_HOST = "docker-infra-2", "pve02"


@pytest.fixture(scope="module")
def shop(clusters):
    swarm = clusters.project([MANAGER, WORKER])
    shop = Shop(swarm, proxmox={"protect": None})
    # The helper fetches the page, so it must not be on the host that goes offline.
    shop.compose["services"]["helper"]["deploy"]["placement"] = {"constraints": ["node.role == manager"]}
    shop.declare()
    return shop


def tasks(shop, service="shop_web"):
    return shop.swarm.tasks(service, ADDRESS[MANAGER])


def secrets_in_containers(shop):
    read = "for c in $(docker ps -qf name=shop_web); do docker exec $c cat /run/secrets/shop_token; echo; done"
    return {value for node in set(tasks(shop).values()) for value in shop.swarm.ssh(ADDRESS[node], read).split()}


def status(shop):
    done = shop.swarm.run("proxmox-swarm", "status", "--json", check=False)
    assert json.loads(done.stdout)
    return done.returncode


def test_a_stack_with_a_secret_a_config_and_a_network_serves_its_page(shop):
    shop.swarm.make("up")

    assert shop.replicas() == "3/3"
    assert set(tasks(shop).values()) == {MANAGER, WORKER}
    assert until(shop.page, 30, "the page") == "open\n"
    assert [len(value) for value in secrets_in_containers(shop)] == [32]
    assert status(shop) == 0


def test_a_one_line_change_updates_one_field(shop):
    helper = tasks(shop, "shop_helper")
    shop.web["environment"]["COLOUR"] = "green"
    shop.declare()

    plan = shop.swarm.run("proxmox-swarm", "plan").stdout
    assert "shop_web" in plan and "shop_helper" not in plan, plan
    assert fields_in(shop.swarm.up().stdout) == {"shop_web": "~env"}

    assert "COLOUR=green" in shop.container()["Env"]
    assert shop.on_manager("docker service inspect -f '{{.UpdateStatus.State}}' shop_web").strip() == "completed"
    assert tasks(shop, "shop_helper") == helper


def test_a_secret_is_rotated(shop):
    before = shop.on_manager("docker secret ls -q").split()
    shop.set_secret(TOKEN)

    output = shop.swarm.up("--diff").stdout

    assert secrets_in_containers(shop) == {TOKEN}
    after = shop.on_manager("docker secret ls -q").split()
    assert len(after) == 1 and after != before
    assert leaks(output.encode() + json.dumps(shop.swarm.state()).encode(), TOKEN.encode()) == []


def test_a_bad_image_is_explained_and_repaired(shop):
    good, bad = shop.web["image"], "busybox:0.0.0-none"
    before = tasks(shop)
    shop.web["image"] = bad
    shop.declare()

    failed = shop.swarm.up(check=False)

    assert failed.returncode != 0
    errors = failed.stdout.partition("Diagnostics:")[2]
    assert "shop_web" in errors and bad in errors, failed.stdout
    assert shop.container()["Image"].startswith(good)
    assert tasks(shop) == before

    shop.web["image"] = good
    shop.declare()
    shop.swarm.make("up")
    assert shop.replicas() == "3/3"
    assert shop.container()["Image"].startswith(good)


def test_up_works_while_a_host_is_offline(shop):
    swarm = shop.swarm
    worker = swarm.nodes()[WORKER]["ID"]
    swarm.faults.add("host-down", host=WORKERS_HOST)
    until(lambda: swarm.nodes()[WORKER]["Status"]["State"] == "down", 120, "the worker is down")
    assert status(shop) != 0
    (shop.folder / "www" / "index.html").write_text("closed\n")

    output = swarm.make("up").stdout

    assert WORKERS_HOST in output
    assert until(shop.page, 30, "the page") == "closed\n"

    swarm.faults.host_up(WORKERS_HOST)
    until(lambda: swarm.nodes()[WORKER]["Status"]["State"] == "ready", 120, "the worker is back")
    swarm.make("up")
    assert_healthy(swarm, managers=1)
    assert swarm.nodes()[WORKER]["ID"] == worker


def test_forget_host_removes_a_permanently_lost_host(shop):
    swarm = shop.swarm
    swarm.faults.add("host-lost", host=WORKERS_HOST)
    until(lambda: swarm.nodes()[WORKER]["Status"]["State"] == "down", 120, "the worker is down")

    swarm.names.remove(WORKER)
    shop.declare()
    swarm.run("proxmox-swarm", "forget-host", WORKERS_HOST, "--yes")
    swarm.make("up")

    assert_healthy(swarm, managers=1)
    until(lambda: list(tasks(shop).values()) == [MANAGER] * 3, 60, "all tasks on the manager")
