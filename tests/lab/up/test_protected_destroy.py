"""Plain `pulumi destroy` of a protected stack deletes no node, also without its preview."""

from tests.lab.project import ADDRESS, Project

MANAGER, WORKER = "docker-app-1", "docker-infra-2"


def test_a_destroy_without_preview_stops_before_any_node(site, tmp_path):
    swarm = Project(site.folder, tmp_path / "project", [MANAGER, WORKER])
    swarm.declare(proxmox={"protect": None})
    swarm.make("up")
    machines = swarm.machines()

    done = swarm.pulumi("destroy", "--yes", "--skip-preview", "--stack", "lab", check=False)

    assert done.returncode != 0
    assert swarm.machines() == machines
    assert set(swarm.nodes(ADDRESS[MANAGER])) == {MANAGER, WORKER}
    assert set(swarm.members()) == {MANAGER, WORKER}
