"""A drain ends although the swarm keeps a task on the node that never starts."""

from tests.lab.project import ADDRESS
from tests.lab.support import until

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
#: A global service has a task for each node, also where the node lacks the CPUs that it reserves.
TOO_BIG = "docker service create --quiet --detach --no-resolve-image --mode global --reserve-cpu 999 --name big none"


def states(swarm):
    """The desired and the current state of the worker's task."""
    listed = f"docker service ps --filter node={WORKER} --format '{{{{.DesiredState}}}} {{{{.CurrentState}}}}' big"
    return swarm.ssh(ADDRESS[MANAGER], listed).split()[:2]


def test_a_task_that_was_never_assigned_does_not_block_a_drain(swarm):
    swarm.ssh(ADDRESS[MANAGER], TOO_BIG)
    until(lambda: states(swarm) == ["Running", "Pending"], 30, "the pending task")
    swarm.declare(deadlines={"drain": "20s"})

    swarm.exec("proxmox-swarm", "drain", WORKER, "--reason", "test")

    assert swarm.nodes(ADDRESS[MANAGER])[WORKER]["Spec"]["Availability"] == "drain"
    until(lambda: states(swarm) == ["Shutdown", "Pending"], 30, "the task that the swarm keeps")


def test_a_task_that_was_never_assigned_does_not_block_a_node_removal(swarm):
    swarm.declare(deadlines={"drain": "20s"}, nodes={WORKER: None})

    swarm.run("proxmox-swarm", "up", "--remove", WORKER)

    assert set(swarm.nodes(ADDRESS[MANAGER])) == {MANAGER}
