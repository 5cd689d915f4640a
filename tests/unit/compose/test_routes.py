"""Services behind Traefik: their default update order, and conflicts between their labels."""

import pytest

from proxmox_swarm.compose import routes
from proxmox_swarm.swarm.engine.service_view import STACK, ServiceSpec


def routed(stack, name, host, network="traefik"):
    labels = {STACK: stack, "traefik.enable": "true", f"traefik.http.routers.{name}.rule": f"Host(`{host}`)"}
    labels[f"traefik.http.services.{name}.loadbalancer.server.port"] = "80"
    return ServiceSpec({"Labels": labels, "TaskTemplate": {"Networks": [{"Target": network}]}})


@pytest.mark.parametrize(
    ("staging", "blocks"),
    [(("hello", "b"), [True, False]), (("hello", "a"), [False]), (("other", "b"), []), (("hello", "b", "lan"), [])],
)
def test_a_staging_copy_needs_its_own_names(staging, blocks):
    found = routes.conflicts({"hello_app": routed("hello", "hello", "a"), "staging_app": routed("staging", *staging)})
    assert [finding.blocks for finding in found] == blocks


def test_a_variable_in_a_label_key_is_reported(project):
    (warning,) = project.read("services: {web: {image: a, deploy: {labels: {'a.${NAME:-b}': c}}}}").warnings
    assert "a.${NAME:-b}" in warning


@pytest.mark.parametrize(("read_as", "starting_first"), [("compose", ["shop_web"]), ("stack", []), (None, [])])
def test_only_a_stateless_routed_service_starts_first_by_default(project, read_as, starting_first):
    file = """
    services:
      web: &web {image: a, deploy: &routed {labels: [traefik.enable=true]}}
      worker: {image: a}
      db: {<<: *web, volumes: [/srv/db:/data]}
      host: {<<: *web, ports: [{target: 80, published: 80, mode: host}]}
      single: {image: a, deploy: {<<: *routed, update_config: {order: stop-first}}}
    """
    specs = project.read(file, read_as).service_specs
    assert [name for name, spec in specs.items() if spec.update_policy.starts_first] == starting_first
    assert [name for name, spec in specs.items() if spec.rollback_policy.starts_first] == starting_first


def test_a_deployed_conflict_and_a_service_without_tasks_block_nothing():
    services = {"a": routed("a", "hello", "a"), "b": routed("a", "hello", "b")}
    assert [finding.blocks for finding in routes.examine(services, services, ())] == [False]
    assert routes.examine({**services, "b": services["b"].with_replicas(0)}, {}, ()) == []
