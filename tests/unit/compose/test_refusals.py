"""Specs that the Docker CLI accepts but the engine rejects are refused in the preview, with the field and a fix."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.compose.capacity import DeclaredNode, objections
from proxmox_swarm.compose.capacity.placeholders import escaped, unknown
from proxmox_swarm.compose.compose import read_stack
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.toolchain import docker_cli
from tests import golden

NODES = [DeclaredNode(f"n{n}", "manager", "active", {}, 4, 8, adopted=False) for n in (1, 2, 3)]
LONG = "s" * 59

#: A service for each mistake, and the names in its refusal.
MISTAKES = {
    "dotted.name": ("{}", []),
    LONG: ("{}", ["64", "63"]),
    "no-address": (
        "{ports: ['8081:80'], deploy: {endpoint_mode: dnsrr}}",
        ["8081", "endpoint_mode: vip", "{target: 80, published: 8081, mode: host}"],
    ),
    "port-twice": ("{ports: ['90:80', '90:81']}", ["90/tcp", "2"]),
    "job": (
        "{deploy: {mode: replicated-job, update_config: {parallelism: 1}}}",
        ["deploy.update_config"],
    ),
    "sweep": (
        "{deploy: {mode: global-job, update_config: {parallelism: 1}}}",
        ["deploy.update_config"],
    ),
    "mode": ("{deploy: {endpoint_mode: '${MODE}'}}", ["deploy.endpoint_mode", "dns", "vip, dnsrr"]),
    "restart": (
        "{deploy: {restart_policy: {condition: '${CONDITION}'}}}",
        ["deploy.restart_policy.condition", "always", "any, on-failure, none"],
    ),
    "failure": (
        "{deploy: {update_config: {failure_action: '${ACTION}'}}}",
        ["update_config.failure_action", "restart"],
    ),
    "rollback": (
        "{deploy: {rollback_config: {failure_action: '${ROLLBACK}'}}}",
        ["rollback_config.failure_action", "stop"],
    ),
    "cpus": ("{deploy: {resources: {limits: {cpus: '0.0001'}}}}", ["limits.cpus", "0.0001", "0.001"]),
    "memory": ("{deploy: {resources: {reservations: {memory: 2M}}}}", ["reservations.memory", "2M", "4M"]),
    "delay": ("{deploy: {update_config: {delay: -5s}}}", ["deploy.update_config.delay", "-5s"]),
    "backoff": ("{deploy: {restart_policy: {delay: -1s}}}", ["deploy.restart_policy.delay", "-1s"]),
    "health": ("{healthcheck: {test: 'true', interval: 10us}}", ["healthcheck.interval", "0.01ms", "1ms"]),
    "ratio": ("{deploy: {update_config: {max_failure_ratio: 30}}}", ["max_failure_ratio", "30", "0.3"]),
    "volumes": ("{volumes: ['data:/x', 'more:/x']}", ["2", "/x"]),
    "letter": ("{volumes: ['a:/x']}", ["a:/x"]),
    "mesh": ("{networks: [ingress]}", ["networks", "ingress"]),
    "idle": (
        "{deploy: {replicas: 0, placement: {constraints: ['node.role = manager']}}}",
        ["node.role = manager"],
    ),
    "hostname": ("{hostname: 'web-{{.Node.Name}}'}", ["hostname", "{{.Node.Name}}", "{{.Node.Hostname}}"]),
    "environment": (
        "{environment: {HELLO: 'Dear {{ name }},'}}",
        ["HELLO", "{{ name }}", "{{`{{ name }}`}}"],
    ),
}
#: The reader refuses an invalid value itself. A service in Python can have one, so these are replaced in the specs.
ENV = {"MODE": "dnsrr", "CONDITION": "on-failure", "ACTION": "continue", "ROLLBACK": "continue"}
#: Valid services that resemble the mistakes.
VALID = {
    "address": "{ports: ['8081:80']}",
    "on-node": "{ports: [{target: 80, published: 8082, mode: host}], deploy: {endpoint_mode: dnsrr}}",
    "protocols": "{ports: ['53:53/tcp', '53:53/udp', '80', '81']}",
    "once": "{deploy: {mode: replicated-job, restart_policy: {condition: none}}}",
    "spread": "{deploy: {mode: global, placement: {max_replicas_per_node: 1}}}",
    "small": "{deploy: {resources: {limits: {cpus: '0.001', memory: 4M}}, update_config: {delay: 0s, max_failure_ratio: 1}}}",
    "slots": "{volumes: ['slot:/x'], hostname: '{{.Service.Name}}-{{.Task.Slot}}', environment: {A: '{{`{{ name }}`}}'}}",
}


@pytest.fixture(scope="module")
def services(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Json]:
    """The invalid and valid services, as the Docker CLI sends them."""
    bodies = {**{name: body for name, (body, _) in MISTAKES.items()}, **VALID}
    lines = [f"  {name}: {{image: nginx{', ' if body != '{}' else ''}{body[1:]}" for name, body in bodies.items()]
    file: Path = tmp_path_factory.mktemp("shop") / "compose.yaml"
    file.write_text(
        "\n".join(
            [
                "services:",
                *lines,
                "volumes: {data: {}, more: {}, slot: {name: 'slot-{{.Task.Slot}}'}}",
                "networks: {ingress: {external: true}}",
            ]
        )
    )
    found = dict(read_stack("shop", file, ENV, docker_cli.program()).services)
    found["shop_mode"]["EndpointSpec"]["Mode"] = "dns"
    found["shop_restart"]["TaskTemplate"]["RestartPolicy"]["Condition"] = "always"
    found["shop_failure"]["UpdateConfig"]["FailureAction"] = "restart"
    found["shop_rollback"]["RollbackConfig"]["FailureAction"] = "stop"
    return found


@pytest.mark.parametrize("name", MISTAKES)
def test_an_invalid_service_is_refused_with_a_suggested_fix(services: dict[str, Json], name: str) -> None:
    full = f"shop_{name}"
    (found,) = refusals_in(objections({full: ServiceSpec(services[full])}, NODES))
    assert found.startswith(f"{full}: ")
    golden.check(found, *MISTAKES[name][1])


@pytest.mark.parametrize("name", VALID)
def test_a_service_that_the_engine_accepts_is_not_refused(services: dict[str, Json], name: str) -> None:
    assert objections({name: ServiceSpec(services[f"shop_{name}"])}, NODES) == []


def test_two_files_at_one_path_are_refused() -> None:
    """Files of the project become configs; the CLI has not seen them as such."""
    configs = [{"ConfigName": name, "File": {"Name": "/etc/a"}} for name in ("one", "two")]
    (found,) = refusals_in(
        objections({"a": ServiceSpec({"TaskTemplate": {"ContainerSpec": {"Configs": configs}}})}, NODES)
    )
    golden.check(found, "a", "configs", "2", "/etc/a")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("plain {text}", ""),
        ("{{.Service.Labels.tier}} {{ .Node.Platform.OS }} {{- .Task.ID -}}", ""),
        ("{{.Service.Labels.other}}", "{{.Service.Labels.other}}"),
        ("{{.Task}} {{.Task.Replica}}", "{{.Task.Replica}}"),
        ('{{if eq .Task.Slot "1"}}first{{end}}', ""),
        ("{{ .Values.host | quote }}", "{{.Values.host}}"),
        ("half {{ open", "{{"),
        ("{{.Task.ID}} and {{", "{{"),
        (escaped("{{ name }}"), ""),
        (escaped("{{"), ""),
    ],
)
def test_unknown_template_placeholders_are_detected(text: str, expected: str) -> None:
    assert unknown(text, {"tier": "web"}) == expected
