"""A cluster in typed arguments: the same settings, validation and graph as in YAML, and the rule for outputs."""

import ast
import base64
import dataclasses
import json
import keyword
import subprocess
import sys
from pathlib import Path

import pulumi
import pytest
from pydantic.alias_generators import to_camel, to_snake

import proxmox_swarm as swarm
from proxmox_swarm.components import cluster_args
from proxmox_swarm.components.arguments import cluster as arguments
from proxmox_swarm.components.arguments import generate, inputs, placeholders
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.settings import load, read_stack_file, reference
from tests import golden
from tests.unit.components.graph import PROJECT, ROOT, SECRET, STACK, UNKNOWN, run, run_main
from tests.unit.components.typed import IMAGE, KEY, Database, compose, shape, small


@pytest.fixture(autouse=True)
def no_network(monkeypatch, tmp_path):
    monkeypatch.setattr(endpoint, "first_answering", lambda endpoints: endpoints[0])
    monkeypatch.setattr("proxmox_swarm.components.docker_stacks.own_stack.has_key", lambda _: False)
    monkeypatch.chdir(tmp_path)


def cluster(**more):
    return swarm.SwarmCluster(STACK, small(**more))


def stack(**args):
    ref = swarm.SwarmRef(managers=[], cluster_id="id", nodes=[])
    return swarm.Stack("shop", swarm.StackArgs(swarm=ref, **args))


def test_the_generated_classes_are_up_to_date():
    command = "python -m proxmox_swarm.components.arguments.generate"
    assert Path(cluster_args.__file__).read_text() == generate.source(), f"write the output of `{command}` to the file"


@pytest.mark.parametrize(("path", "model"), reference.models().items())
def test_every_key_of_the_settings_has_an_argument(path, model):
    hint = swarm.SwarmClusterArgs
    for part in (path if path.split(".")[0] in hint.__annotations__ else f"pools.<pool>.{path}").split("."):
        fields = {to_camel(name): kind for name, kind in inputs.fields_of(hint).items()}
        hint = fields[part] if part in fields else inputs.entry_of(hint)
    names = inputs.fields_of(hint) or inputs.fields_of(inputs.entry_of(hint))
    assert {to_camel(name.rstrip("_")) for name in names} >= reference.keys_of(model).keys()


def as_python(value, hint):
    if isinstance(value, list):
        return tuple(as_python(entry, inputs.entry_of(hint)) for entry in value)
    if not isinstance(value, dict):
        return value
    if not (fields := inputs.fields_of(hint)):
        return {key: as_python(entry, inputs.entry_of(hint)) for key, entry in value.items()}
    names = {key: key if key in fields else to_snake(key) + "_" * keyword.iskeyword(key) for key in value}
    return {names[key]: as_python(entry, fields[names[key]]) for key, entry in value.items()}


@pytest.mark.parametrize("file", ["tests/upgrade/record/settings/Pulumi.every-key.yaml", "Pulumi.prod.yaml"])
@pytest.mark.parametrize("spelling", ["python", "yaml"])
def test_the_values_of_a_stack_file_give_the_same_settings(file, spelling):
    raw, found = read_stack_file(ROOT / file, PROJECT), []
    args = as_python(raw, swarm.SwarmClusterArgs) if spelling == "python" else raw
    run(lambda: found.append(arguments.read(STACK, args).settings))
    assert found == [load(raw, project=PROJECT, stack=STACK, base=ROOT)]


def test_the_quorum_and_the_pools_give_the_graph_of_a_stack_file(tmp_path):
    file = compose(tmp_path, environment={"A": "${A}"})
    config = {
        "proxmox": {"endpoints": ["https://pve01:8006"], "hosts": {"pve01": {"datastore": "tank"}}, "image": IMAGE},
        "networks": {"main": {"subnet": "192.168.4.0/24"}},
        "access": {"keys": [KEY]},
        "pools": {
            "manager": {"role": "manager", "count": 1, "id": 4100, "ip": 30},
            "app": {"count": 1, "id": 4200, "ip": 40, "data": 10},
        },
        "secrets": {"token": "hunter2"},
        "stacks": {"shop": {"file": str(file), "env": {"A": "1"}}},
    }
    of_yaml = run_main({f"{PROJECT}:{key}": json.dumps(value) for key, value in config.items()})

    def program():
        given = pulumi.Output.from_input
        stacks = {"shop": swarm.DockerStackArgs(file=file, env={"A": given("1")})}
        cluster(access={"keys": [given(KEY)]}, secrets={"token": pulumi.Output.secret("hunter2")}, stacks=stacks)

    assert "Service shop_web" in of_yaml.resources
    assert shape(run(program)) == shape(of_yaml)


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"nodez": {}}, ["nodez", "Did you mean nodes?"]),
        ({"managers": {"count": 1, "id": 4100, "ip": 30, "cpu_typ": "host"}}, ["managers.cpu_typ", "cpu_type"]),
        ({"managers": {"count": 1, "id": 4100, "ip": 30, "role": "worker"}}, ["managers.role"]),
        ({"managers": {"count": 1, "id": 4100, "ip": 30, "data_mount": "/etc"}}, ["managers.data_mount"]),
        ({"worker_pools": {"a": {"count": 1, "id": 5, "ip": 40}}}, ["worker_pools.a.id = 5"]),
        ({"worker_pools": {"manager": {}}}, ["worker_pools.manager", "managers"]),
        ({"worker_pools": ["a"]}, ["worker_pools"]),
        ({"os": {"firewall": {"allow": [{"ports": [80], "from_": ["x"]}]}}}, ["os.firewall.allow[0].from_[0]"]),
    ],
    ids=lambda value: value[0] if isinstance(value, list) else "",
)
def test_an_invalid_value_is_refused_under_the_name_of_its_argument(change, named):
    with golden.raises(pulumi.RunError, *named):
        run(lambda: cluster(**change))


def test_all_problems_are_reported_together():
    with pytest.raises(pulumi.RunError, match=r"(?s)nodez.*rolling\.max_unavailable"):
        run(lambda: cluster(nodez={}, rolling={"max_unavailable": 0}))


@pytest.mark.parametrize(
    ("declare", "name"),
    [
        (lambda out: cluster(managers={"count": out}), "managers.count"),
        (lambda out: cluster(worker_pools={"a": {"hosts": [out]}}), "worker_pools.a.hosts[0]"),
        (lambda out: cluster(nodes={out: {}}), 'nodes["<name>"]'),
        (lambda out: cluster(secrets=out), "secrets"),
        (lambda out: cluster(docker={"daemon": {"mtu": out}}), "docker.daemon.mtu"),
        (lambda out: cluster(stacks={"a": {"env": out}}), "stacks.a.env"),
        (lambda out: stack(file=out), "file"),
        (lambda out: stack(env=out), "env"),
        (lambda out: stack(timeout=out), "timeout"),
        (lambda out: stack(networks={"a": {"encrypted": out}}), "networks.a.encrypted"),
        (lambda out: stack(registries={"ghcr.io": swarm.Login(out, out)}), 'registries["ghcr.io"].username'),
        (lambda out: stack(services={"a": swarm.Service(image=out, replicas=out)}), "services.a.replicas"),
        (
            lambda out: stack(services={"a": swarm.Service(image="a", mounts={"/a": swarm.Volume(source=out)})}),
            "source",
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_output_that_would_shape_the_graph_is_refused_by_name(declare, name):
    with golden.raises(pulumi.RunError, f"{name} is an Output"):
        run(lambda: declare(Database().id))


@pytest.mark.parametrize("field", [field.name for field in dataclasses.fields(swarm.Service)])
def test_each_option_of_a_service_takes_an_output_or_names_it(field):
    def program():
        stack(services={"web": swarm.Service(**{"image": "nginx:1", field: pulumi.Output.from_input("text")})})

    if field in ("image", "hostname", "user", "working_dir"):
        assert run(program)["Service shop_web"].inputs[field] == "text"
    else:
        with pytest.raises(pulumi.RunError, match=f"services.web.{field} is an Output"):
            run(program)


@pytest.mark.parametrize(
    ("declare", "name"),
    [
        (lambda: swarm.SwarmCluster("prod"), "SwarmClusterArgs"),
        (lambda: swarm.Stack("shop", {"file": "compose.yaml"}), "StackArgs"),
        (lambda: swarm.Stack("shop", swarm.StackArgs(swarm=Database())), "cluster.ref()"),
        (lambda: stack(services={"web": {"image": "nginx:1"}}), "services.web"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_argument_of_another_class_is_refused_by_name(declare, name):
    with golden.raises(pulumi.RunError, name):
        run(declare)


def declare_with(kind, file, env):
    """Declare a Docker stack in the cluster's arguments, or as a component."""
    return cluster(stacks={"shop": {"file": file, "env": env}}) if kind == "cluster" else stack(file=file, env=env)


both = pytest.mark.parametrize("kind", ["cluster", "stack"])


@both
def test_a_variable_reaches_the_service_which_depends_on_its_source(kind, tmp_path):
    file = compose(tmp_path, environment={"URL": "pg://${DB}/shop", "PASS": "${PASS}"}, ports=["${PORT}:80"])

    def program():
        db = Database(address="db.lan", port="8443")
        declare_with(kind, file, {"DB": db.address, "PORT": db.port, "PASS": pulumi.Output.secret("hunter2")})

    graph = run(program)
    service = graph["Service shop_web"].inputs
    assert service["env"] == {**SECRET, "value": {"URL": "pg://db.lan/shop", "PASS": "hunter2"}}
    assert service["ports"]["80/tcp"]["published"] == 8443
    assert "Database db" in graph.direct("Service shop_web")
    others = [one.inputs for key, one in graph.resources.items() if key != "Service shop_web"]
    assert "hunter2" not in json.dumps([others, graph.outputs, graph.component_outputs])


@both
def test_a_preview_makes_only_the_fields_with_an_unknown_variable_unknown(kind, tmp_path):
    file = compose(tmp_path, environment={"URL": "pg://${DB}/shop", "MODE": "a"}, ports=["${PORT}:80"])
    graph = run(lambda: declare_with(kind, file, {"DB": Database().id, "PORT": Database("port").id}), preview=True)
    service = graph["Service shop_web"].inputs
    assert service["env"] == {"URL": UNKNOWN, "MODE": "a"} and service["image"] == "nginx:1.29.3"
    assert service["ports"]["80/tcp"]["published"] == UNKNOWN
    assert placeholders.TEXT not in json.dumps([one.inputs for one in graph.resources.values()])


@both
def test_an_unknown_variable_that_no_placeholder_fits_is_named(kind, tmp_path):
    file = compose(tmp_path, deploy={"mode": "${MODE}"})
    with pytest.raises(pulumi.RunError, match="for MODE, because only `up` knows"):
        run(lambda: declare_with(kind, file, {"MODE": Database().id}), preview=True)


@both
def test_up_never_deploys_a_placeholder(kind, tmp_path):
    file = compose(tmp_path, environment={"DB": "${DB}"})
    with golden.raises(pulumi.RunError, "env.DB has no value"):
        run(lambda: declare_with(kind, file, {"DB": placeholders.unknown()}))


def test_a_preview_makes_unknown_keys_and_secrets_unknown(tmp_path):
    file = tmp_path / "compose.yaml"
    file.write_text("services: {web: {image: 'nginx:1', secrets: [token]}}\nsecrets: {token: {external: true}}\n")

    def program():
        new = Database().id
        hooks = swarm.HooksArgs(after_join="true", env={"A": new})
        cluster(
            access={"keys": [KEY, new]},
            secrets={"token": new},
            stacks={"shop": {"file": file}},
            cluster={"hooks": hooks},
        )

    graph = run(program, preview=True)
    assert graph["HostState app-1"].inputs["keys"] == [KEY, UNKNOWN]
    assert UNKNOWN in json.dumps(graph["Secret token"].inputs["value"])
    everything = json.dumps([one.inputs for one in graph.resources.values()])
    assert placeholders.TEXT not in everything and "(encrypted)" not in everything


def test_a_secret_is_refused_where_it_would_be_stored_as_plain_text():
    with golden.raises(pulumi.RunError, "cluster.hooks.env.A", "`secrets`"):
        run(lambda: cluster(cluster={"hooks": {"after_join": "true", "env": {"A": pulumi.Output.secret("hunter2")}}}))


def test_an_unknown_host_key_is_refused_by_name():
    with golden.raises(pulumi.RunError, "nodes.pi.host_key"):
        run(lambda: cluster(nodes={"pi": {"address": "192.0.2.9", "host_key": Database().id}}), preview=True)


def with_config(content, preview=False):
    service = swarm.Service(image="nginx:1", configs={"/app.ini": swarm.File(source="ini")})
    return run(lambda: stack(configs={"ini": content()}, services={"web": service}), preview=preview)


def test_the_content_of_a_config_may_be_an_output():
    assert shape(with_config(lambda: pulumi.Output.from_input("a=1"))) == shape(with_config(lambda: "a=1"))
    unknown = with_config(lambda: Database().id, preview=True)["Config shop_ini"].inputs
    assert (unknown["data"], unknown["version"]) == (UNKNOWN, UNKNOWN)


def test_a_secret_config_is_encrypted_and_its_name_has_no_plain_hash():
    graph = with_config(lambda: pulumi.Output.secret("a=1"))
    config = graph["Config shop_ini"].inputs
    assert config["data"] == {**SECRET, "value": base64.b64encode(b"a=1").decode()}
    assert config["version"] != with_config(lambda: "a=1")["Config shop_ini"].inputs["version"]
    assert graph["Service shop_web"].inputs["configs"]["/app.ini"]["config_name"] == f"shop_ini-{config['version']}"


def test_importing_the_package_loads_nothing_else():
    script = "import sys, proxmox_swarm; print(*(m for m in sys.modules if m.startswith(('pulumi', 'proxmox_swarm.'))))"
    assert subprocess.check_output([sys.executable, "-c", script], text=True).split() == []


def test_type_checkers_see_the_names_that_the_package_has():
    stub = ast.parse(Path(swarm.__file__).with_suffix(".pyi").read_text())
    names = {name.asname for node in stub.body if isinstance(node, ast.ImportFrom) for name in node.names} - {None}
    names |= {*cluster_args.__all__}
    assert all(getattr(swarm, name) for name in names)
    assert {name for name in dir(swarm) if name[0].isupper()} == {name for name in names if name[0].isupper()}
    assert not hasattr(swarm, "NodezArgs")
