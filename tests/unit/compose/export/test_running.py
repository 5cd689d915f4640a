"""Reading from an engine: services refer to networks by name, and engine-assigned network values are omitted."""

from __future__ import annotations

from proxmox_swarm.compose.export import running
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects.labels import STACK
from tests.unit.swarm.fake.world import World


def test_network_ids_become_names_and_subnets_from_the_address_pool_are_omitted(world: World) -> None:
    swarm = world.build(["a"], [])
    for number, (name, subnet) in enumerate({"shop_default": "10.0.7.0/24", "fixed": "192.168.9.0/24"}.items()):
        swarm.objects.setdefault("networks", {})[f"n{number}"] = {
            "Id": f"n{number}",
            "Name": name,
            "Scope": "swarm",
            "Driver": "overlay",
            "Ingress": False,
            "Labels": {STACK: "shop"},
            "Options": {"com.docker.network.driver.overlay.vxlanid_list": "4097"},
            "IPAM": {"Driver": "default", "Config": [{"Subnet": subnet, "Gateway": subnet.replace(".0/24", ".1")}]},
        }
    world.add_service(swarm, "shop_web", {"a": 1}, Networks=[{"Target": "n0", "Aliases": ["web"]}])
    found = running.read_running(Swarm(world.targets("a"), swarm.id, world))
    assert found.services["shop_web"]["networks"] == {"shop_default": {"aliases": ["web"]}}
    assert (found.networks["shop_default"]["subnets"], found.networks["fixed"]["subnets"]) == (
        {},
        {"192.168.9.0/24": ""},
    )
    assert found.networks["fixed"]["options"] == {}
