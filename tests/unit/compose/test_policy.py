"""The `policy` rules: compliant and violating declarations, and their messages."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from proxmox_swarm.common.finding import refusals_in, warnings_in
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.policy import judge
from proxmox_swarm.settings import Settings, read_stack_file, resolve
from proxmox_swarm.settings.schema import Policy
from proxmox_swarm.settings.translate import aliases
from tests import golden
from tests.unit.components.graph import ROOT
from tests.unit.compose.conftest import Project

HEAD = "networks: {host: {external: true}}\nservices:\n  web:\n"
LIMIT = "    deploy: {resources: {limits: {memory: 64M}}}\n"
VALID = f"    image: nginx:1\n{LIMIT}"
#: A rule, a compliant service, a violating service, and the line number and names in the message.
SERVICES = [
    ("imagesPinned", f"    image: me:5000/nginx:1\n{LIMIT}", f"{LIMIT}    image: me:5000/nginx\n", 5, []),
    ("imagesPinned", f"    image: a@sha256:{'a' * 64}\n{LIMIT}", f"    image: a:latest\n{LIMIT}", 4, ['a:latest']),
    ("privileged", f"{VALID}    cap_add: [CHOWN, NET_RAW]", f"{VALID}    cap_add: [CHOWN, SYS_ADMIN]", 6, ['SYS_ADMIN']),
    ("privileged", f"{VALID}    cap_drop: [ALL]", f"{VALID}    cap_add: [ALL]", 6, ['ALL']),
    ("hostNetwork", f"{VALID}    networks: [default]", f"{VALID}    networks: [host]", 6, ['overlay']),
    ("dockerSocket", f"{VALID}    volumes: ['/var:/d']", f"{VALID}    volumes: ['/var/run/docker.sock:/s']", 6, []),
    ("dockerSocket", f"{VALID}    volumes: ['/srv/run:/d']", f"{VALID}    volumes: ['/run/../run/:/s']", 6, ['/run/']),
    ("dockerSocket", f"{VALID}    volumes: ['data:/']", f"{VALID}    volumes: ['/:/host:ro']", 6, ['volumes: /']),
    ("limits", VALID, "    image: nginx:1", 3, []),
    ("publishedPorts", f"{VALID}    ports: ['443:1']", f"{VALID}    ports: ['443:1', '8080:80']", 6, ['8080']),
    ("publishedPorts", f"{VALID}    expose: [8080]", f"{VALID}    ports: ['80']", 6, []),
]  # fmt: skip


def verdicts(settings: Settings, specs: dict[str, StackSpec]) -> tuple[list[str], list[str]]:
    found = judge(settings, specs)
    return refusals_in(found), warnings_in(found)


def settings_with(policy: dict[str, Any], **changes: Any) -> Settings:
    good = read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm")
    return resolve({**good, **changes, "policy": policy}, project="swarm", stack="prod")


@pytest.mark.parametrize(("rule", "compliant", "violating", "line", "names"), SERVICES)
def test_a_service_rule_respects_its_level_and_exceptions(
    project: Project, rule: str, compliant: str, violating: str, line: int, names: list[str]
) -> None:
    volumes = "\nvolumes: {data: {}}\n"
    good, bad = (project.read(f"{HEAD}{text}{volumes}") for text in (compliant, violating))
    assert verdicts(settings_with({rule: "refuse"}), {"shop": good}) == ([], [])
    [refused], advised = verdicts(settings_with({rule: "refuse"}), {"shop": bad})
    assert advised == []
    assert refused.startswith("shop_web: ")
    golden.check(refused, *names)
    golden.check(refused, "shop", f"{project.folder}/stacks/shop/compose.yaml", f"line {line}")
    exception = f"{{rule: {rule}, service: shop_web, reason: WHY}}"
    golden.check(refused, f"policy.{rule}", "policy.exceptions", exception)
    assert verdicts(settings_with({rule: "advise"}), {"shop": bad}) == ([], [refused])
    assert verdicts(settings_with({rule: "off"}), {"shop": bad}) == ([], [])
    exempt = {"rule": rule, "service": "shop_web", "reason": "it has to be"}
    assert verdicts(settings_with({rule: "refuse", "exceptions": [exempt]}), {"shop": bad}) == ([], [])


def test_every_policy_rule_is_tested() -> None:
    rules = {*aliases(Policy)} - {"exceptions"}
    assert rules == {*(rule for rule, *_ in SERVICES), "managersSpread", "managersProtected"}


def test_a_bind_volume_that_exposes_the_docker_socket_is_refused(project: Project) -> None:
    device = "{driver_opts: {type: none, o: bind, device: /run}}"
    spec = project.read(f"services: {{web: {{image: a, volumes: ['sock:/s']}}}}\nvolumes: {{sock: {device}}}")
    [refused], _ = verdicts(settings_with({"dockerSocket": "refuse"}), {"shop": spec})
    golden.check(refused, "/run")


def test_the_port_of_the_virtual_ip_may_be_published(project: Project) -> None:
    spec = project.read("services: {web: {image: a, ports: ['8443:80']}}")
    policy = {"publishedPorts": "refuse"}
    assert verdicts(settings_with(policy), {"shop": spec})[0]
    cluster = {"addressPool": "10.201.0.0/16", "virtualIp": {"address": "192.168.4.20", "port": 8443}}
    assert verdicts(settings_with(policy, cluster=cluster), {"shop": spec}) == ([], [])


def test_managers_spread_refuses_unevenly_placed_managers() -> None:
    policy, guards = {"managersSpread": "refuse"}, {"managersOnOneHost": True}
    assert verdicts(settings_with(policy), {}) == ([], [])
    nodes = read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm")["nodes"]
    assert isinstance(nodes, dict)
    nodes["docker-app-2"]["host"] = "pve01"
    [refused], _ = verdicts(settings_with(policy, nodes=nodes, guards=guards), {})
    golden.check(refused, "docker-app-2", "pve01", "docker-app-1")
    assert (
        "(nodes.docker-app-2.host)" in refused and "{rule: managersSpread, node: docker-app-2, reason: WHY}" in refused
    )
    policy["exceptions"] = [{"rule": "managersSpread", "node": "docker-app-2", "reason": "pve02 is full"}]  # type: ignore[assignment]
    assert verdicts(settings_with(policy, nodes=nodes, guards=guards), {}) == ([], [])


def test_managers_protected_refuses_an_unprotected_stack() -> None:
    policy = {"managersProtected": "refuse"}
    proxmox = read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm")["proxmox"]
    assert isinstance(proxmox, dict)
    assert verdicts(settings_with(policy, proxmox={**proxmox, "protect": True}), {}) == ([], [])
    [refused], _ = verdicts(settings_with(policy, proxmox={**proxmox, "protect": False}), {})
    assert "(proxmox.protect)" in refused and "{rule: managersProtected, reason: WHY}" in refused


def test_an_unused_policy_exception_gets_a_warning(project: Project) -> None:
    spec = project.read("services: {web: {image: a}}")
    exceptions = [
        {"rule": "limits", "service": "shop_wbe", "reason": "misspelt"},
        {"rule": "hostNetwork", "service": "shop_web", "reason": "it was there once"},
        {"rule": "managersProtected", "reason": "it is on"},
        {"rule": "managersSpread", "node": "docker-ap-1", "reason": "misspelt, and spread"},
    ]
    refused, advised = verdicts(settings_with({"limits": "refuse", "exceptions": exceptions}), {"shop": spec})
    assert len(refused) == 1
    golden.check(
        advised,
        "policy.exceptions[0]",
        "limits",
        "shop_wbe",
        "shop_web",
        "policy.exceptions[1]",
        "hostNetwork",
        "policy.exceptions[2]",
        "managersProtected",
        "policy.exceptions[3]",
        "managersSpread",
        "docker-ap-1",
        "docker-app-1",
    )


def test_policy_messages_redact_encrypted_values(project: Project) -> None:
    spec = project.read("services: {web: {image: 'nginx/${TOKEN}'}}", TOKEN="very-hidden")
    spec = replace(spec, hidden=frozenset({"very-hidden"}))
    [refused], _ = verdicts(settings_with({"imagesPinned": "refuse"}), {"shop": spec})
    assert "nginx/[secret]" in refused and "very-hidden" not in refused
