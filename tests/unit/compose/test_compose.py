"""Compose files, read by the Docker CLI without an engine."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.compose.compose import StackSpec, read_stack
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.objects.labels import STACK
from tests import golden
from tests.unit.compose.conftest import Project


def container(spec: StackSpec, service: str = "shop_web") -> dict[str, object]:
    found: dict[str, object] = spec.services[service]["TaskTemplate"]["ContainerSpec"]
    return found


def test_templates_and_escaped_dollar_signs_are_preserved(project: Project) -> None:
    spec = project.read(
        """
        services:
          web:
            image: nginx:${TAG:-1.29}
            hostname: "web-{{.Node.Hostname}}"
            command: sh -c 'echo $$HOME ${GREETING}'
        """,
        GREETING="hello",
    )
    assert container(spec)["Image"] == "nginx:1.29"
    assert container(spec)["Hostname"] == "web-{{.Node.Hostname}}"
    assert container(spec)["Args"] == ["sh", "-c", "echo $HOME hello"]


def test_services_and_networks_get_the_stack_namespace_label(project: Project) -> None:
    spec = project.read("services: {web: {image: nginx}}")
    assert spec.services["shop_web"]["Labels"] == spec.networks["shop_default"]["Labels"] == {STACK: "shop"}


def test_services_and_networks_are_sorted_by_name(project: Project) -> None:
    """The CLI changes the order, and outputs and previews would change with it."""
    names = [f"s{number}" for number in range(9)]
    spec = project.read(
        f"""
        services: {{{", ".join(f"{name}: {{image: nginx, networks: [{name}]}}" for name in reversed(names))}}}
        networks: {{{", ".join(f"{name}: {{}}" for name in reversed(names))}}}
        """
    )
    assert list(spec.services) == list(spec.networks) == [f"shop_{name}" for name in names]


def test_the_environment_of_the_process_is_not_used(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TAG", "from-the-shell")
    with golden.raises(StackUnreadable, "TAG", "stacks.shop.env"):
        project.read("services: {web: {image: 'nginx:${TAG}'}}")


def test_external_objects_are_distinguished_from_declared_ones(project: Project) -> None:
    project.put("stacks/shop/token", "hidden")
    spec = project.read(
        """
        services:
          web:
            image: nginx
            secrets: [token, {source: password, target: db, uid: "33", mode: 0400}]
            networks: [web, default, outside]
        networks: {web: {external: true}, outside: {external: true, name: host}}
        secrets: {token: {file: ./token}, password: {external: true}}
        """
    )
    assert spec.external_networks == {"web"}
    assert spec.external_secrets == {"password"}
    assert list(spec.networks) == ["shop_default"]
    assert spec.secrets["shop_token"].data == b"hidden"
    assert "hidden" not in repr(spec)
    assert container(spec)["Secrets"] == [
        {"SecretName": "password", "File": {"Name": "db", "UID": "33", "GID": "0", "Mode": 0o400}},
        {"SecretName": "shop_token", "File": {"Name": "token", "UID": "0", "GID": "0", "Mode": 0o444}},
    ]


def test_mounted_project_files_become_configs_and_paths_on_the_node_stay(project: Project) -> None:
    project.put("stacks/config/nginx.conf", "events {}")
    project.put("site/index.php", "<?php")
    project.put("site/img/logo.png", b"\x89PNG\x00")
    project.put("site/.git/HEAD", "not this")
    project.put("site/run.sh", "#!/bin/sh").chmod(0o755)
    spec = project.read(
        """
        services:
          web:
            image: nginx
            volumes:
              - ../config/nginx.conf:/etc/nginx/nginx.conf:ro
              - {type: bind, source: ../../site, target: /var/www/html}
              - /proc:/host/proc:ro
              - data:/data
        volumes: {data: {}}
        """
    )
    found = {
        c["File"]["Name"]: (spec.configs[c["ConfigName"]].data, c["File"]["Mode"]) for c in container(spec)["Configs"]
    }  # type: ignore[attr-defined]
    assert found == {
        "/etc/nginx/nginx.conf": (b"events {}", 0o444),
        "/var/www/html/index.php": (b"<?php", 0o444),
        "/var/www/html/img/logo.png": (b"\x89PNG\x00", 0o444),
        "/var/www/html/run.sh": (b"#!/bin/sh", 0o555),
    }
    assert [mount["Target"] for mount in container(spec)["Mounts"]] == ["/host/proc", "/data"]  # type: ignore[attr-defined]
    assert all(len(name) <= 51 for name in spec.configs)


def test_two_services_share_the_config_of_a_file(project: Project) -> None:
    project.put("stacks/shop/a.conf", "a")
    spec = project.read(
        """
        services:
          web: {image: nginx, volumes: ['./a.conf:/a']}
          api: {image: nginx, volumes: ['./a.conf:/b']}
        """
    )
    assert len(spec.configs) == 1


@pytest.mark.parametrize(
    ("compose", "names"),
    [
        ("services: {web: {image: nginx, volumes: ['./gone:/a:ro']}}", ["gone", "shop_web"]),
        ("services: {web: {image: nginx, volumes: ['~/a:/a']}}", ["~"]),
        ("services: {web: {image: nginx, volums: []}}", ["volums"]),
        ("services: {web: {}}", ["shop"]),
        ("services: [", ["shop"]),
    ],
)
def test_an_invalid_file_is_an_error_with_the_reason(project: Project, compose: str, names: list[str]) -> None:
    with pytest.raises(StackUnreadable) as refused:
        project.read(compose)
    golden.check(refused.value, *names)
    assert "/root/" not in str(refused.value).partition("\n")[0]


def test_a_file_too_large_for_a_config_is_refused(project: Project) -> None:
    project.put("stacks/shop/big", b"x" * 1024 * 1001)
    with golden.raises(StackUnreadable, "1024000"):
        project.read("services: {web: {image: nginx, volumes: ['./big:/a']}}")


def test_a_file_that_cannot_be_read_is_refused(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    locked = project.put("stacks/shop/locked", "x")
    read = Path.read_bytes

    def refuse(path: Path) -> bytes:
        if path == locked:
            raise PermissionError(13, "Permission denied")
        return read(path)

    monkeypatch.setattr(Path, "read_bytes", refuse)
    with golden.raises(StackUnreadable, "shop_web", "Permission denied"):
        project.read("services: {web: {image: nginx, volumes: ['./locked:/a']}}")


def test_a_missing_compose_file_is_reported_with_its_setting(tmp_path: Path, docker: Path) -> None:
    with pytest.raises(StackUnreadable, match=r"stacks\.shop\.file"):
        read_stack("shop", tmp_path / "none.yaml", {}, docker)


def test_a_secret_may_hold_any_bytes(project: Project) -> None:
    project.put("stacks/shop/key", b"\xff\x00")
    spec = project.read("{services: {web: {image: nginx, secrets: [key]}}, secrets: {key: {file: ./key}}}")
    assert spec.secrets["shop_key"].data == b"\xff\x00"
