"""After a restore or a move without a copy, the jobs whose work the new data lacks run again, or are shown."""

from __future__ import annotations

import time
from unittest import mock

import pytest

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.services import deploy
from proxmox_swarm.swarm.services.drift import live_fields
from proxmox_swarm.swarm.transfer.move import job_choice, jobs
from proxmox_swarm.swarm.transfer.move.request import Request
from tests import golden
from tests.unit.swarm.transfer.backups.saved_shop import SavedShop
from tests.unit.swarm.transfer.backups.test_restore import interrupted
from tests.unit.swarm.transfer.move.test_interruptions import Killed

NET = ["shop_default"]
MIGRATED = "shop_migrate complete on a"
AFTER_RESTORE = "proxmox-swarm.after-restore"


def new_shop(*keys: str, **job) -> SavedShop:
    """Return the application in docs/deploy.md. Its backup is ten hours old, and its migration one hour."""
    shop = SavedShop()
    shop.service("shop_db", "shop_data", networks=NET)
    shop.job("shop_migrate", *keys, **{"networks": NET, **job})
    shop.after = {"shop_migrate": ["shop_db"], "shop_web": ["shop_migrate"]}
    shop.save("shop_data")
    shop.log.clear()
    return shop


def named(shop: SavedShop, name: str) -> Service:
    return shop.engine.service(name)


def notes(shop: SavedShop) -> list[str]:
    return jobs.notes(shop.engine.swarm_inspect(), shop.cluster().before)


def start_task(shop: SavedShop, name: str) -> None:
    shop.tasks(named(shop, name).raw)[-1]["Status"] = {"State": "running"}


def test_a_migration_that_is_newer_than_the_backup_runs_again_after_the_database_has_started() -> None:
    shop, questions = new_shop(), list[str]()
    declared = live_fields(named(shop, "shop_migrate").spec)
    golden.check(shop.restore(confirm=questions.append), "shop_migrate")
    golden.check(questions, "shop_db", "shop_migrate")
    assert (shop.log, shop.unhealthy(), shop.stacks) == (["shop_db", MIGRATED], [], {"shop"})
    assert live_fields(named(shop, "shop_migrate").spec) == declared


def test_a_job_whose_work_is_in_the_backup_is_left_alone() -> None:
    shop = new_shop(hours_ago=11)
    assert not golden.mentions(shop.restore(), "shop_migrate")
    assert (shop.log, notes(shop)) == (["shop_db"], [])


def test_the_oldest_of_several_backups_counts() -> None:
    shop = new_shop(hours_ago=5)
    shop.service("shop_web", "shop_files", networks=NET)
    shop.save("shop_files", hours_ago=2)
    shop.restore()
    assert MIGRATED in shop.log


@pytest.mark.parametrize(
    ("job", "after", "runs"),
    [
        ({"networks": []}, ["shop_db"], True),
        ({"networks": []}, ["shop_api"], True),
        ({"networks": NET}, [], True),
        ({"networks": ["shop_front"]}, [], True),
        ({"networks": ["shop_other"]}, [], False),
        ({"networks": NET, "stack": "wiki"}, [], False),
        ({"networks": NET, "stack": "wiki", "env": ["URL=postgres://shop_db:5432"]}, [], True),
        ({"networks": NET, "stack": "wiki", "env": ["HOST=db"]}, [], True),
        ({"networks": ["wiki"], "stack": "wiki", "env": ["HOST=db"]}, [], False),
        ({"networks": NET, "stack": "staging", "env": ["HOST=db"]}, [], False),
    ],
    ids=[
        *("waits", "waits indirectly", "network", "network indirectly", "other network", "other stack"),
        *("names it", "names its alias", "cannot reach it", "names its own database"),
    ],
)
def test_which_jobs_depend_on_the_data(job: dict, after: list[str], runs: bool) -> None:
    shop = new_shop(**job)
    shop.service("shop_api", networks=[*NET, "shop_front"])
    shop.service("staging_db", stack="staging", networks=["staging_default"])
    shop.after["shop_migrate"] = after
    shop.restore()
    assert (MIGRATED in shop.log) == runs


def test_a_service_that_shares_its_files_with_the_migration_starts_after_it_on_the_new_home() -> None:
    shop = SavedShop()
    shop.service("shop_web", "shop_data")
    shop.job("shop_seed", "shop_data")
    shop.job("shop_tables", "shop_data")
    shop.after = {"shop_web": ["shop_seed"], "shop_seed": ["shop_tables"]}
    shop.save("shop_data")
    shop.restore(to="b")
    assert shop.log[1:] == ["shop_tables complete on b", "shop_seed complete on b", "shop_web"]


def test_a_job_that_nothing_waits_for_is_shown_until_its_command_has_run_it() -> None:
    shop = new_shop(hours_ago=11)
    declared = live_fields(Service(shop.job("shop_import", networks=NET)).spec)
    golden.check_lines(shop.restore(), "proxmox-swarm run shop_import")
    assert (shop.log, shop.unhealthy()) == (["shop_db"], [])
    assert live_fields(named(shop, "shop_import").spec) == declared  # so no deployment runs it
    golden.check(notes(shop), "proxmox-swarm run shop_import")
    with mock.patch("time.time", return_value=time.time() + 8 * 86400):
        assert notes(shop) == []
    jobs.run_again(shop.cluster(), named(shop, "shop_import"))
    assert (shop.log[1:], notes(shop)) == (["shop_import complete on a"], [])


def test_a_one_shot_that_has_completed_is_shown_and_not_started() -> None:
    shop = new_shop(hours_ago=11)
    once = shop.service("shop_once", networks=NET, RestartPolicy={"Condition": "none"})
    shop.tasks(once)[-1].update(
        DesiredState="shutdown", Status={"State": "complete", "Timestamp": "2999-01-01T00:00:00Z"}
    )
    shop.after["shop_web"].append("shop_once")
    golden.check_lines(shop.restore(), "proxmox-swarm run shop_once")
    assert named(shop, "shop_once").spec.raw == once["Spec"] and shop.log == ["shop_once", "shop_db"]


@pytest.mark.parametrize(("value", "is_awaited"), [("run", False), ("skip", True)])
def test_a_label_decides_instead(value: str, is_awaited: bool) -> None:
    shop = new_shop(labels={AFTER_RESTORE: value})
    shop.after["shop_web"] = ["shop_migrate"] * is_awaited
    shop.restore()
    assert (MIGRATED in shop.log, notes(shop)) == (value == "run", [])


def test_skip_jobs_undoes_a_migration_and_no_deployment_repeats_it() -> None:
    shop = new_shop()
    before = named(shop, "shop_migrate").spec
    shop.restore(skip_jobs=True)
    assert (shop.log, named(shop, "shop_migrate").spec, len(notes(shop))) == (["shop_db"], before, 1)


def test_the_restore_job_of_the_backup_stack_never_runs() -> None:
    shop = new_shop(hours_ago=11)
    shop.service("backup_volumes", stack="backup")["Spec"]["Labels"]["proxmox-swarm.backup-agent"] = "1"
    shop.job("backup_restore", "shop_data", stack="backup", labels={AFTER_RESTORE: "run"})
    assert not golden.mentions(shop.restore(), "backup_restore")


def test_a_job_whose_task_was_deleted_with_its_node_runs_again() -> None:
    shop = new_shop()
    job = shop.store.services[named(shop, "shop_migrate").id]
    shop.nodes["a"].tasks.remove(shop.tasks(job)[-1])
    job["UpdatedAt"] = "2999-01-01T00:00:00.123456789Z"
    with mock.patch.object(shop, "_schedule_job"):  # Swarm looks at a job only when it changes.
        chosen = job_choice.choose(shop.cluster().before, Request("prod", "", "", after=shop.after), {"shop_data": 1.0})
    assert [one.name for one in chosen.run] == ["shop_migrate"]


@pytest.mark.parametrize("mode", [{"ReplicatedJob": {"MaxConcurrent": 3, "TotalCompletions": 1}}, {"GlobalJob": {}}])
def test_a_failed_job_stays_due_with_the_later_ones_and_the_services_run(mode: dict) -> None:
    shop = new_shop(mode=mode)
    shop.service("shop_web", "shop_data")
    shop.job("shop_seed", networks=NET)
    shop.after |= {"shop_seed": ["shop_migrate"], "shop_web": ["shop_seed"]}
    declared = live_fields(named(shop, "shop_migrate").spec)
    shop.failing_jobs = {"shop_migrate"}
    with golden.raises(OperationError, "proxmox-swarm run shop_migrate", "proxmox-swarm run shop_seed"):
        shop.restore()
    shop.wait(5)
    assert (shop.unhealthy(), {*shop.running()}) == (["shop_migrate", "shop_seed"], {"shop_db", "shop_web"})
    assert shop.log.count("shop_migrate failed on a") == 1
    shop.failing_jobs = set()
    for name in ("shop_migrate", "shop_seed")[: 1 if "GlobalJob" in mode else 2]:
        with mock.patch("proxmox_swarm.swarm.services.restart.wait"):
            jobs.run_again(shop.cluster(), named(shop, name))
        shop.wait(5)
        assert name not in shop.unhealthy() and shop.log[-1] == f"{name} complete on a"
    assert live_fields(named(shop, "shop_migrate").spec) == declared


def test_a_job_that_takes_too_long_is_left_running() -> None:
    shop = new_shop()
    shop.job_seconds = 30
    with golden.raises(OperationError, "shop_migrate"):
        shop.restore(timeout=10)
    shop.wait(30)
    assert (shop.log[-1], shop.unhealthy()) == (MIGRATED, [])


def test_a_migration_does_not_run_while_its_database_is_down() -> None:
    shop = new_shop()
    shop.on_step = lambda call: setattr(shop, "crashes_on", "a") if call == "install" else None
    with pytest.raises(OperationError):
        shop.restore()
    assert MIGRATED not in shop.log and "shop_migrate" in shop.unhealthy()


def test_no_kill_makes_the_swarm_forget_a_migration() -> None:
    due = 0
    for shop in interrupted(Killed(), new_shop):
        shop.wait(3)
        if shop.data["a", "shop_data"] == "saved" and MIGRATED not in shop.log:
            due += 1
            assert "shop_migrate" in shop.unhealthy()
            shop.restore()
            assert (shop.log[-1], shop.unhealthy()) == (MIGRATED, [])
    assert due


def test_a_deployment_runs_a_job_that_is_due() -> None:
    shop = new_shop(networks=[])
    fields = live_fields(named(shop, "shop_migrate").spec)
    shop.failing_jobs = {"shop_migrate"}
    with pytest.raises(OperationError):
        shop.restore()
    shop.failing_jobs = set()
    golden.check(deploy.observe(shop.swarm, fields, {}).trouble)
    deploy.write(shop.swarm, fields, deadline=shop.swarm.deadline(60), renew=False)[1].wait()
    assert (shop.log[-1], shop.unhealthy()) == (MIGRATED, [])


def test_a_running_job_is_named_in_a_refusal_also_if_it_starts_during_the_download() -> None:
    shop = new_shop()
    shop.on_step = lambda call: start_task(shop, "shop_migrate") if call == "download" else None
    golden.check(shop.refuses(), "shop_migrate", "shop_data")
    shop.on_step = lambda call: pytest.fail("the download has begun") if call == "download" else None
    shop.refuses()
    with golden.raises(OperationError, "shop_migrate"):
        jobs.run_again(shop.cluster(), named(shop, "shop_migrate"))


def test_a_command_of_run_is_named_in_a_refusal() -> None:
    shop = new_shop()
    shop.service("shop_migrate-run-1")["Spec"]["Labels"] = {"proxmox-swarm.run": "shop_migrate"}
    golden.check(shop.refuses(), "shop_migrate-run-1")


def test_a_job_that_waits_for_a_lost_database_does_not_prevent_its_restore() -> None:
    shop = new_shop()
    task = shop.tasks(named(shop, "shop_migrate").raw)[-1]
    task.update(NodeID=shop.nodes["m"].id, Status={"State": "running"})
    shop.world["a"].online = False
    shop.wait(20)
    shop.restore(to="b")
    assert (shop.running(), task["Status"]) == ({"shop_db": "b"}, {"State": "running"})


def test_run_without_a_command_needs_a_job() -> None:
    shop = new_shop(mode={"ReplicatedJob": {"MaxConcurrent": 0, "TotalCompletions": 0}})
    for name in ("shop_db", "shop_migrate"):
        with golden.raises(OperationError, name):
            jobs.run_again(shop.cluster(), named(shop, name))


@pytest.mark.parametrize("mode", ["copy", "empty", "existing"])
def test_a_move_without_a_copy_runs_the_migration_and_shows_other_jobs(mode: str) -> None:
    shop = new_shop(hours_ago=1000)
    shop.job("shop_import", networks=NET, hours_ago=1000)
    shop.put("b", "shop_data", "old")
    output = shop.move("shop_data", mode=mode, after=shop.after)
    assert shop.log == ["shop_db", *[MIGRATED] * (mode != "copy")]
    assert golden.mentions(output, "shop_import") == bool(notes(shop)) == (mode != "copy")
    shop.move("shop_data", mode=mode, after=shop.after)
    assert len(shop.log) == 1 + (mode != "copy")


def test_a_move_that_is_killed_after_the_home_has_changed_leaves_the_migration_due() -> None:
    shop = new_shop()

    def kill(_: str) -> None:
        if shop.homes()["shop_data"] == "b":
            raise Killed

    shop.on_step = kill
    with pytest.raises(Killed):
        shop.move("shop_data", mode="empty", after=shop.after)
    shop.on_step = lambda _: None
    assert "shop_migrate" in shop.unhealthy()
    shop.move("shop_data", mode="empty", after=shop.after)
    assert (shop.log[-1], shop.unhealthy()) == (MIGRATED, [])


def test_a_move_without_a_copy_names_a_running_job_in_a_refusal() -> None:
    shop = new_shop()
    start_task(shop, "shop_migrate")
    golden.check(shop.refused("shop_data", mode="empty"), "shop_migrate")
