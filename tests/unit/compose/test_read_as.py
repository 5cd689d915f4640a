"""Where `docker compose` and `docker stack deploy` differ, a stack keeps its values until `readAs` chooses."""

import subprocess

import pytest
import yaml

from proxmox_swarm.compose.compose import read_declared
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.swarm.services.service_spec import fields_of
from tests import golden
from tests.oracle import compare, generate

FILES = {
    ".env": "B=1\nCOMPOSE_PROFILES=x\n",
    "quoted.env": 'A="s3cret" # change\n',
    "variable.env": "A=${B}s3cret\n",
    "plain.env": "A=s3cret\n",
    "key.env": 'A="first\ns3cret\ns3cretline=="\n',
}
#: A service's keys in a file and in its override file, the field, and its value as a stack and as Compose.
DIFFERENT = {
    "quotes": ("env_file: quoted.env", "", "env", {"A": '"s3cret" # change'}, {"A": "s3cret"}),
    "variable": ("env_file: variable.env", "", "env", {"A": "${B}s3cret"}, {"A": "1s3cret"}),
    "lines": (
        "env_file: key.env",
        "",
        "env",
        {"A": '"first', "s3cretline": '="'},
        {"A": "first\ns3cret\ns3cretline=="},
    ),
    "default": ("environment: {A: '${C:-$B}'}", "", "env", {"A": "$B"}, {"A": "1"}),
    "operator": ("environment: {A: '${C-a:-b}'}", "", "env", {"A": "b"}, {"A": "a:-b"}),
    "hyphen": ("environment: {A: $B-s3cret}", "", "env", {"A": "1"}, {"A": "1-s3cret"}),
    "empty": ("environment: [B=]", "", "env", {"B": "1"}, {"B": ""}),
    "emptied": ("environment: {A: s3cret}", "environment: {A: ''}", "env", {"A": "s3cret"}, {"A": ""}),
    "unset": ("environment: {A: s3cret}", "environment: [A]", "env", {"A": "s3cret"}, {"A": False}),
    "order": ("environment: {A: base}", "env_file: plain.env", "env", {"A": "s3cret"}, {"A": "base"}),
    "comment": ("command: 'run #s3cret'", "", "command", ["run"], ["run", "#s3cret"]),
    "entrypoint": ("entrypoint: [], command: a", "", "entrypoint", None, [""]),
}
RETURNING = (("one", 1, ""), ("two", 2, "extends: one"), ("web", 1, "extends: two"))
#: The same, for corrections that apply to every stack. Ports are listed by the container's port.
CORRECTED = {
    "protocols": ("ports: ['53:53/tcp', '53:53/udp']", "user: a", "ports", ["53/tcp", "53/udp"]),
    "random": ("ports: ['53', '54']", "ports: ['80']", "ports", ["53/tcp", "54/tcp", "80/tcp"]),
    "reset": ("ports: ['5432:5432']", "ports: !reset []", "ports", []),
    "override": ("ports: ['80:80']", "ports: !override ['81:81']", "ports", ["81/tcp"]),
    "flag": ("read_only: true", "read_only: false", "read_only", None),
    "test": ("healthcheck: {test: [CMD, a]}", "healthcheck: {test: [CMD, b]}", "healthcheck", {"test": ["CMD", "b"]}),
    "nested": ("environment: {A: '${C:-${B}}', D: '${B:+x}', E: ^a$}", "", "env", {"A": "1", "D": "x", "E": "^a$"}),
    "replaced": ("user: $UNSET", "user: a", "user", "a"),
    "raw": ("env_file: [{path: quoted.env, format: raw}]", "", "env", {"A": '"s3cret" # change'}),
}


def write(project, cases):
    for name, text in FILES.items():
        project.put(name, text)
    for index, name in enumerate(("compose.yaml", "compose.override.yaml")):
        project.put(
            name, "services:\n" + "".join(f"  {key}: {{image: a, {case[index]}}}\n" for key, case in cases.items())
        )


def fields(stack, name):
    return fields_of(stack.services[f"shop_{name}"])


@pytest.mark.parametrize("read_as", [None, "stack", "compose"])
def test_a_stack_keeps_its_values_until_read_as_is_compose(project, read_as):
    write(project, DIFFERENT)
    stack = compare.read(project.folder, readAs=read_as)
    found = {name: fields(stack, name).get(case[2]) for name, case in DIFFERENT.items()}
    assert found == {name: case[4 if read_as == "compose" else 3] for name, case in DIFFERENT.items()}
    warned = [name for name in DIFFERENT if golden.mentions(stack.warnings, f"services.{name}", "stacks.shop.readAs")]
    assert warned == ([] if read_as else list(DIFFERENT))
    assert "s3cret" not in str(stack.warnings)


def test_the_expected_values_match_docker_compose_and_docker_stack_config(project):
    write(project, DIFFERENT | CORRECTED)
    assert compare.compare(project.folder, project.folder).outcome == "same"
    write(project, DIFFERENT)
    command = [project.docker, "stack", "config", "-c", "compose.yaml", "-c", "compose.override.yaml"]
    services = yaml.safe_load(subprocess.check_output(command, cwd=project.folder, env={"B": "1"}))["services"]
    found = {name: services[name].get(case[2].replace("env", "environment")) for name, case in DIFFERENT.items()}
    assert found == {name: case[3] for name, case in DIFFERENT.items()}


@pytest.mark.parametrize("read_as", [None, "compose"])
def test_values_that_docker_stack_deploy_loses_are_corrected_for_every_stack(project, read_as):
    write(project, CORRECTED)
    stack = compare.read(project.folder, readAs=read_as)
    for name, (_, _, field, expected) in CORRECTED.items():
        value = fields(stack, name).get(field)
        assert (sorted(value or ()) if field == "ports" else value) == expected, name
    assert stack.warnings == ()


def test_merged_stack_files_keep_their_spec(project):
    lists = "dns: [192.0.2.1], cap_add: [NET_ADMIN], extra_hosts: ['a:192.0.2.2']"
    base = f"ports: ['80-81:80-81'], volumes: ['data:/data'], networks: {{default: {{aliases: [a]}}}}, {lists}"
    project.put("compose.yaml", f"services: {{web: {{image: a, {base}}}}}\nvolumes: {{data: {{name: other}}}}")
    over = f"ports: ['80:8080'], networks: [default], {lists}"
    project.put("compose.override.yaml", f"services: {{web: {{{over}}}}}\nvolumes: {{data: {{labels: [a=b]}}}}")
    stack = compare.read(project.folder, readAs=None)
    web = fields(stack, "web")
    assert (sorted(web["ports"]), web["mounts"]["/data"]["source"]) == (["8080/tcp", "81/tcp"], "shop_data")
    assert (web["dns"], web["extra_hosts"]) == ({"nameservers": ["192.0.2.1"] * 2}, ["192.0.2.2 a"] * 2)
    assert web["networks"] == {"shop_default": {"aliases": ["a", "web"]}}
    golden.check(stack.warnings, "services.web.ports", "volumes.data.name", without=["dns"])


def test_a_line_that_only_compose_accepts_does_not_change_the_other_lines(project):
    project.put("stacks/shop/a.env", 'PW="a"\nexport A=1\nB = 2\nKEY="--- BEGIN\nabc\n--- END"\n')
    web = fields(project.read("services: {web: {image: a, env_file: a.env}}"), "web")
    assert web["env"] == {"PW": '"a"', "A": "1", "B": "2", "KEY": "--- BEGIN\nabc\n--- END"}


def test_a_password_with_a_dollar_sign_is_kept_and_not_printed(project):
    project.put("stacks/shop/a.env", "PW=pa$hunter2\n")
    stack = project.read("services: {web: {image: a, env_file: a.env}}")
    assert fields(stack, "web")["env"] == {"PW": "pa$hunter2"}
    golden.check(stack.warnings, "a.env", "line 1", "PW", without=["hunter2"])


def test_compose_profiles_and_included_env_files_apply_only_with_read_as_compose(project):
    project.put(".env", "COMPOSE_PROFILES=x")
    project.put("part/.env", "TAG=2")
    project.put("part/compose.yaml", "services: {web: {image: 'a:${TAG:-1}'}}")
    project.put("compose.yaml", "include: [part/compose.yaml]\nservices: {debug: {image: 'b:1', profiles: [x]}}")
    kept, chosen = (compare.read(project.folder, readAs=read_as) for read_as in (None, "compose"))
    assert [[spec.image for spec in one.service_specs.values()] for one in (kept, chosen)] == [["a:1"], ["b:1", "a:2"]]
    golden.check(kept.warnings, "services.web.image", "services.debug")


def test_an_unread_override_file_and_cr_line_endings_cause_warnings(project):
    project.put("compose.yaml", "services: {web: {image: a}}")
    project.put("compose.override.yaml", "services: {web: {user: a}}")
    project.put("a.env", "A=1\rB=2\r")
    declared = {"one": {"file": "compose.yaml", "envFile": "a.env"}, "two": {"files": ["compose.yaml"]}}
    stacks = read_declared({k: Stack.model_validate(v) for k, v in declared.items()}, project.folder, project.docker)
    golden.check(stacks["one"].warnings, "compose.override.yaml", "stacks.one.files", "a.env", "CR")
    assert stacks["two"].warnings == ()


def test_generated_projects_mean_the_same_as_in_docker_compose(tmp_path):
    """`make test-compose` runs 2,000 of these."""
    results = {}
    for seed in range(1, 31):
        generate.write(seed, tmp_path / str(seed))
        results[seed] = compare.compare(tmp_path / str(seed), tmp_path)
    assert {seed: result.details for seed, result in results.items() if result.outcome == "misread"} == {}
    assert sum(result.outcome == "same" for result in results.values()) >= 20


def test_the_comparison_finds_each_difference(project, monkeypatch):
    write(project, DIFFERENT)
    stack = compare.read(project.folder, readAs="stack")
    monkeypatch.setattr(compare, "read", lambda *_, **__: stack)
    result = compare.compare(project.folder, project.folder)
    assert (result.outcome, {detail.partition(".")[0] for detail in result.details}) == ("misread", {*DIFFERENT})


def test_a_path_from_a_variable_and_empty_nested_values_keep_their_meaning(project):
    for folder in ("", "part/"):
        project.put(f"{folder}a.env", f"A=/{folder}")
    keys = (
        "image: a, env_file: '${E:-./a.env}', healthcheck: {test: [CMD, a]}, deploy: {resources: {limits: {cpus: '1'}}}"
    )
    project.put("part/compose.yaml", f"services: {{web: {{{keys}}}}}")
    emptied = "healthcheck: {test: []}, deploy: {resources: {limits: {cpus: ''}}}"
    project.put("compose.yaml", f"include: [part/compose.yaml]\nservices: {{web: {{{emptied}}}}}")
    stack = compare.read(project.folder, readAs=None)
    web = fields(stack, "web")
    assert (web["env"], web["healthcheck"], web["limits"]) == ({"A": "/"}, {"test": ["CMD", "a"]}, {"cpus": 1})
    assert golden.mentions(stack.warnings, "environment.A", "healthcheck.test", "limits.cpus")


@pytest.mark.parametrize(("override", "name"), [("# nothing", "one"), ("name: two", "two")])
def test_the_project_name_resolves_despite_an_empty_override_or_an_unused_missing_secret(project, override, name):
    services = "{web: {image: a, user: $COMPOSE_PROJECT_NAME}, b: {image: a, profiles: [p], secrets: [q]}}"
    project.put("compose.yaml", f"name: one\nservices: {services}\nsecrets: {{q: {{file: missing}}}}")
    project.put("compose.override.yaml", override)
    assert fields(compare.read(project.folder), "web")["user"] == name


def test_a_stray_line_of_an_env_file_is_not_printed(project):
    project.put("stacks/shop/a.env", "KEY=first\nhunter2\n")
    golden.check(project.read("services: {web: {image: a, env_file: a.env}}").warnings, "line 2", without=["hunter2"])


def test_a_value_restored_through_extends_is_reported(project):
    services = [f"{name}: {{image: a, environment: [A={value}], {base}}}" for name, value, base in RETURNING]
    project.put("compose.yaml", f"services: {{{', '.join(services)}}}")
    result = compare.compare(project.folder, project.folder)
    assert (result.outcome, fields(result.stack, "web")["env"]) == ("reported", {"A": "1"})


def test_a_value_restored_by_an_override_file_is_not_reported(project):
    for name, value, _ in RETURNING:
        project.put(f"{name}.yaml", f"services: {{web: {{image: a, environment: [A={value}]}}}}")
    project.put("compose.yaml", "services: {}")
    stack = compare.read(project.folder, files=[f"{name}.yaml" for name, _, _ in RETURNING])
    assert (stack.warnings, fields(stack, "web")["env"]) == ((), {"A": "1"})
