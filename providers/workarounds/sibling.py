"""``depends_on`` of a component covers only its children, and a new parent would change every URN below a resource.

The SDK takes the children from a private set (pulumi/runtime/rpc.py, ``_add_dependency``, 3.259).
"""

from __future__ import annotations

import pulumi


def include(component: pulumi.ComponentResource, sibling: pulumi.ComponentResource) -> None:
    """Make every resource that depends on ``component`` depend on the resources of ``sibling`` too."""
    if isinstance(children := getattr(component, "_childResources", None), set):
        children.add(sibling)
    else:
        pulumi.log.warn(
            "with this version of Pulumi's Python SDK, `depends_on=[cluster]` does not wait for the services. "
            "Add `cluster.workloads` to it",
            component,
        )
