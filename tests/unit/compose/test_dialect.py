"""Translation of ``docker compose`` files and variables, and errors with line numbers."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.common import manual
from proxmox_swarm.compose import unsupported_keys
from proxmox_swarm.compose.compose import StackSpec, read_stack
from proxmox_swarm.swarm.engine.errors import StackUnreadable
from proxmox_swarm.swarm.services.service_spec import fields_of, spec_of
from tests import golden
from tests.unit.compose.conftest import Project


def task(spec: StackSpec, service: str = "web") -> dict[str, Any]:
    found: dict[str, Any] = spec.services[f"shop_{service}"]["TaskTemplate"]
    return found


def variables(spec: StackSpec) -> dict[str, str]:
    return dict(entry.split("=", 1) for entry in task(spec)["ContainerSpec"]["Env"])


def refused(project: Project, compose: str, **env: str) -> str:
    with pytest.raises(StackUnreadable) as caught:
        project.read(compose, **env)
    return str(caught.value)


def test_no_variable_comes_from_the_environment_of_the_cli(project: Project) -> None:
    names = ("HOME", "DOCKER_HOST", "DOCKER_CONFIG", "PWD", "PATH", "USER")
    listed = ", ".join(f"{name}: '${{{name}:-none}}'" for name in names)
    spec = project.read(f"services: {{web: {{image: nginx, environment: {{{listed}}}}}}}")
    assert variables(spec) == dict.fromkeys(names, "none")


def test_declared_variables_may_have_the_names_of_docker_cli_variables(project: Project) -> None:
    spec = project.read(
        "services: {web: {image: nginx, environment: [DOCKER_HOST, HOME]}}", DOCKER_HOST="tcp://proxy", HOME="/h"
    )
    assert variables(spec) == {"DOCKER_HOST": "tcp://proxy", "HOME": "/h"}


def test_a_container_variable_without_a_value_comes_from_the_stack_env(project: Project) -> None:
    project.put("stacks/shop/web.env", "FROM_FILE\nSET=1\n# comment\n")
    compose = """
        services:
          web:
            image: nginx
            env_file: web.env
            environment:
              - TOKEN
              - EMPTY=
    """
    given = {"TOKEN": "secret word", "FROM_FILE": "f"}
    assert variables(project.read(compose, **given)) == {**given, "SET": "1", "EMPTY": ""}
    unset = project.read(compose, TOKN="x", FROM_FILE="f")
    assert "TOKEN" in task(unset)["ContainerSpec"]["Env"]  # without "=", as `docker stack deploy` sends it
    golden.check(unset.warnings, "compose.yaml", "line 7", "TOKEN", "TOKN", "stacks.shop.env")
    golden.check(project.read(compose, TOKEN="x").warnings, "web.env", "line 1")
    golden.check(project.read("services: {web: {image: nginx, environment: {A: }}}").warnings, "line 1", "A")


def test_an_unset_variable_of_a_container_is_deployed_as_unset(project: Project) -> None:
    spec = project.read("services: {web: {image: nginx, environment: [OPTIONAL, EMPTY=]}}")
    sent = spec_of(fields_of(spec.services["shop_web"]))
    assert sorted(sent["TaskTemplate"]["ContainerSpec"]["Env"]) == ["EMPTY=", "OPTIONAL"]


@pytest.mark.parametrize(
    "key", ["devices: ['/dev/dri:/dev/dri']", "privileged: true", "tmpfs: /run", "pid: host", "build: ."]
)
def test_a_key_that_a_swarm_ignores_gets_one_warning_with_its_line(project: Project, key: str) -> None:
    plain = project.read("services:\n  web:\n    image: a")
    spec = project.read(f"services:\n  web:\n    image: a\n    {key}")
    assert spec.services == plain.services
    (warning,) = spec.warnings
    assert golden.mentions(warning, "line 4", key.partition(":")[0])


def test_the_devices_warning_links_to_the_manual(project: Project) -> None:
    (warning,) = project.read("services:\n  web:\n    image: a\n    devices: [/dev/dri]").warnings
    assert manual.page("devices") in warning


def test_an_unset_variable_is_reported_with_its_line(project: Project) -> None:
    text = refused(project, "services:\n  web:\n    image: nginx:${TAG}\n    user: $OWNER\n    tty: true", TGA="1")
    golden.check(text, "compose.yaml", "line 3", "TAG", "line 4", "OWNER", "TGA")
    text = refused(project, "services: {web: {image: 'nginx:${A:-${B}}'}}")
    golden.check(text, "line 1", "B")


def test_the_message_of_a_required_variable_is_never_its_value(project: Project) -> None:
    compose = "services: {web: {image: a, environment: {A: '${A:?must-be-set}', B: '$${A?a-b} ${C:-x?y}'}}}"
    assert variables(project.read(compose, A="1")) == {"A": "1", "B": "${A?a-b} x?y"}
    assert golden.mentions(refused(project, compose), "A", "must-be-set")


def test_compose_only_keys_are_translated_for_swarm(project: Project) -> None:
    spec = project.read(
        """
        name: my-shop
        version: 3.8
        services:
          web:
            image: nginx
            restart: "no"
            scale: "3"
            mem_limit: 64m
            cpus: 0.5
            read_only: yes
            user: 1000
            develop: {watch: []}
            ports: [{target: "80", published: "8080"}]
            depends_on:
              db: {condition: service_healthy}
            environment: {condition: As It Is, DEBUG: true, COUNTRY: no, PORTS: 22:22, DAY: 2024-01-02, MODE: 0644, SIZE: 12}
            env_file: [{path: gone.env, required: false}]
            deploy: {x-note: a, labels: {x-mine: b}}
            configs: [{source: hello, target: /hello}]
          db: {image: postgres, restart: on-failure, deploy: {restart_policy: {condition: Any}}}
        configs:
          hello: {content: "price: 5 $$ in ${COUNTRY}"}
        secrets:
          key: {environment: KEY}
        """,
        COUNTRY="Österreich",
        KEY="$${not filled in}",
    )
    web, body = task(spec), spec.services["shop_web"]
    assert web["RestartPolicy"]["Condition"] == "none"
    assert task(spec, "db")["RestartPolicy"]["Condition"] == "any"
    assert body["Mode"]["Replicated"]["Replicas"] == 3
    assert web["Resources"]["Limits"] == {"NanoCPUs": 500_000_000, "MemoryBytes": 64 * 1024**2}
    assert (web["ContainerSpec"]["ReadOnly"], web["ContainerSpec"]["User"]) == (True, "1000")
    assert body["EndpointSpec"]["Ports"][0]["PublishedPort"] == 8080
    assert body["Labels"]["x-mine"] == "b"
    assert variables(spec) == {
        "condition": "As It Is",
        "DEBUG": "true",
        "COUNTRY": "no",
        "PORTS": "22:22",
        "DAY": "2024-01-02",
        "SIZE": "12",
        "MODE": "420",  # as in `docker stack deploy`; the warning is checked below
    }
    assert spec.configs["shop_hello"].data.decode() == "price: 5 $ in Österreich"
    assert spec.secrets["shop_key"].data.decode() == "$${not filled in}"
    assert (
        spec.configs["shop_hello"].labels == spec.secrets["shop_key"].labels == {"com.docker.stack.namespace": "shop"}
    )
    golden.check([warning.partition("line ")[2] for warning in spec.warnings], "17")


@pytest.mark.parametrize(
    ("compose", "texts"),
    [
        ("services:\n  web:\n    image: nginx\n    volums: []", ["line 4", "services.web", "volums"]),
        ("services:\n  web:\n    image: nginx\n    ports: {a: 1}", ["line 4", "services.web.ports"]),
        ("services:\n  web: {image: a, volums: []}", ["volums", "volumes"]),
        (
            "services:\n  web:\n    image: a\n    cpuset: '1'",
            ["line 4", "cpuset", "{resources: {limits: {cpus: '0.5'}}}"],
        ),
        ("services:\n  web: {build: .}", ["line 2", "Dockerfile"]),
        ("services:\n  web: {image: nginx, deploy: {mode: Global}}", ["line 2", "web", "Global"]),
        (
            "services:\n  web:\n    image: nginx\n    deploy: {endpoint_mode: dnsrr.}",
            ["line 4", "endpoint_mode", "'dnsrr.'", "vip, dnsrr"],
        ),
        ("services:\n  web: {image: nginx}\nvolume: {}", ["line 3", "volume"]),
    ],
)
def test_an_invalid_key_or_value_is_refused_with_its_line(project: Project, compose: str, texts: list[str]) -> None:
    text = refused(project, compose)
    golden.check(text, *texts)
    assert "stacks/shop/compose.yaml: line " in text


def test_an_old_file_gets_no_new_warnings(project: Project) -> None:
    spec = project.read(
        """
        version: "3.1"
        services: {web: {image: nginx, networks: [a], secrets: [b], volumes: ['data:/c']}}
        networks: {a: {external: {name: other-a}}}
        secrets: {b: {external: {name: other-b}}}
        volumes: {data: {external: {name: other-c}}}
        """
    )
    assert (spec.external_networks, spec.external_secrets) == ({"other-a"}, {"other-b"})
    assert task(spec)["ContainerSpec"]["Mounts"][0]["Source"] == "other-c"
    assert spec.warnings == ()


def test_a_service_with_a_profile_is_deployed_only_if_the_profile_is_enabled(project: Project) -> None:
    file = project.put(
        "compose.yaml",
        """
        services:
          web: {image: nginx}
          debug: {image: 'a:${NOT_SET_HERE}', profiles: [debug, all]}
          b: {image: b, profiles: []}
        """,
    )
    assert read_stack("shop", file, {}, project.docker).services.keys() == {"shop_web", "shop_b"}
    with_profile = read_stack("shop", file, {"NOT_SET_HERE": "1"}, project.docker, profiles=["all"])
    assert with_profile.services.keys() == {"shop_web", "shop_b", "shop_debug"}


def test_several_files_are_merged(project: Project) -> None:
    """Relative paths start at the first file's folder. A comma in a path is not a separator."""
    project.put("a, b/site/index.html", "hello")
    first = project.put(
        "a, b/compose.yaml", "services: {web: {image: nginx, ports: ['80:80'], volumes: ['./site:/srv']}}"
    )
    second = project.put(
        "prod/more.yaml", "version: '3.2'\nservices: {web: {ports: ['443:443'], deploy: {replicas: 3}}}"
    )
    spec = read_stack("shop", first, {}, project.docker, over=[second])
    body = spec.services["shop_web"]
    assert [port["PublishedPort"] for port in body["EndpointSpec"]["Ports"]] == [80, 443]
    assert body["Mode"]["Replicated"]["Replicas"] == 3
    assert [config.data for config in spec.configs.values()] == [b"hello"]
    second.write_text("services:\n  web:\n    prts: []")
    with pytest.raises(StackUnreadable, match=r"prod/more\.yaml: line 3: services\.web Additional property prts"):
        read_stack("shop", first, {}, project.docker, over=[second])


def test_secret_drivers_and_template_drivers_are_kept(project: Project) -> None:
    project.put("stacks/shop/t", "{{ .Service.Name }}")
    spec = project.read(
        """
        services: {web: {image: nginx, secrets: [a, b], configs: [made-by-hand]}}
        secrets: {a: {driver: vault, driver_opts: {path: x}}, b: {file: t, template_driver: golang}}
        configs: {made-by-hand: {external: true}}
        """
    )
    assert spec.secret_drivers == {"shop_a": {"Name": "vault", "Options": {"path": "x"}}}
    assert spec.secrets["shop_b"].templating == "golang"
    assert spec.external_configs == {"made-by-hand"}


def test_cli_output_is_decoded_as_utf_8_in_any_locale(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    run = subprocess.run

    def checked_run(*arguments: Any, **options: Any) -> Any:
        assert options["encoding"] == "utf-8"
        assert options["env"] == {}
        return run(*arguments, **options)

    monkeypatch.setattr(subprocess, "run", checked_run)
    spec = project.read("services: {web: {image: nginx, environment: {A: 'ü${B}'}}}", B="é")
    assert variables(spec) == {"A": "üé"}


def test_a_missing_file_of_several_is_named(project: Project, tmp_path: Path) -> None:
    first = project.put("compose.yaml", "services: {web: {image: nginx}}")
    with pytest.raises(StackUnreadable, match=r"none\.yaml: No such file"):
        read_stack("shop", first, {}, project.docker, over=[tmp_path / "none.yaml"])


def test_suggested_replacements_for_unsupported_keys_are_accepted(project: Project) -> None:
    """Each suggestion that is YAML is read verbatim."""
    texts = [*unsupported_keys.REFUSED.values(), *unsupported_keys.NEEDS_COMPOSE.values()]
    for text in {text for text in texts if text.startswith(("deploy:", "user:", "volumes: ["))}:
        project.read(f"services:\n  web:\n    image: a\n    {text}\n")
    spec = project.read(
        "services: {web: {image: a, networks: [host], network_mode: host}}\nnetworks: {host: {external: true}}"
    )
    assert task(spec)["Networks"][0]["Target"] == "host"
    assert spec.warnings == ()
