"""Settings of a label that is read from the node, as written."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator

from proxmox_swarm.settings.checks import values
from proxmox_swarm.settings.schema.types import Keys, Maybe, key


def _absolute(path: str) -> str:
    if not path.startswith("/"):
        values.refuse("not an absolute path")
    if not path.isprintable():
        values.refuse("it has a control character")
    return path


class LabelRule(Keys):
    """`labelRules.<label>` of a pool or a node: a [label whose value is read from the node](labels.md) in each run."""

    fact: Literal["architecture", "cpus", "memory", "gpus", "gpuVendor", "data"] = key(
        "What is read.", "architecture, cpus, memory, gpus, gpuVendor or data", example="cpus"
    )
    at_least: Maybe[Annotated[float, BeforeValidator(partial(values.gib, values.IMPLAUSIBLE_MEMORY))]] = key(
        "Makes the label `true` or `false`: a count for `cpus` and `gpus`, a nominal size for `memory`, which needs it.",
        "a number above 0; for memory in GiB, or with a unit such as 512M",
        default=None,
        example="8",
        otherwise="the label is the count",
        gt=0,
    )
    vendor: Maybe[Literal["nvidia", "amd", "intel"]] = key(
        "For `gpus`: count only this vendor's.", "nvidia, amd or intel", default=None, example="nvidia", otherwise="all"
    )
    path: Maybe[Annotated[str, AfterValidator(_absolute)]] = key(
        "For `data`, which needs it: the label is `true` if this is a file, or a folder that is not empty.",
        "an absolute path on the node, without wildcards",
        default=None,
        example="/srv/maps",
        otherwise="none",
        max_length=1024,
    )


LabelRules = dict[Annotated[str, AfterValidator(values.label_name)], LabelRule]
