"""Services that are deployed after others of their stack are healthy, or have ended."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.errors import StackUnreadable
from tests import golden
from tests.unit.compose.conftest import Project

WEB = """
services:
  web:
    image: nginx
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
      cache: {condition: service_started}
      debug: {condition: service_healthy, required: false}
  migrate: {image: nginx, depends_on: {db: {condition: service_healthy}}, deploy: {mode: replicated-job}}
  db: {image: nginx, depends_on: [cache]}
  cache: {image: nginx}
  debug: {image: nginx, profiles: [debug]}
"""


def test_services_are_ordered_by_healthy_and_completed_conditions(project: Project) -> None:
    spec = project.read(WEB)
    assert spec.after == {"shop_web": ("shop_db", "shop_migrate"), "shop_migrate": ("shop_db",)}
    assert spec.warnings == ()


def test_a_service_whose_completion_is_awaited_becomes_a_job_with_one_attempt(project: Project) -> None:
    stack = project.read(WEB.replace("mode: replicated-job}", "update_config: {delay: 1s}}, restart: 'no'"))
    job = stack.service_specs["shop_migrate"]
    assert (job.mode, job.update_policy.raw, stack.run_once, stack.warnings) == ("replicated-job", {}, {job.name}, ())


def test_a_migration_can_ask_for_retries_and_waits_for_plain_dependencies(project: Project) -> None:
    stack = project.read(WEB.replace("{db: {condition: service_healthy}}", "[cache], restart: 'on-failure:3'"))
    assert (stack.run_once, stack.after["shop_migrate"]) == (set(), ("shop_cache",))


def test_a_dependency_cycle_is_refused(project: Project) -> None:
    with golden.raises(StackUnreadable, "web → db", "db → web", volatile="web → db → web|db → web → db"):
        project.read(WEB.replace("depends_on: [cache]", "depends_on: {web: {condition: service_healthy}}"))
