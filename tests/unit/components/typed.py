"""A small cluster in typed arguments, and outputs of a resource of the user's."""

import pulumi
import yaml

import proxmox_swarm as swarm
from tests.unit.components.graph import ROOT

_PROD = yaml.safe_load((ROOT / "Pulumi.prod.yaml").read_text())["config"]
IMAGE, KEY = _PROD["swarm:proxmox"]["image"], _PROD["swarm:access"]["keys"][0]


def small(**more):
    """Return the arguments of one manager and one worker."""
    proxmox = swarm.ProxmoxArgs(endpoints=["https://pve01:8006"], hosts={"pve01": {"datastore": "tank"}}, image=IMAGE)
    return swarm.SwarmClusterArgs(
        **{
            "proxmox": proxmox,
            "networks": {"main": swarm.NetworkArgs(subnet="192.168.4.0/24", vlan=None)},
            "access": {"keys": [KEY]},
            "managers": swarm.ManagerQuorumArgs(count=1, id=4100, ip=30),
            "worker_pools": {"app": swarm.WorkerPoolArgs(count=1, id=4200, ip=40, data=10)},
            **more,
        }
    )


class Database(pulumi.CustomResource):
    """A resource of another provider. The mocks return its inputs, and a preview does not know its ID."""

    def __init__(self, name="db", opts=None, **outputs):
        super().__init__("other:index:Database", name, outputs, opts)


def compose(folder, **service):
    file = folder / "compose.yaml"
    file.write_text(yaml.safe_dump({"services": {"web": {"image": "nginx:1.29.3", **service}}}))
    return file


def shape(graph):
    """Return what the engine would compare or record of each resource, and the stack's outputs."""
    resources = {
        one.urn: (
            one.inputs,
            graph.direct(key),
            one.request.protect,
            one.request.deletedWith,
            one.request.ignoreChanges,
        )
        for key, one in graph.resources.items()
    }
    return resources, graph.outputs
