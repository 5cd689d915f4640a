"""Apply the resource options of a cluster or a Docker stack to everything that the component stands for."""

from __future__ import annotations

from collections.abc import Sequence

import pulumi

from proxmox_swarm.providers.workarounds import transform_options
from proxmox_swarm.state import Kind

#: The options that Pulumi applies to a component's children.
_INHERITED = ("protect", "provider", "providers", "transformations", "transforms", "retain_on_delete", "deleted_with")
#: The options that Pulumi accepts for a component, although they affect neither the component nor its children.
_WITHOUT_EFFECT = (
    *("ignore_changes", "replace_on_changes", "replacement_trigger", "replace_with", "delete_before_replace"),
    *("custom_timeouts", "additional_secret_outputs", "import_", "version", "plugin_download_url", "hide_diffs"),
)


def prepare(
    owner: str, opts: pulumi.ResourceOptions | None, sources: Sequence[pulumi.Resource] = ()
) -> pulumi.ResourceOptions:
    """Return a component's options, with ``depends_on`` and ``sources`` as dependencies of each of its services.

    Warns about each option that has no effect. Raises pulumi.RunError for an option that reads an existing resource.
    """
    opts = opts or pulumi.ResourceOptions()
    transform_options.repair()
    for name in ("id", "urn"):
        if getattr(opts, name) is not None:
            raise pulumi.RunError(f"{owner} cannot be looked up with the option `{name}`. Use SwarmRef.of instead")
    for name in _WITHOUT_EFFECT:
        if getattr(opts, name, None):
            pulumi.log.warn(
                f"{owner}: the option `{name}` has no effect on a component. To set it on a resource of the component, "
                "use `transforms`"
            )
    if not (sources or opts.depends_on is not None):
        return opts
    after = pulumi.ResourceOptions(depends_on=opts.depends_on).merge(pulumi.ResourceOptions(depends_on=list(sources)))

    def wait(child: pulumi.ResourceTransformationArgs) -> pulumi.ResourceTransformationResult | None:
        if child.type_ != Kind.SERVICE:
            return None
        return pulumi.ResourceTransformationResult(child.props, child.opts.merge(after))

    return opts.merge(pulumi.ResourceOptions(transformations=[wait]))


def of_sibling(opts: pulumi.ResourceOptions) -> pulumi.ResourceOptions:
    """Return the options that make a component beside another one behave like its child."""
    inherited = {name: getattr(opts, name) for name in _INHERITED}
    return pulumi.ResourceOptions(parent=opts.parent, depends_on=opts.depends_on, **inherited)
