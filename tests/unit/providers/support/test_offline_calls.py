"""Pulumi's calls for a resource whose worker may be offline."""

from __future__ import annotations

import pytest
from pulumi.dynamic import CreateResult, ReadResult, UpdateResult

from proxmox_swarm.common.errors import CommandFailed, Unreachable
from proxmox_swarm.host import presence
from proxmox_swarm.providers.support import provider_run
from proxmox_swarm.providers.support.provider import Provider

OFF = Unreachable("connecting by SSH", cause="no answer", hint="")
AT = {"node": "ida", "address": "192.0.2.9", "user": "pi", "host_key": "key", "ssh_port": "22"}
OLD = {**AT, "may_be_offline": "true", "value": 1}
NEW = {**OLD, "value": 2}


class Robot(Provider):
    """Records the calls that reach it."""

    watched = ("value",)
    on, failure, goes_off = True, None, False

    def _step(self, name):
        self.calls.append(name)
        self.on = not self.goes_off
        if self.failure:
            raise self.failure

    def on_create(self, props):
        self._step("create")
        return CreateResult("ida", {**props})

    def on_read(self, id_, props):
        self._step("read")
        return ReadResult(id_, {**props, "value": 0})

    def on_update(self, _id, _olds, news):
        self._step("update")
        return UpdateResult({**news})

    def on_delete(self, _id, _props):
        self._step("delete")


@pytest.fixture
def robot(monkeypatch):
    made = Robot()
    made.calls = []
    monkeypatch.setattr(presence, "offline_error", lambda _target, confirm=False: None if made.on else OFF)
    return made


def test_a_refresh_keeps_the_outputs_only_while_the_worker_is_off(robot):
    robot.on = False
    assert robot.read("ida", OLD).outs == OLD
    assert robot.read("ida", {**AT, "value": 1}).outs["value"] == 0, "it must be online"
    robot.on = True
    assert robot.read("ida", OLD).outs["value"] == 0


def test_a_change_is_no_diff_until_the_worker_is_back(robot):
    assert not robot.diff("ida", OLD, {**NEW, "offline": True}).changes
    assert robot.diff("ida", OLD, NEW).changes


def test_the_setting_itself_is_recorded_without_the_worker(robot):
    olds, news = {**AT, "value": 1}, {**NEW, "offline": True}
    assert robot.diff("ida", olds, news).changes
    assert (robot.update("ida", olds, news).outs, robot.calls) == (OLD, [])


def test_an_update_during_which_the_worker_goes_off_stays_pending(robot):
    robot.failure, robot.goes_off = OFF, True
    assert robot.diff("ida", robot.update("ida", OLD, NEW).outs, NEW).changes
    robot.on = True
    robot.create(NEW)
    assert robot.calls == ["update"], "no later step of this run may overtake the lost one"


def test_a_failure_on_a_worker_that_answers_is_an_error(robot):
    robot.failure = CommandFailed("running it", cause="exit code 1", hint="")
    with pytest.raises(CommandFailed):
        robot.update("ida", OLD, NEW)


def test_a_resource_that_could_not_be_created_is_created_by_the_next_run(robot):
    robot.on = False
    deferred = robot.create(NEW).outs
    provider_run.current.lost_workers.clear()
    robot.on = True
    assert robot.read("ida", deferred).outs == deferred
    robot.delete("ida", deferred)
    assert robot.diff("ida", deferred, NEW).changes
    assert (robot.update("ida", deferred, NEW).outs, robot.calls) == (NEW, ["create"])


def test_a_manager_is_demoted_although_it_is_off(robot):
    robot.on = False
    robot.update("ida", {**AT, "role": "manager", "value": 1}, NEW)
    assert robot.calls == ["update"]
