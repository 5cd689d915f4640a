"""Each `cluster` key is either passed to the engine, which refuses unknown keys, or explicitly excluded."""

from proxmox_swarm.components.manager_quorum import INIT_ONLY, NOT_ENGINE_SETTINGS
from proxmox_swarm.settings import schema
from proxmox_swarm.swarm.engine.swarm_view import SETTINGS


def test_every_cluster_key_is_an_engine_setting_or_explicitly_excluded() -> None:
    assert set(schema.Cluster.model_fields) - {*INIT_ONLY, *NOT_ENGINE_SETTINGS, *SETTINGS, "labels"} == set()
