"""Settings of hooks, as written."""

from __future__ import annotations

from proxmox_swarm.settings.schema.types import DURATION, Deadline, Keys, Maybe, Name, Variable, key


class Hooks(Keys):
    """`hooks` of the cluster, a pool or a node: your own shell commands, run as root on the node, with `NODE_NAME` and
    `NODE_ADDRESS` set. They run again when they or their variables change.
    """

    before_join: Maybe[str] = key(
        "Before the node joins the swarm. A command that fails stops the join.",
        "shell commands",
        default=None,
        example="apt-get install -y nfs-common",
        otherwise="none",
        min_length=1,
    )
    after_join: Maybe[str] = key(
        "Once the node is in the swarm.",
        "shell commands",
        default=None,
        example="tailscale up",
        otherwise="none",
        min_length=1,
    )
    after_up: Maybe[str] = key(
        "Last in each `up` that joins a node or changes a service.",
        "shell commands",
        default=None,
        example="curl -fsS https://example.org/deployed",
        otherwise="none",
        min_length=1,
    )
    timeout: Deadline = key(
        "How long each may take.", f"1s to 1d: {DURATION}", default=600, example="10m", otherwise="10m"
    )
    before_leave: Maybe[str] = key(
        "Before the node is removed or rebuilt, if it answers.",
        "shell commands",
        default=None,
        example="tailscale logout",
        otherwise="none",
        min_length=1,
    )
    secrets: dict[Variable, Name] = key(
        "Secrets that the commands find in environment variables.",
        "a mapping of variable to a key of `secrets`",
        default=dict,
        example="{TS_AUTHKEY: tailscale_key}",
        otherwise="none",
    )
    env: dict[Variable, str] = key(
        "Other variables.", "a mapping of variable to text", default=dict, example="{ZONE: example.org}"
    )
    local: bool = key(
        "Run them on this machine, in the project's folder. Credentials in your shell's variables are not passed on.",
        "true or false",
        default=False,
        example="true",
    )
