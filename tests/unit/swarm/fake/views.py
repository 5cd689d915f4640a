"""Views for tests that need no engine."""

from proxmox_swarm.swarm.engine.node_view import Node


def listed_node(node_id, hostname, address, role, availability, state, reachability, leader, engine_version, labels):
    """Return a node as ``GET /nodes`` lists it (moby api/types/swarm/node.go). A worker has no ``reachability``."""
    raw = {
        "ID": node_id,
        "Spec": {"Role": role, "Availability": availability, "Labels": labels},
        "Description": {"Hostname": hostname, "Engine": {"EngineVersion": engine_version}},
        "Status": {"State": state, "Addr": address},
    }
    if reachability:
        raw["ManagerStatus"] = {"Addr": f"{address}:2377", "Reachability": reachability, "Leader": leader}
    return Node(raw)
