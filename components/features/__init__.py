"""The list of host features. Plans, exclusions and ``forget-host`` read it too, so it imports no Pulumi.

The module of this package that has a feature's name declares its resources, in ``before_join(node, after)`` or
``after_join(node, after)``. docs/contributing.md shows how to add one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from proxmox_swarm.settings.derive import mount_name
from proxmox_swarm.settings.model import Settings


@dataclass(frozen=True)
class Feature:
    """One host feature. Texts may refer to the inputs of its resources, such as ``{path}``."""

    name: str
    #: What a plan calls it.
    title: str
    #: The names of its resource classes.
    types: tuple[str, ...]
    #: What a plan says for ``create``, ``update`` and ``delete``.
    plan: Mapping[str, str] = field(default_factory=dict)
    #: The inputs whose changes a plan shows, and what it puts before their names.
    shown: tuple[str, ...] = ()
    shown_as: str = ""
    #: The names of a node's resources, if they are not named after the node.
    names: Callable[[Settings, str], Iterable[str]] = lambda _settings, _node: ()


#: In the order in which they are applied to a node. Each waits for those before it, and is removed before them.
FEATURES = (
    Feature("firewall", "firewall", ("Firewall",), {"delete": "no firewall any more: all is open"}),
    Feature("route_wait", "wait for the network", ("RouteWait",), {"create": "Docker waits for the network at boot"}),
    Feature(
        "glusterfs",
        "GlusterFS server",
        ("GlusterServer",),
        {
            "create": "keeps a copy of GlusterFS's volumes",
            "delete": "serves GlusterFS's volumes no more; its copies stay",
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
        {"create": "may hold the virtual IP", "delete": "holds the virtual IP no more"},
        shown=("virtual", "port"),
    ),
    Feature(
        "ldap",
        "LDAP login",
        ("Ldap",),
        {
            "create": "people from the LDAP directory may log in",
            "delete": "people from the LDAP directory may log in no more",
        },
        shown=("directory.", "differing"),
    ),
)
#: The features by the Pulumi types of their resources.
BY_TYPE = {f"pulumi-python:dynamic/swarm:{kind}": feature for feature in FEATURES for kind in feature.types}
