"""Running services are exported to a Compose file and read by the Docker CLI with every field unchanged."""

from __future__ import annotations

import re
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from proxmox_swarm.compose import document
from proxmox_swarm.compose.compose import IMAGE_LABEL, StackSpec, read_stack
from proxmox_swarm.compose.export import compose_file, credentials, differences, service
from proxmox_swarm.compose.export.running import Running
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.services.service_spec import fields_of

ROOT = Path(__file__).parents[4]
FILES = {
    path.parent.name if path.name == "compose.yaml" else path.stem: path
    for path in [*ROOT.glob("stacks/*/compose.yaml"), *(ROOT / "tests/lab/stacks/samples").glob("*.yaml")]
}


def deployed(spec: StackSpec) -> Running:
    """Return a stack's services and networks as a swarm reports them."""
    return Running(
        {name: fields_of(body) for name, body in spec.services.items()},
        spec.network_fields,
    )


@pytest.mark.parametrize("name", FILES)
def test_every_compose_file_in_the_repository_survives_an_export_round_trip(
    name: str, tmp_path: Path, docker: Path
) -> None:
    text = FILES[name].read_text()
    env = dict.fromkeys(["API_TOKEN", *re.findall(r"(?<!\$)\$\{(\w+)(?::\?[^}]*)?\}", text)], "given")
    first = read_stack(name, FILES[name], env, docker)
    running = deployed(first)
    file = tmp_path / "compose.yaml"
    file.write_text(compose_file.text(name, list(running.services), running))
    second = read_stack(name, file, {}, docker)
    assert differences.of_services(name, list(running.services), second, running) == []
    assert differences.of_networks(second, running) == {}
    assert second.networks == first.networks
    assert second.services.keys() == first.services.keys()
    assert not second.warnings


#: Strings that YAML, the Docker CLI or a reader could misinterpret.
SPECIAL_STRINGS = [
    *(
        "",
        " ",
        "$HOME",
        "${X:-1}",
        "$$",
        "a$",
        "{{.Task.Slot}}",
        "no",
        "Y",
        "null",
        "~",
        "true",
        "=",
        "<<",
        "-",
        "_",
        "#",
        "a: b",
    ),
    *(
        "0644",
        "1e3",
        "1_000",
        "0x1F",
        "0o17",
        "12:30:45",
        "2024-01-02",
        ".5",
        ".inf",
        "1.10",
        "+1",
        "007",
        "- a",
        "? b",
        "*a",
        "&a",
    ),
    *(
        "two\nlines",
        "two\nlines\n",
        "\n",
        "  in\n front",
        "at the end  \n\n",
        "a\r\nb",
        "tab\tin",
        "\ttab",
        "# no\ncomment",
    ),
    *(
        "it's",
        'say "hi"',
        "back\\slash",
        "\u00e4\u20ac\U0001f600",
        "\x01",
        "\x7f",
        "\u2028",
        "\ufeff",
        "x" * 2000,
        "%d",
        "@at",
        "`t`",
    ),
]


def test_special_strings_and_exact_numbers_survive_an_export_round_trip(tmp_path: Path, docker: Path) -> None:
    texts = {f"V{number}": text for number, text in enumerate(SPECIAL_STRINGS)}
    fields = {
        "name": "shop_web",
        "mode": "replicated",
        "image": "nginx:1.29",
        "env": texts,
        "labels": {STACK: "shop", **texts},
        "container_labels": {STACK: "shop", **texts, "a$b": "c"},
        "command": SPECIAL_STRINGS,
        "constraints": ["node.labels.a$b == c"],
        "stop_grace_period": 0.000000001,
        "healthcheck": {"test": ["CMD-SHELL", "a\nb $X"], "interval": 5400.25, "timeout": 0.0015},
        "limits": {"cpus": 0.123456789, "memory": 50_000_001, "pids": 7},
        "reservations": {
            "memory": 3 * 2**30,
            "generic_resources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 2}}],
        },
        "secrets": {"s": {"secret_name": "s-0123456789ab", "file": {"uid": "33", "gid": "0", "mode": 0o400}}},
        "networks": {"shop_default": {"aliases": ["web"]}},
        "mounts": {
            "/a b:c": {"type": "bind", "source": "/x y$"},
            "/run": {"type": "tmpfs", "tmpfs_options": {"size_bytes": 4097}},
        },
    }
    running = Running({"shop_web": fields}, {"shop_default": network_spec.network_fields({"labels": {STACK: "shop"}})})
    file = tmp_path / "compose.yaml"
    file.write_text(compose_file.text("shop", ["shop_web"], running))
    spec = read_stack("shop", file, {}, docker)
    found = {
        one.field: (one.live, one.declared) for one in differences.of_services("shop", ["shop_web"], spec, running)
    }
    assert found.pop("privileges")[0] == {}  # the Docker CLI sends explicitly empty privileges
    assert found == {}


@settings(deadline=None)  # a busy machine can exceed any deadline
@given(st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0")))
def test_any_string_is_exported_unchanged_except_for_escaped_dollar_signs(text: str) -> None:
    fields = {"name": "shop_web", "image": "nginx", "env": {"X": text}, "container_labels": {STACK: "shop"}}
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", newline="") as file:
        file.write(compose_file.text("shop", ["shop_web"], Running({"shop_web": fields}, {})))
        file.flush()
        read = document.read(Path(file.name)).table("services").table("web").table("environment").entries["X"]
    assert isinstance(read, document.Scalar)
    assert read.text == text.replace("$", "$$")


@pytest.mark.parametrize(
    ("live", "typed", "written"),
    [
        ("nginx:1.29@sha256:ab", "nginx:1.29", "nginx:1.29"),
        ("nginx:latest@sha256:ab", "nginx", "nginx"),
        ("nginx:latest@sha256:ab", "", "nginx:latest"),
        ("nginx:1.29@sha256:ab", "nginx:1.29@sha256:ab", "nginx:1.29@sha256:ab"),
        ("nginx:1.30@sha256:ab", "nginx:1.29", "nginx:1.30"),
        ("registry:5000/web@sha256:ab", "", "registry:5000/web@sha256:ab"),
        ("registry:5000/web", "", "registry:5000/web"),
    ],
)
def test_an_image_is_exported_with_its_original_reference(live: str, typed: str, written: str) -> None:
    assert service.image({"image": live, "labels": {IMAGE_LABEL: typed}}) == written


def test_variables_that_look_like_passwords_are_detected() -> None:
    env = {
        **dict.fromkeys(
            ("DB_PASSWORD", "MYSQL_ROOT_PASSWORD", "API_KEY", "GITHUB_TOKEN", "SMTP_PASS", "PGPASSWORD"), "x"
        ),
        "DATABASE": "postgres://app:hunter2@db/app",
        **dict.fromkeys(("DB_PASSWORD_FILE", "TOKEN_TTL", "KEYBOARD", "COMPASS", "AUTHOR"), "x"),
        "USE_TOKEN": "true",
        "EMPTY_PASSWORD": "",
        "URL": "https://example.org:443/a@b",
        "NO_TOKEN": False,
    }
    assert credentials.in_environment(env) == sorted([*env][:7])
