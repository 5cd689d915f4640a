"""The list of host features. Plans, exclusions and ``forget-host`` read it too, so this module does not import Pulumi.

Each feature has a module of the same name in this package, which declares the feature's resources in
``before_join(node, after)`` or ``after_join(node, after)``. To add a feature, see docs/contributing/README.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from proxmox_swarm.settings.derive import mount_name
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state.urn import dynamic_type


@dataclass(frozen=True)
class Feature:
    """One host feature. Texts may refer to the inputs of its resources, such as ``{path}``."""

    name: str
    #: The feature's name in a plan.
    title: str
    #: The names of the feature's resource classes.
    types: tuple[str, ...]
    #: The text that a plan shows for ``create``, ``update`` and ``delete``.
    plan: Mapping[str, str] = field(default_factory=dict)
    #: The inputs whose changes a plan shows. ``shown_as`` is the prefix of their names in the plan.
    shown: tuple[str, ...] = ()
    shown_as: str = ""
    #: The names of a node's resources, if they are not named after the node.
    names: Callable[[Settings, str], Iterable[str]] = lambda _settings, _node: ()


#: The features, in the order in which they are applied to a node. They are removed in reverse order.
FEATURES = (
    Feature("firewall", "firewall", ("Firewall",), {"delete": "its firewall is removed, which opens all ports"}),
    Feature("route_wait", "wait for the network", ("RouteWait",), {"create": "Docker waits for the network at boot"}),
    Feature(
        "glusterfs",
        "GlusterFS server",
        ("GlusterServer",),
        {
            "create": "stores a replica of the GlusterFS volumes",
            "delete": "stops serving the GlusterFS volumes; its replicas stay on disk",
        },
    ),
    Feature(
        "mount",
        "mount",
        ("Mount",),
        {"create": "mounts {source} at {path}", "delete": "unmounts {path}"},
        shown=("source", "type", "options"),
        shown_as="{path} ",
        names=lambda settings, node: [mount_name(node, mount.path) for mount in settings.mounts],
    ),
    Feature(
        "hook",
        "hook",
        ("BeforeJoin", "InSwarm", "AfterUp"),
        {"create": "runs hooks", "update": "runs hooks"},
        names=lambda settings, node: [f"{node}:cluster"] if settings.cluster.hooks else [],
    ),
    Feature(
        "virtual_ip",
        "virtual IP",
        ("VirtualIp",),
        {"create": "can hold the virtual IP", "delete": "can no longer hold the virtual IP"},
        shown=("virtual", "port"),
    ),
    Feature(
        "ldap",
        "LDAP login",
        ("Ldap",),
        {
            "create": "LDAP users can log in",
            "delete": "LDAP users can no longer log in",
        },
        shown=("directory.", "differing"),
    ),
)
#: The features by the Pulumi types of their resources.
BY_TYPE = {dynamic_type(kind): feature for feature in FEATURES for kind in feature.types}
