"""The view of a task. Its states are those of swarmkit's api/types.proto."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from typing import TypeVar

from proxmox_swarm.swarm.engine.service_view import Port, ServiceSpec
from proxmox_swarm.swarm.engine.template_view import TaskTemplate
from proxmox_swarm.swarm.engine.view import SwarmObject, View

Key = TypeVar("Key")

#: A task's error if its image could not be pulled. Engines before 29 give the reason only in the node's dockerd log.
NO_IMAGE = "No such image"
#: A pattern for all pull errors. Newer engines pass on the registry's or the network's error (moby 29.8.1,
#: daemon/cluster/executor/container/controller.go).
NOT_PULLED = (
    rf'{NO_IMAGE}|(Get|Head) "?https?://|(?<!/)manifest\b|pull access denied|failed to resolve reference|unauthorized|'
    "authentication required|no basic auth credentials|toomanyrequests"
)


class Task(SwarmObject):
    """One attempt to run a service's container, or the attachment of a standalone container to a network."""

    @property
    def service_id(self) -> str:
        """The id of the task's service, or "" for an attachment."""
        return self._text("ServiceID")

    @property
    def node_id(self) -> str:
        """The id of the task's node, or "" if it has none yet."""
        return self._text("NodeID")

    @property
    def slot(self) -> int:
        """The replica's number. It is 0 in a global service, and a replicated job counts from 0."""
        return self._number("Slot")

    @property
    def place(self) -> int | str:
        """What the task shares with its replacements: its slot, or its node's id if the service is global."""
        return self.slot or self.node_id

    @property
    def job_iteration(self) -> int:
        """The run of a job that the task belongs to."""
        return self._number("JobIteration", "Index")

    @property
    def template(self) -> TaskTemplate:
        """The template that the task was created from."""
        return TaskTemplate(self._object("Spec"))

    @property
    def state(self) -> str:
        """The last reported state: new, pending, assigned, preparing, starting, running, complete, failed and so on."""
        return self._text("Status", "State") or "new"

    @property
    def desired_state(self) -> str:
        """The state that the managers want: ready (during a restart delay), running, complete, shutdown or remove."""
        return self._text("DesiredState")

    @property
    def changed_at(self) -> str:
        """The time at which the task reached its state, in RFC 3339 format, or "" if unknown."""
        return self._text("Status", "Timestamp")

    @property
    def error(self) -> str:
        """The unfiltered reason why the task failed or is pending, or ""."""
        return self._text("Status", "Err")

    @property
    def message(self) -> str:
        """The engine's description of the state."""
        return self._text("Status", "Message")

    @property
    def container_id(self) -> str:
        """The id of the task's container or of the attached container, or "" if there is none yet."""
        attached = self._text("Spec", "NetworkAttachmentSpec", "ContainerID")
        return attached or self._text("Status", "ContainerStatus", "ContainerID")

    @property
    def exit_code(self) -> int:
        """The exit status of the task's container, or 0 if it has none."""
        return self._number("Status", "ContainerStatus", "ExitCode")

    @property
    def network_ids(self) -> list[str]:
        """The ids of the networks in which the task has an address."""
        return [attachment["Network"]["ID"] for attachment in self._list("NetworksAttachments")]

    @property
    def overlay_addresses(self) -> dict[str, str]:
        """The task's address in each overlay network, by id. The ingress network admits only published ports."""
        return {
            one._text("Network", "ID"): one._list("Addresses")[0].partition("/")[0]
            for one in map(View, self._list("NetworksAttachments"))
            if one._text("Network", "DriverState", "Name") == "overlay"
            and one._list("Addresses")
            and not one._flag("Network", "Spec", "Ingress")
        }

    @property
    def host_ports(self) -> list[Port]:
        """The ports that the task occupies on its node."""
        ports = map(Port.of, self._list("Status", "PortStatus", "Ports"))
        return [port for port in ports if port.on_host and port.published]

    @property
    def is_wanted(self) -> bool:
        """Whether the task should run: the managers have not requested its shutdown or removal."""
        return self.desired_state not in ("shutdown", "remove")

    @property
    def is_unassigned(self) -> bool:
        """Whether the task has not been sent to a node.

        A global service's task already has a node id, and keeps its state when that node is drained (swarmkit
        manager/dispatcher/assignments.go, orchestrator/global).
        """
        return self.state in ("new", "pending")

    @property
    def is_starting(self) -> bool:
        """Whether the task is on its node and not yet running, which includes passing its health check."""
        return self.state in ("assigned", "accepted", "preparing", "ready", "starting")

    @property
    def is_running(self) -> bool:
        """Whether the task was last reported as running. See also :meth:`is_serving`."""
        return self.state == "running"

    @property
    def is_on_node(self) -> bool:
        """Whether the task has been sent to its node and has not ended."""
        return not (self.is_unassigned or self.has_ended)

    @property
    def is_complete(self) -> bool:
        """Whether the task exited by itself with status 0."""
        return self.state == "complete"

    @property
    def has_failed(self) -> bool:
        """Whether the task exited with an error, or its node could not start it."""
        return self.state in ("failed", "rejected")

    @property
    def lacks_image(self) -> bool:
        """Whether the task failed because its node could not pull the image."""
        return NO_IMAGE in self.error or (self.state == "rejected" and bool(re.search(NOT_PULLED, self.error)))

    @property
    def has_ended(self) -> bool:
        """Whether the task will never run again."""
        return self.state in ("complete", "shutdown", "failed", "rejected", "remove", "orphaned")

    def is_serving(self, down: Collection[str] = ()) -> bool:
        """Return whether the task is running and should be. On a ``down`` node it is not, despite its stale state."""
        return self.desired_state == "running" and self.is_running and self.node_id not in down

    def matches(self, spec: ServiceSpec) -> bool:
        """Return whether the task was created from this spec."""
        own, declared = self.template, spec.template
        return own.has_same_container(declared) and own.force_update == declared.force_update


def group_tasks(tasks: Iterable[Task], key: Callable[[Task], Key]) -> dict[Key, list[Task]]:
    """Group tasks by a key, keeping their order."""
    groups: dict[Key, list[Task]] = {}
    for task in tasks:
        groups.setdefault(key(task), []).append(task)
    return groups
