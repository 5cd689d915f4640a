"""Settings that hold a change back, as written: rules, how strict each is, and what is exempt."""

from __future__ import annotations

from proxmox_swarm.settings.schema.types import Keys, Level, Maybe, key

LEVELS = "`off`, `advise` (a warning) or `refuse`"


def rule(doc: str) -> str:
    """One rule, off unless somebody wants it."""
    written: str = key(doc, LEVELS, default="off", example="refuse")
    return written


class Exempt(Keys):
    """`policy.exceptions`: what may break a rule."""

    rule: str = key("The rule.", "a key of `policy`", example="hostNetwork", min_length=1)
    service: Maybe[str] = key(
        "The service.",
        "its full name, STACK_SERVICE",
        default=None,
        example="monitoring_node-exporter",
        otherwise="none",
        min_length=1,
    )
    node: Maybe[str] = key(
        "Or the node.", "a key of `nodes`", default=None, example="docker-app-1", otherwise="none", min_length=1
    )
    reason: str = key("Why.", "text", example="reads the host's counters", min_length=1)


class Policy(Keys):
    """`policy`: rules for each preview: `off`, `advise` (a warning) or `refuse`."""

    managers_spread: Level = rule("Managers evenly on all Proxmox VE hosts.")
    managers_protected: Level = rule("`proxmox.protect` is on.")
    images_pinned: Level = rule("Images by digest, or a tag other than `latest`.")
    privileged: Level = rule("No capabilities beyond Docker's own.")
    host_network: Level = rule("No service on its node's network.")
    docker_socket: Level = rule("No service reaches Docker's socket.")
    limits: Level = rule("Memory limits for all services.")
    published_ports: Level = rule("None but 80, 443 and `cluster.virtualIp.port`.")
    exceptions: list[Exempt] = key(
        "What may break a rule.",
        "a list of mappings with rule, service or node, and reason",
        default=list,
        example="[{rule: hostNetwork, service: monitoring_node-exporter, reason: reads the host's counters}]",
    )
