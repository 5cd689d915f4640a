"""The program and the commands read a stack file identically, and refuse values that Pulumi would ignore or misread."""

import json
import re
import time

import pulumi
import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.components import stack_config
from proxmox_swarm.operations import context
from proxmox_swarm.runner import stack_settings
from tests import golden

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6 me"
GOOD = f"""\
config:
  swarm:proxmox:
    endpoints: ['https://pve01:8006']
    hosts: {{pve01: {{datastore: tank}}}}
    image: {{url: 'https://images.example.org/debian.qcow2', sha512: {"ab" * 64}, size: 3}}
  swarm:networks:
    main: {{subnet: 192.168.0.0/21}}
  swarm:access:
    keys: [{KEY}]
  swarm:nodes:
    app-1:
      role: manager
      host: pve01
      id: 4100
      ip: 30
"""
#: The number of the first line that a test appends.
NEXT_LINE = GOOD.count("\n") + 1


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(pulumi, "get_project", lambda: "swarm")
    monkeypatch.setattr(pulumi, "get_stack", lambda: "prod")
    return tmp_path


def read_as_command(project, text):
    (project / "Pulumi.prod.yaml").write_text(text, encoding="utf-8")
    return stack_settings.read_settings(project, "prod")


def read_as_program(**sections):
    """Return the program's settings for GOOD plus these sections. Call `read_as_command` first, to write the file."""
    image = {"url": "https://images.example.org/debian.qcow2", "sha512": "ab" * 64, "size": 3}
    good = {
        "proxmox": {"endpoints": ["https://pve01:8006"], "hosts": {"pve01": {"datastore": "tank"}}, "image": image},
        "networks": {"main": {"subnet": "192.168.0.0/21"}},
        "access": {"keys": [KEY]},
        "nodes": {"app-1": {"role": "manager", "host": "pve01", "id": 4100, "ip": 30}},
    }
    token = pulumi.runtime.config.CONFIG.set({f"swarm:{k}": json.dumps(v) for k, v in (good | sections).items()})
    try:
        return stack_config.read_settings()
    finally:
        pulumi.runtime.config.CONFIG.reset(token)


def refused(project, text):
    with pytest.raises(CommandError) as caught:
        read_as_command(project, text)
    return caught.value.detail


#: Pulumi ignores or converts these lines, so only the file shows the mistake. Each has a name expected in the message.
HIDDEN_BY_PULUMI = [
    ("swarm:stacks: {web: {}}", "swarm:stacks"),
    ("stacks: {web: {}}", "stacks"),
    ("app-2: {host: pve01, id: 4101, ip: 31}", "app-2"),
    ("Config: {swarm:stacks: {web: {}}}", "config"),
    ("environment: {swarm:stacks: {web: {}}}", "swarm:stacks"),
    ("  swram:stacks: {web: {}}", "swarm:stacks"),
    ("  Swarm:stack: {web: {}}", "swarm:stacks"),
    ("  proxmox-swarm:secrets: {a: b}", "swarm:secrets"),
    ("  homelab:cluster: {addressPool: 10.201.0.0/16}", "swarm:cluster"),
    ("  homelab:nodes: {app-2: {pool: app, host: pve01, id: 4101, ip: 31}}", "swarm:nodes"),
    ("  homelab:include: [more.yaml]", "swarm:include"),
    ("  pulumi:tags: {swarm:stacks: {web: {}}}", "swarm:stacks"),
    ("  nodes: {}", "line 10"),
    ("  swarm:nodes: {}", "swarm:nodes"),
    ("      boot: 040", "40"),
    ("      cpu: 08", "8"),
    ("  swarm:os: {firewall: {allow: [{ports: [0443]}]}}", "443"),
    ("  swarm:stacks: {web: {env: {SINCE: 2024-01-02}}}", "SINCE"),
    ("      labels: {room: !important a}", "room"),
    ('      labels: {room: "a\\0"}', "room"),
    ("      labels: {1.50: a}", "quotes"),
]


@pytest.mark.parametrize(("line", "name"), HIDDEN_BY_PULUMI)
def test_program_and_commands_refuse_values_that_pulumi_would_ignore_or_convert(project, line, name):
    message = refused(project, GOOD + line)
    golden.check(message, "Pulumi.prod.yaml", f"line {NEXT_LINE}", name)
    with pytest.raises(pulumi.RunError) as caught:
        read_as_program()
    assert str(caught.value) == message


@pytest.mark.parametrize(
    ("line", "name"),
    [
        *((f"      memory: {size}", f"{size}M") for size in (512, 1024, 2048, 4096, 8192)),
        ("      boot: 20480", "20480M"),
        ("      data: 51200", "51200M"),
        ("      cores: 4", "cpu?"),
        ("      ram: 4", "memory?"),
        ("      disk: 40", "boot?"),
        ("  swarm:stacks: {web: }", "{}"),
        ("  swarm:stacks: {web: {environment: {A: b}}}", "env?"),
        ("  clutser: {}", "cluster?"),
        ("      hostKey: ~/.ssh/id_ed25519.pub", ".pub"),
        ("  swarm:secrets: {db=x: y}", "secrets"),
        ("  swarm:docker: {daemon: {prune: weekly}}", "docker.prune"),
        ("      labels: {data: \u201ctrue\u201d}", "quotes"),
        ("      labels: {data: ssd\u00a0}", "no-break"),
        ("\tcpu: 4", "tab"),
        ("\u00a0     cpu: 4", "Pulumi.prod.yaml"),
        ("     cpu: 4", "indentation"),
        ("<<<<<<< HEAD\n      cpu: 4", "conflict"),
        ("""  swarm:os: {aptCache: {url: 'http://a/";Key"'}}""", "aptCache.url"),
        ("""  swarm:docker: {repository: {url: 'http://a$(b)/c'}}""", "repository.url"),
        ('  swarm:os: {firewall: {ssh: ["fe80::1%a\\n-A INPUT -j ACCEPT"]}}', "ssh[0]"),
        ('  swarm:os: {dns: {servers: ["fe80::1%a\\noptions x"]}}', "servers[0]"),
    ],
)
def test_a_mistake_is_refused_with_file_line_and_a_suggestion(project, line, name):
    golden.check(refused(project, GOOD + line), "Pulumi.prod.yaml", f"line {NEXT_LINE}", name)


@pytest.mark.parametrize(
    ("size", "gib"), [("384", 384), ("512G", 512), ("4096M", 4), ("8Gi", 8), ("512Mi", 0.5), ("1T", 1024), ("8.0", 8)]
)
def test_memory_sizes_are_converted_to_gib(project, size, gib):
    assert read_as_command(project, f"{GOOD}      memory: {size}").nodes["app-1"].memory == gib


# Pulumi 3.259.0 passes these values to a program for each text.
@pytest.mark.parametrize(
    ("text", "from_pulumi"),
    [
        ("  stacks: {web: {}}", {"stacks": {"web": {}}}),
        ("  swarm:config:stacks: {web: {}}", {"stacks": {"web": {}}}),
        ("""  swarm:stacks: '{"web": {}}'""", {"stacks": {"web": {}}}),
        ("  swarm:overlays: {80: {mtu: 1400.0}}", {"overlays": {"80": {"mtu": 1400}}}),
        (
            "  swarm:overlays: {a: &a {mtu: 1400, internal: true}, b: {<<: [*a, {mtu: 1300}], internal: false}}",
            {"overlays": {"a": {"mtu": 1400, "internal": True}, "b": {"mtu": 1400, "internal": False}}},
        ),
    ],
)
def test_program_and_commands_read_the_same_settings(project, text, from_pulumi):
    assert read_as_command(project, GOOD + text) == read_as_program(**from_pulumi) != read_as_program()


@pytest.mark.parametrize(
    "typed", ["db:{generate: 1}", "db={generate: 1}", "db {generate: 1}", "db:\u00a0{generate: 1}"]
)
def test_a_typo_does_not_turn_a_generated_secret_into_a_literal_one(project, typed):
    golden.check(refused(project, f"{GOOD}  swarm:secrets:\n    {typed}\n"), f"line {NEXT_LINE + 1}")


def test_keys_of_other_namespaces_are_ignored(project):
    others = """\
  aws:region: eu-west-1
  kubernetes:cluster: prod
  pulumi:tags: {since: 2024-01-02}
  mine:mode: 0644
  mine:secrets: {token: {secure: 'v1:abc'}}
  mine:nodes: [a, b]
  mine:cluster: {name: other}
encryptionsalt: v1:abc
environment: [shared]
x-notes: {a: b}
"""
    assert read_as_command(project, GOOD + others) == read_as_program() == read_as_command(project, GOOD)


def test_an_anchor_may_be_defined_outside_config(project):
    assert read_as_command(project, f"common: &big {{cpu: 8}}\n{GOOD}      <<: *big").nodes["app-1"].cpu == 8


def test_the_project_file_provides_defaults_and_declares_custom_keys(project):
    (project / "Pulumi.yaml").write_text(
        "name: swarm\nconfig: {domain: {type: string}, overlays: {default: {web: {}}}}"
    )
    assert read_as_command(project, GOOD + "  domain: example.org") == read_as_program(
        domain="example.org", overlays={"web": {}}
    )
    assert read_as_command(project, GOOD + "  overlays: {db: {}}").overlays.keys() == {"db"}


def test_a_problem_in_an_included_file_has_that_files_line(project):
    (project / "more.yaml").write_text("nodes:\n  app-1:\n    cpu: 0\n    ip: 31\n")
    golden.check(refused(project, GOOD + "  swarm:include: [more.yaml]"), "more.yaml", "line 3")
    (project / "more.yaml").write_text("nodes:\n  app-1: {cpu: 010}\n")
    golden.check(refused(project, GOOD + "  swarm:include: [more.yaml]"), "more.yaml", "line 2")


def test_the_program_gets_decrypted_values(project):
    read_as_command(project, GOOD + "  swarm:secrets: {db: {secure: 'v1:abc'}}")
    assert read_as_program(secrets={"db": "012345"}).secrets["db"].get_secret_value() == "012345"


def test_a_value_that_commands_need_may_not_be_encrypted(project):
    message = refused(project, GOOD + "  swarm:os: {dns: {servers: [{secure: 'v1:abc'}]}}")
    with pytest.raises(pulumi.RunError) as caught:
        read_as_program(os={"dns": {"servers": ["10.0.0.1"]}})
    golden.check(message, "servers[0]", "--secret")
    assert str(caught.value) == message


def test_a_decrypted_value_is_never_shown(project):
    read_as_command(project, GOOD + "  swarm:overlays: {a: {labels: {b: {secure: 'v1:abc'}}}}")
    with pytest.raises(pulumi.RunError) as caught:
        read_as_program(overlays={"a": {"labels": {"b": 7351}}})
    assert "7351" not in str(caught.value)


@pytest.mark.parametrize(
    "line",
    [
        *(f"secrets: {{db: {value}}}" for value in ("07351", "7351", "*x7351", "!x7351", "[x7351]", "@7351", "'7351")),
        "secrets: x7351",
        "secrets: [x7351]",
        "secrets: {db:x7351}",
        "registries: {ghcr.io: 'me:x7351'}",
        "registries: {'me:x7351@ghcr.io': {}}",
        "registries: [{password: x7351}]",
        "stacks: {web: {env: {DB: 7351}}}",
        "stacks: {web: {env: [DB=x7351]}}",
        "stacks: {web: {env: {DB=x7351}}}",
        "stacks: [{web: {env: {DB: x7351}}}]",
        "os: {aptCache: {url: 'http://me:a/x7351@proxy'}}",
        "os: {aptCache: {url: 'me:x7351@proxy'}}",
        "os: {mounts: ['password=x7351']}",
        "docker: {daemon: {log-opts: {splunk-token: 7351}}}",
    ],
)
def test_an_error_shows_no_password(project, line):
    assert "7351" not in refused(project, f"{GOOD}  swarm:{line}\n")


def nodes(count, indent="    "):
    return "".join(
        f"{indent}n{n}: {{host: pve01, id: {10_000 + n}, ip: {{main: 192.168.{1 + n // 250}.{1 + n % 250}}}}}\n"
        for n in range(count)
    )


BOMB = "x-0: &a0 [x]\n" + "".join(f"x-{n}: &a{n} [{f'*a{n - 1}, ' * 9}]\n" for n in range(1, 12))
POOLS = "".join(f"    p{n}: {{count: 200, id: 100, ip: 1}}\n" for n in range(900))
OVER_LIMIT = {
    "aliases": (BOMB, ""),
    "depth": ("x-a: " + "[" * 5000, ""),
    "nodes": (nodes(1000), ""),
    "nodes of pools": (f"  swarm:pools:\n{POOLS}", ""),
    "more than Pulumi passes on": (f"      labels: {{a: {'x' * 132_000}}}", ""),
    "included aliases": ("  swarm:include: [more.yaml]", BOMB),
    "included nodes": ("  swarm:include: [more.yaml]", f"nodes:\n{nodes(1000, ' ')}"),
    "included size": ("  swarm:include: [more.yaml, more.yaml, more.yaml]", f"# {'x' * 900_000}\nos: {{}}"),
    "entries": ("  swarm:os: {modules: [" + "a, " * 1001 + "]}", ""),
}


@pytest.mark.parametrize("case", OVER_LIMIT)
def test_beyond_a_limit_every_command_refuses_before_it_starts_pulumi(project, case):
    text, included = OVER_LIMIT[case]
    (project / "more.yaml").write_text(included)
    start = time.process_time()
    message = refused(project, GOOD + text)
    assert time.process_time() - start < 2
    assert re.match(r"\S+\.yaml, line \d+: ", message)
    with pytest.raises(CommandError) as caught:
        context.enter_stack("prod")
    assert caught.value.detail == message


def test_a_broken_file_does_not_stop_commands_that_do_not_need_it(project):
    assert refused(project, GOOD + "  : [")
    stack_settings.require_within_limits(project, "prod")


def test_the_maximum_number_of_nodes_is_accepted(project):
    assert len(read_as_command(project, GOOD + nodes(999)).nodes) == 1000


def test_the_longest_chain_of_stacks_is_read(project):
    chain = "".join(f"    s{n}: {{after: [s{n + 1}]}}\n" for n in range(999))
    assert len(read_as_command(project, f"{GOOD}  swarm:stacks:\n{chain}    s999: {{}}").stacks) == 1000
