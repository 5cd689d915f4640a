"""Follow docs/tutorial.md from an empty home folder to the deleted cluster. `Reader` lists the lab's substitutions."""

from __future__ import annotations

import json

import pytest

from tests.lab.stacks.deploy.traffic import requests
from tests.lab.support import LabShell
from tests.lab.tutorial.reader import NODE, PASSWORD, Reader

pytestmark = pytest.mark.scenario


@pytest.fixture(scope="module")
def reader(site: LabShell, tmp_path_factory: pytest.TempPathFactory) -> Reader:
    return Reader(site, tmp_path_factory.mktemp("tutorial"))


def app(reader: Reader) -> dict:
    """Return the app's service as the engine reports it."""
    return json.loads(reader.on_node("docker service inspect hello_app"))[0]


def versions(reader: Reader) -> list[str]:
    """Return the version line of the program in each running container of the app."""
    script = "for id in $(docker ps -qf name=hello_app); do docker exec $id grep ^VERSION /app.py; done"
    return [line for last in (30, 31, 32) for line in reader.on_node(script, f"192.168.2.{last}").splitlines()]


def test_setup_creates_no_vm(reader: Reader) -> None:
    reader.follow(1, 2, 3)
    assert reader.lab.status()["machines"] == []


def test_up_creates_three_managers(reader: Reader) -> None:
    reader.use_registry()
    reader.follow(4)
    nodes = reader.on_node("docker node ls --filter role=manager --format '{{.Hostname}} {{.Status}}'")
    assert nodes.splitlines() == [f"manager-{number} Ready" for number in (1, 2, 3)]


def test_the_app_is_served_with_https_and_reads_its_secret(reader: Reader) -> None:
    reader.start_pebble()
    reader.follow(5, 6, 7)
    assert versions(reader) == ["VERSION = 1"] * 2
    [secret] = app(reader)["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"]
    assert secret["File"]["Name"] == "hello_password"
    assert reader.here.exec("curl", "-u", "admin:wrong", "-w%{http_code}", "https://hello.example.org").stdout.endswith(
        "401"
    )
    visible = (reader.here.project / "Pulumi.prod.yaml").read_text() + "".join(reader.screens)
    assert PASSWORD not in visible and "HTTPREQ_ENDPOINT" not in visible


def test_the_update_replaces_both_containers_without_a_failed_request(reader: Reader) -> None:
    with requests(reader.here, f"https://{NODE}/", "hello.example.org", f"admin:{PASSWORD}") as result:
        reader.follow(8)
    assert result.failures == [] and set(result.answers) == {f"Hello from version {number}\n" for number in (1, 2)}
    assert versions(reader) == ["VERSION = 2"] * 2


def test_the_rollback_restores_both_containers(reader: Reader) -> None:
    reader.follow(9)
    assert versions(reader) == ["VERSION = 1"] * 2


def test_the_plan_names_a_bind_mount_that_a_node_does_not_have(reader: Reader) -> None:
    file = reader.here.project / "stacks" / "hello" / "compose.yaml"
    original = file.read_text()
    file.write_text(
        original.replace("deploy:", "volumes: ['/mnt/media:/media', '/root/.profile:/profile']\n    deploy:")
    )
    try:
        done = reader.here.exec("proxmox-swarm", "plan")
    finally:
        file.write_text(original)
    print(shown := done.stdout + done.stderr)
    warnings = [line for line in shown.splitlines() if "warning" in line and "manager-1" in line]
    missing, not_shared = warnings
    assert "/mnt/media" in missing and ".profile" not in missing
    assert "/mnt/media" in not_shared and "replicas" in not_shared


def test_destroy_deletes_the_vms(reader: Reader) -> None:
    reader.follow(10)
    assert reader.lab.status()["machines"] == []


def test_every_step_ran_and_printed_the_output_on_the_page(reader: Reader) -> None:
    assert reader.steps == {}
    assert not reader.differences, "\n\n".join(reader.differences)
