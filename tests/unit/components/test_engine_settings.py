"""Each key of `cluster` is either given to the engine, which refuses unknown ones, or listed as no setting of it."""

from proxmox_swarm.components.manager_quorum import INIT_ONLY, NOT_ENGINE_SETTINGS
from proxmox_swarm.settings import schema
from proxmox_swarm.swarm.engine.swarm_view import SETTINGS


def test_every_key_has_its_place() -> None:
    assert set(schema.Cluster.model_fields) - {*INIT_ONLY, *NOT_ENGINE_SETTINGS, *SETTINGS, "labels"} == set()
