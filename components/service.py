"""``Service`` and its option classes: declare a swarm service in Python.

The options have the names and the meaning of the Compose file keys, and a service is deployed exactly like a service from
a Compose file. Pass services to :class:`~proxmox_swarm.components.stack.StackArgs`.

The name of a network, secret or config refers to the Docker stack's own object first. For example, ``networks=["front"]``
is the stack's network ``front`` if the stack declares one, and otherwise the swarm's network ``front``.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

import pulumi

from proxmox_swarm.swarm.engine.service_view import Mode

Text = pulumi.Input[str]


@dataclass(frozen=True, kw_only=True)
class File:
    """A secret or config that is mounted as a file in the containers.

    Example::

        Service(image="postgres:18", secrets={"password": File(source="db-password", mode=0o400)})
    """

    #: The name of the secret or config. The default is the last component of the file's path.
    source: str = ""
    #: The numeric ID of the user that owns the file.
    uid: str = "0"
    #: The numeric ID of the group that owns the file.
    gid: str = "0"
    #: The permission bits of the file.
    mode: int = 0o444


@dataclass(frozen=True, kw_only=True)
class Volume:
    """A named volume. Each node creates its own copy when a task first needs it, and never changes the copy's options.

    Example::

        Service(image="redis:8", mounts={"/data": Volume(source="data")})
    """

    #: The volume's name. On the nodes it is ``<stack>_<source>``, unless the volume is ``external``.
    source: str
    #: Whether the volume is managed outside the Docker stack. ``source`` is then its full name on the nodes.
    external: bool = False
    #: Whether the volume is mounted read-only.
    read_only: bool = False
    #: The labels that a node sets when it creates the volume.
    labels: Mapping[str, str] = field(default_factory=dict)
    #: The volume driver. The default is ``local``.
    driver: str = ""
    #: The driver's options. For NFS: ``{"type": "nfs", "o": "addr=192.168.2.3,nfsvers=4", "device": ":/export"}``.
    driver_opts: Mapping[str, str] = field(default_factory=dict)
    #: Whether to keep an empty volume empty, instead of copying the image's files at the mount path into it.
    nocopy: bool = False


@dataclass(frozen=True, kw_only=True)
class Bind:
    """A bind mount of a file or directory on the node that runs the task."""

    #: The absolute path on the node. The path must exist, or the task fails to start.
    source: Text
    #: Whether the path is mounted read-only.
    read_only: bool = False


@dataclass(frozen=True, kw_only=True)
class Tmpfs:
    """A file system in the node's memory. Its content is lost when the container stops."""

    #: The size limit in GiB. The default is half of the node's memory.
    size: float | None = None


@dataclass(frozen=True, kw_only=True)
class Port:
    """The way a container port is published.

    Example::

        Service(image="nginx:1.29.3", ports={"80/tcp": Port(published=8080)})
    """

    #: The port on the nodes. By default, Docker Engine chooses a free port.
    published: int | None = None
    #: ``ingress`` publishes the port on every node through the routing mesh, ``host`` only on nodes that run a task.
    mode: Literal["ingress", "host"] = "ingress"


@dataclass(frozen=True, kw_only=True)
class UpdateConfig:
    """The way tasks are replaced in an update or a rollback of a service."""

    #: The number of tasks to replace at a time. 0 replaces all tasks at once.
    parallelism: int = 1
    #: The seconds to wait between two batches of tasks.
    delay: float | None = None
    #: The action when a new task fails. The default is ``pause``. ``rollback`` is valid only for updates.
    failure_action: Literal["pause", "continue", "rollback"] | None = None
    #: The seconds after a task's start in which its failure counts as a failure of the update. The default is 5.
    monitor: float | None = None
    #: The fraction of tasks that may fail, from 0 to 1.
    max_failure_ratio: float = 0
    #: Whether the old task stops before the new task starts. The default is ``stop-first``.
    order: Literal["stop-first", "start-first", ""] = ""


@dataclass(frozen=True, kw_only=True)
class Healthcheck:
    """A command that tests whether a container is healthy. The swarm replaces an unhealthy container.

    Example::

        Healthcheck(test=["CMD", "wget", "-q", "--spider", "http://localhost/"], interval=10, start_period=30)
    """

    #: The command, starting with ``CMD`` or ``CMD-SHELL``. ``["NONE"]`` disables the image's own health check.
    test: Sequence[str]
    #: The seconds between two checks.
    interval: float | None = None
    #: The seconds after which a running check counts as failed.
    timeout: float | None = None
    #: The seconds after the container's start in which failures do not count.
    start_period: float | None = None
    #: The seconds between two checks during the start period.
    start_interval: float | None = None
    #: The number of consecutive failures that makes the container unhealthy. The default is 3.
    retries: int | None = None


@dataclass(frozen=True, kw_only=True)
class RestartPolicy:
    """The rules for restarting a task that has exited."""

    #: The exits that cause a restart. The default is ``any``.
    condition: Literal["none", "on-failure", "any"] | None = None
    #: The seconds to wait before a restart.
    delay: float | None = None
    #: The maximum number of restarts. By default there is no limit.
    max_attempts: int | None = None
    #: The period, in seconds, in which restarts count towards ``max_attempts``.
    window: float | None = None


@dataclass(frozen=True, kw_only=True)
class Resources:
    """The resource limits or reservations of each task."""

    #: The number of CPU cores. Fractions are allowed.
    cpus: float | None = None
    #: The memory in GiB.
    memory: float | None = None
    #: The number of processes. Valid only as a limit.
    pids: int | None = None


@dataclass(frozen=True, kw_only=True)
class Service:
    """One service of a Docker stack. For an option that is None or empty, the image's or engine's default applies.

    Example::

        web = Service(
            image="nginx:1.29.3",
            replicas=2,
            constraints=["node.role==worker"],
            ports={"80/tcp": Port(published=8080)},
        )
        Stack("site", StackArgs(swarm=swarm, services={"web": web}))
    """

    #: The image with its tag, such as ``nginx:1.29.3``.
    image: Text
    #: ``replicated`` runs ``replicas`` tasks, and ``global`` runs one task on each node. ``replicated-job`` and
    #: ``global-job`` run tasks to completion, and ``up`` waits for them.
    mode: Mode = "replicated"
    #: The number of tasks of a replicated service. The default is 1. With the label ``proxmox-swarm.replicas: external``,
    #: the number applies only when the service is created.
    replicas: int | None = None
    #: The number of tasks of a replicated job that must complete successfully.
    total_completions: int | None = None
    #: The number of tasks of a replicated job that run at the same time.
    max_concurrent: int | None = None
    #: The number of running tasks that counts as a successful deployment when no node can take the remaining tasks.
    accept: int | None = None

    #: The placement constraints, such as ``node.role==worker`` or ``node.labels.storage==ssd``. A node must match all.
    constraints: Sequence[Text] = ()
    #: The maximum number of this service's tasks on one node.
    max_replicas_per_node: int | None = None
    #: The resources that each task may use at most.
    limits: Resources | None = None
    #: The resources that the scheduler reserves for each task.
    reservations: Resources | None = None

    #: The arguments for the entry point. They replace the image's ``CMD``.
    command: Sequence[Text] = ()
    #: The entry point. It replaces the image's ``ENTRYPOINT``.
    entrypoint: Sequence[Text] = ()
    #: The environment variables of the containers.
    env: Mapping[str, Text] = field(default_factory=dict)
    #: The containers' host name. Like ``env`` and mount sources, it may contain a template: ``{{.Node.Hostname}}``.
    hostname: Text | None = None
    #: The user that runs the command, as ``user`` or ``user:group``.
    user: Text | None = None
    #: The working directory of the command.
    working_dir: Text | None = None
    #: Whether the containers' root file system is read-only.
    read_only: bool | None = None
    #: Whether to run an init process that forwards signals and reaps zombie processes.
    init: bool | None = None
    #: The health check. It replaces the image's ``HEALTHCHECK``.
    healthcheck: Healthcheck | None = None
    #: The seconds between the stop signal and SIGKILL. The default is 10.
    stop_grace_period: float | None = None

    #: The mounts, by path in the container.
    mounts: Mapping[str, Volume | Bind | Tmpfs] = field(default_factory=dict)
    #: The secrets, by file name in ``/run/secrets`` or by absolute path.
    secrets: Mapping[str, File] = field(default_factory=dict)
    #: The configs, by absolute path.
    configs: Mapping[str, File] = field(default_factory=dict)

    #: The networks to attach to. The default is the Docker stack's ``default`` network.
    networks: Sequence[str] = ("default",)
    #: The published ports, by container port: ``{"80/tcp": Port(published=8080)}``. The default protocol is TCP.
    ports: Mapping[str, Port] = field(default_factory=dict)
    #: The service's DNS name resolves to one virtual IP (``vip``, the default), or to the tasks' addresses (``dnsrr``).
    endpoint_mode: Literal["vip", "dnsrr"] | None = None

    #: The way tasks are replaced when the service changes.
    update_config: UpdateConfig | None = None
    #: The way tasks are replaced in a rollback.
    rollback_config: UpdateConfig | None = None
    #: The rules for restarting a task that has exited.
    restart_policy: RestartPolicy | None = None

    #: The labels of the service.
    labels: Mapping[str, Text] = field(default_factory=dict)
    #: The labels of the service's containers.
    container_labels: Mapping[str, Text] = field(default_factory=dict)
