"""Pulumi's calls for a resource whose worker may be offline."""

from __future__ import annotations

import pytest
from pulumi.dynamic import CreateResult, ReadResult, UpdateResult

from proxmox_swarm.common.errors import CommandFailed, Unreachable
from proxmox_swarm.host import presence
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.provider import Provider

OFFLINE_ERROR = Unreachable("connecting by SSH", cause="no answer", hint="")
LOGIN = {"node": "ida", "address": "192.0.2.9", "user": "pi", "host_key": "key", "ssh_port": "22"}
OLD = {**LOGIN, "may_be_offline": "true", "value": 1}
NEW = {**OLD, "value": 2}


class WorkerProvider(Provider):
    """Records the calls that reach it."""

    watched = ("value",)
    online, failure, goes_offline = True, None, False

    def _step(self, name):
        self.calls.append(name)
        self.online = not self.goes_offline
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
def worker(monkeypatch):
    provider = WorkerProvider()
    provider.calls = []
    monkeypatch.setattr(
        presence, "offline_error", lambda _target, confirm=False: None if provider.online else OFFLINE_ERROR
    )
    return provider


def test_a_refresh_keeps_the_outputs_only_while_the_worker_is_offline(worker):
    worker.online = False
    assert worker.read("ida", OLD).outs == OLD
    assert worker.read("ida", {**LOGIN, "value": 1}).outs["value"] == 0, "it must be online"
    worker.online = True
    assert worker.read("ida", OLD).outs["value"] == 0


def test_a_change_is_no_diff_until_the_worker_is_online(worker):
    assert not worker.diff("ida", OLD, {**NEW, "offline": True}).changes
    assert worker.diff("ida", OLD, NEW).changes


def test_may_be_offline_is_recorded_without_contacting_the_worker(worker):
    olds, news = {**LOGIN, "value": 1}, {**NEW, "offline": True}
    assert worker.diff("ida", olds, news).changes
    assert (worker.update("ida", olds, news).outs, worker.calls) == (OLD, [])


def test_an_update_stays_pending_if_the_worker_goes_offline(worker):
    worker.failure, worker.goes_offline = OFFLINE_ERROR, True
    assert worker.diff("ida", worker.update("ida", OLD, NEW).outs, NEW).changes
    worker.online = True
    worker.create(NEW)
    assert worker.calls == ["update"], "no later step of this run may overtake the lost one"


def test_a_failure_on_an_online_worker_is_an_error(worker):
    worker.failure = CommandFailed("running it", cause="exit code 1", hint="")
    with pytest.raises(CommandFailed):
        worker.update("ida", OLD, NEW)


def test_a_resource_that_could_not_be_created_is_created_by_the_next_run(worker):
    worker.online = False
    deferred = worker.create(NEW).outs
    provider_run.current.lost_workers.clear()
    worker.online = True
    assert worker.read("ida", deferred).outs == deferred
    worker.delete("ida", deferred)
    assert worker.diff("ida", deferred, NEW).changes
    assert (worker.update("ida", deferred, NEW).outs, worker.calls) == (NEW, ["create"])


def test_a_manager_is_demoted_even_if_it_is_offline(worker):
    worker.online = False
    worker.update("ida", {**LOGIN, "role": "manager", "value": 1}, NEW)
    assert worker.calls == ["update"]
