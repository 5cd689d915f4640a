"""A container that needs 100 s to stop never gets a second writer, and a running job is never cut short.

The containers log their own start and end to their volume, so the order of the lines shows any overlap.
"""

import json

import pytest

from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, cli, docker, write
from tests.lab.support import kill, until

pytestmark = [pytest.mark.scenario, pytest.mark.long]

NODES = [MANAGER]
SLOW = """
[ $V = bad ] && exit 1
trap 'sleep $STOP; echo end $V >> /data/log; exit 0' TERM; echo start $V >> /data/log; sleep 100000 & wait
"""
JOB = """
trap 'echo stopped $V >> /data/log; exit 1' TERM; echo start $V >> /data/log
until [ -e /data/finish.$V ]; do sleep 1 & wait; done; echo end $V >> /data/log
"""
#: The volumes of the slow services.
SINGLE = ("slow_one", "slow_each")
VOLUMES = (*SINGLE, "slow_slot-1", "slow_slot-2")


def service(script, volume, version, stop=0, **deploy):
    return {
        "image": "busybox:1.37.0",
        "command": ["sh", "-c", script.replace("$", "$$")],
        "environment": {"V": version, "STOP": str(stop)},
        "stop_grace_period": "3m",
        "volumes": [f"{volume}:/data"],
        "deploy": {"endpoint_mode": "dnsrr", "restart_policy": {"delay": "1s"}, **deploy},
    }


def slow(swarm, version, stop, one=None, each=None):
    services = {
        "one": service(SLOW, "one", *(one or (version, stop)), update_config={"failure_action": "rollback"}),
        "slots": service(SLOW, "slot", version, stop, replicas=2),
        "each": service(SLOW, "each", *(each or (version, stop)), mode="global"),
    }
    volumes = {"one": {}, "each": {}, "slot": {"name": "slow_slot-{{.Task.Slot}}"}}
    write(swarm, "slow", {"compose.yaml": json.dumps({"services": services, "volumes": volumes})})


def job(swarm, version):
    services = {"migrate": service(JOB, "db", version, mode="replicated-job", restart_policy={"condition": "none"})}
    write(swarm, "shop", {"compose.yaml": json.dumps({"services": services, "volumes": {"db": {}}})})


def in_volume(swarm, volume, command):
    script = f"cd $(docker volume inspect -f '{{{{.Mountpoint}}}}' {volume}) && {command}"
    return swarm.ssh(ADDRESS[MANAGER], script, check=False).splitlines()


def assert_ran_in_turn(swarm, *versions, volumes=VOLUMES):
    expected = [f"{word} {version}" for version in versions for word in ("start", "end")][:-1]
    assert {volume: in_volume(swarm, volume, "cat log") for volume in volumes} == dict.fromkeys(volumes, expected)


def kill_deploy(swarm, stack, when):
    run = swarm.start("proxmox-swarm", "deploy", stack, "--yes", "--stack", "lab", log=swarm.folder / "killed.log")
    try:
        until(when, 400, "the moment to kill the deployment")
    finally:
        kill(swarm, run.pid, whole_group=True)
        run.wait()


def test_new_tasks_wait_for_a_stop_of_100_s_although_the_timeout_is_shorter(swarm):
    slow(swarm, "1", 100)
    swarm.declare(stacks={"slow": {}})
    swarm.make("up")
    swarm.declare(stacks={"slow": {"timeout": "70s"}})
    slow(swarm, "2", 0)
    plan = json.loads(cli(swarm, "deploy slow --dry-run --json").stdout)["plan"]
    assert ["180 s" in change["words"] for change in plan["changes"] if "slow_one" in change["names"]] == [True], plan
    cli(swarm, "deploy slow --yes")
    assert_ran_in_turn(swarm, "1", "2")
    swarm.up("--refresh", "--expect-no-changes")


def test_a_failed_update_is_rolled_back_also_by_swarm(swarm):
    swarm.declare(stacks={"slow": {}})
    slow(swarm, "2", 0, one=("bad", 0), each=("bad", 0))
    assert swarm.up("--continue-on-error", check=False).returncode
    assert_ran_in_turn(swarm, "1", "2", "2", volumes=SINGLE)


def test_up_finishes_a_deployment_that_was_killed_while_it_waited(swarm):
    slow(swarm, "2", 0, one=("3", 70), each=("3", 70))
    cli(swarm, "deploy slow --yes")
    slow(swarm, "2", 0, one=("4", 0), each=("4", 0))
    running = "service ps slow_one slow_each -f desired-state=running --format {{.CurrentState}}"
    kill_deploy(swarm, "slow", lambda: "Running" not in docker(swarm, running))
    assert cli(swarm, "status", check=False).returncode
    swarm.make("up")
    assert_ran_in_turn(swarm, "1", "2", "2", "3", "4", volumes=SINGLE)


def test_the_previous_version_is_kept_for_a_rollback(swarm):
    cli(swarm, "stacks rollback slow --yes")
    cli(swarm, "stacks rollback slow --yes")
    assert_ran_in_turn(swarm, "1", "2", "2", "3", "4", "3", volumes=SINGLE)


def test_a_removed_service_is_deployed_again(swarm):
    docker(swarm, "service rm slow_one slow_each")
    cli(swarm, "deploy slow --yes")
    assert_ran_in_turn(swarm, "1", "2", "2", "3", "4", "3", "4", volumes=SINGLE)


def test_the_next_deployment_waits_for_the_migration_of_a_killed_one(swarm):
    job(swarm, "1")
    swarm.declare(stacks={"slow": {}, "shop": {}})
    kill_deploy(swarm, "shop", lambda: in_volume(swarm, "shop_db", "cat log"))
    job(swarm, "2")
    in_volume(swarm, "shop_db", "touch finish.2")
    log = swarm.folder / "second.log"
    second = swarm.start("proxmox-swarm", "deploy", "shop", "--yes", "--stack", "lab", log=log)
    try:
        until(lambda: f"shop_migrate on {MANAGER}" in log.read_text() or second.poll() is not None, 400, "it waits")
    finally:
        in_volume(swarm, "shop_db", "touch finish.1")
        second.wait(400)
        print(log.read_text())
    assert (second.returncode, in_volume(swarm, "shop_db", "cat log")) == (0, ["start 1", "end 1", "start 2", "end 2"])


def test_a_job_that_hangs_is_named_with_the_way_out(swarm):
    job(swarm, "3")
    swarm.declare(stacks={"slow": {}, "shop": {"timeout": "30s"}})
    assert cli(swarm, "deploy shop --yes", check=False).returncode
    swarm.declare(stacks={"slow": {}})
    removal = json.loads(cli(swarm, "plan --json", check=False).stdout)["changes"]
    assert [MANAGER in change["words"] for change in removal if change["names"] == ["shop_migrate"]] == [True]
    swarm.declare(stacks={"slow": {}, "shop": {"timeout": "30s"}})
    job(swarm, "4")
    in_volume(swarm, "shop_db", "touch finish.4")
    plan = json.loads(cli(swarm, "deploy shop --dry-run --json").stdout)["plan"]["changes"]
    assert any(MANAGER in change["words"] for change in plan if change["names"] == ["shop_migrate"]), plan
    refused = cli(swarm, "deploy shop --yes", check=False)
    assert refused.returncode and "`docker service rm shop_migrate`" in refused.stdout + refused.stderr
    assert in_volume(swarm, "shop_db", "tail -1 log") == ["start 3"]
    docker(swarm, "service rm shop_migrate")
    cli(swarm, "deploy shop --yes")
    assert in_volume(swarm, "shop_db", "tail -3 log") == ["stopped 3", "start 4", "end 4"]
