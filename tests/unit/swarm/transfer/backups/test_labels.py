"""The labels that select a backup method, and those that record a stopped service."""

import pytest

from proxmox_swarm.compose.capacity.refusals import refusals
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import labels

B = "proxmox-swarm.backup"
COMMANDS = {f"{B}.dump": "a", f"{B}.load": "b"}


def spec(own=None, deploy=None, mode=None):
    mounts = [{"Type": "volume", "Source": name, "Target": f"/{name}"} for name in ("db", "logs")]
    template = {"ContainerSpec": {"Image": "x", "Labels": own, "Mounts": mounts}, "Placement": {}}
    return ServiceSpec({"Name": "s", "Labels": deploy or {}, "TaskTemplate": template, "Mode": mode or {}})


@pytest.mark.parametrize(
    ("service", "word"),
    [
        (spec(deploy={B: "pause"}), "`deploy`"),
        (spec({B: "stop"}), "pause"),
        (spec({f"{B}.dumb": "a"}), ".dump"),
        (spec({f"{B}.dump": "a", f"{B}.path": "/db"}), ".load"),
        (spec(COMMANDS), "/db, /logs"),
        (spec(COMMANDS | {f"{B}.path": "/other"}), "/db, /logs"),
    ],
)
def test_a_label_that_would_not_work_is_refused(service, word):
    (reason,) = refusals("s", service)
    assert word in reason


def test_complete_labels_are_accepted():
    assert refusals("s", spec(COMMANDS | {f"{B}.path": "/db/"})) == []


@pytest.mark.parametrize("mode", [{"Global": {}}, {"Replicated": {"Replicas": 3}}, {"Replicated": {"Replicas": 0}}])
def test_a_stopped_service_remembers_its_spec(mode):
    stopped = labels.stopped(spec(mode=mode))
    assert stopped.constraints or not stopped.replicas
    assert labels.without_temporary(stopped) == spec(mode=mode)
