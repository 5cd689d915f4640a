"""A job without tasks, such as the backup stack's ``restore``, can mount a placeholder instead of a real volume."""

import pytest

from proxmox_swarm.common.effects import Impact
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes, effects
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services.service_spec import spec_of

IDLE, RUNS = ({"mode": "replicated-job", "total_completions": count} for count in (0, 1))
SCALED_DOWN = {"mode": "replicated", "replicas": 0}


class OneVolume(Survey):
    def locate(self, mount, on=None):
        return {"a": Location(exists=mount.key == "data")}


def declare(mode, volume, *, app=True, down=False):
    def stack(name, mode, volume, down=False):
        fields = {"name": name, **mode, "mounts": {"/v": {"type": "volume", "source": volume}}}
        return {name: StackVolumes(name, False, {}, [ServiceSpec(spec_of(fields))], down)}

    stacks = stack("backup", mode, volume) | (stack("app", {"mode": "replicated"}, "data", down) if app else {})
    return Declaration(stacks, dict.fromkeys(stacks, ("a",)))


def loses_data(before, after):
    return any(effect.impact is Impact.DATA for effect in effects(before, after, OneVolume(nodes={"a": None})))


@pytest.mark.parametrize("down", [False, True])
def test_switching_to_and_from_the_placeholder_loses_no_data(down):
    restoring, idle = declare(RUNS, "data", down=down), declare(IDLE, "backup_nothing", down=down)
    assert (loses_data(restoring, idle), loses_data(idle, restoring)) == (False, False)


@pytest.mark.parametrize(
    ("before", "after", "app"), [(SCALED_DOWN, SCALED_DOWN, True), (IDLE, RUNS, True), (IDLE, IDLE, False)]
)
def test_other_replacements_of_a_volume_still_lose_data(before, after, app):
    assert loses_data(declare(before, "data", app=app), declare(after, "other", app=app))
