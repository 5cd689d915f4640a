"""The plan of a takeover compares the versioned names under which `up` mounts secrets and configs."""

import pytest

from proxmox_swarm.common.effects import Impact
from proxmox_swarm.components.docker_stacks.data_plan import DataPlan
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.versioned_names import config_version
from proxmox_swarm.swarm.services.service_spec import spec_of


def takeover(kind, declared, live):
    def spec(name):
        return ServiceSpec(
            spec_of({"name": "web", "image": "a:1", f"{kind}s": {"/f": {f"{kind}_name": name, "file": {}}}})
        )

    plan = DataPlan(Declaration(), Declaration({"s": StackVolumes("s", False, {}, [spec(declared)])}), {})
    plan.stacks, plan.secrets = [StackSpec("s", configs={"site": Content(b"text", {})})], ["token"]
    plan.make(Survey({"web": spec(live)}), {}, {"web": []})
    [effect] = plan.effects
    return effect


@pytest.mark.parametrize(
    ("kind", "declared", "live", "impact"),
    [
        ("config", "site", f"site-{config_version(b'text')}", Impact.CHANGE),
        ("config", "site", f"site-{config_version(b'older')}", Impact.RESTART),
        ("config", "site", "site", Impact.RESTART),
        ("secret", "token", "token", Impact.RESTART),
        ("secret", "external", "external", Impact.CHANGE),
    ],
)
def test_tasks_restart_only_for_another_name(kind, declared, live, impact):
    assert takeover(kind, declared, live).impact is impact


def test_the_restart_is_conditional_if_a_secret_may_keep_its_version():
    effect = takeover("secret", "token", "token-0123456789ab")
    assert (effect.impact, effect.fields) == (Impact.RESTART, ()) and " if " in effect.text
