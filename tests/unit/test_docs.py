"""Check the docs against the source: links, files, commands, variables, settings and error messages."""

from __future__ import annotations

import ast
import os
import re
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import typer

from proxmox_swarm.cli.main import app as swarm_app
from proxmox_swarm.lab.cli import app as lab_app
from proxmox_swarm.lab.network import DNS_SERVERS, GATEWAY, HOSTS, REGISTRY
from proxmox_swarm.settings.reference import keys_of, kind, models

ROOT = Path(__file__).parents[2]
MANUAL = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
PAGES = [*MANUAL, *sorted((ROOT / "examples").glob("*/*.md"))]  # not those in an example's .venv
PACKAGE = ROOT / "src" / "proxmox_swarm"
TOP_LEVEL = sorted(path.parent.name for path in PACKAGE.glob("*/__init__.py"))

#: Variables of other programs that the pages name: bpg's provider, Pulumi, OpenSSL, requests, the desktop.
FOREIGN_VARIABLES = {
    "PROXMOX_VE_ENDPOINT",
    "PROXMOX_VE_SSH_AGENT",
    "PROXMOX_VE_SSH_USERNAME",
    "PROXMOX_VE_SSH_PRIVATE_KEY",
    "PULUMI_CONFIG_PASSPHRASE_FILE",
    "REQUESTS_CA_BUNDLE",
    "SSH_AUTH_SOCK",
}
VARIABLE = re.compile(r"\b(?:PROXMOX|PULUMI|SSL|SSH|REQUESTS|XDG|DOCKER)_[A-Z0-9_]*[A-Z0-9]\b")


def relative(page: Path) -> str:
    return str(page.relative_to(ROOT))


def code_of(text: str) -> str:
    """Return a page's fenced and inline code."""
    blocks = re.findall(r"^```\w*\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    inline = re.findall(r"`([^`\n]+)`", re.sub(r"^```\w*\n.*?^```", "", text, flags=re.DOTALL | re.MULTILINE))
    return "\n".join([*blocks, *inline])


@cache
def sources() -> dict[Path, str]:
    """Return the product's source, by file."""
    found = [ROOT / "__main__.py", ROOT / "Makefile", ROOT / "Pulumi.yaml"]
    for folder in TOP_LEVEL:
        found += [p for kind in ("*.py", "*.sh") for p in (PACKAGE / folder).rglob(kind)]
    return {path: path.read_text() for path in found}


@cache
def texts() -> list[str]:
    """Return every string in the product's Python code, including the literal parts of f-strings."""
    found: list[str] = []
    for path, text in sources().items():
        if path.suffix == ".py":
            found += [
                n.value for n in ast.walk(ast.parse(text)) if isinstance(n, ast.Constant) and isinstance(n.value, str)
            ]
    return found


def in_source(words: str) -> bool:
    pattern = re.compile(rf"(?<!\w){re.escape(words)}(?!\w)")
    return any(pattern.search(text) for text in texts())


def anchors(page: Path) -> set[str]:
    """The anchors of a page's headings, as forges make them."""
    headings = re.findall(r"^#+ +(.+)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_link_targets_exist(page: Path) -> None:
    for target in re.findall(r"\]\(([^)\s]+)\)", page.read_text()):
        if re.match(r"https?://", target):
            continue
        path, _, anchor = target.partition("#")
        linked = (page.parent / path).resolve() if path else page
        assert linked.exists(), f"{relative(page)}: {target}"
        if anchor:
            assert anchor in anchors(linked), f"{relative(page)}: {target}"


def test_every_page_is_in_the_table_of_the_readme() -> None:
    index = ROOT / "docs" / "README.md"
    linked = {index.parent / target for target in re.findall(r"\]\((\S+\.md)\)", index.read_text())}
    assert set(MANUAL[1:]) - linked == {index}


#: A forced leave bypasses the managers: a manager would stay in Raft as a dead member.
FORCED_LEAVE = re.compile(r"leave\W+(?:\w+\W+)?(?:-f\b|--force)")


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_no_page_suggests_a_forced_swarm_leave(page: Path) -> None:
    assert not FORCED_LEAVE.search(page.read_text())


def test_no_message_suggests_a_forced_swarm_leave() -> None:
    assert [text for text in texts() if FORCED_LEAVE.search(text)] == []


#: A path of this repository, except one with a placeholder: `stacks/<stack>/compose.yaml`.
FILE = re.compile(
    rf"(?<![\w./~-])(?:{'|'.join([*TOP_LEVEL, 'src', 'stacks', 'examples', 'docs', 'tests'])})/[\w./-]*\w\b(?![<…*])"
)


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_files_that_are_named_exist(page: Path) -> None:
    for file in FILE.findall(code_of(page.read_text())):
        assert (ROOT / file).exists() or (PACKAGE / file).exists(), f"{relative(page)}: {file}"


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_make_targets_that_are_named_exist(page: Path) -> None:
    makefile = (ROOT / "Makefile").read_text()
    targets = set(re.findall(r"^([a-z-]+):", makefile, re.MULTILINE))
    for target, rest in re.findall(r"(?:^|[\s`(])make ([a-z-]+)\b(.*)", code_of(page.read_text())):
        assert target in targets, f"{relative(page)}: make {target}"
        for variable in re.findall(r"^(?: [A-Z]+=\S+)* ([A-Z]+)=", rest):
            assert re.search(rf"\$\(.*\b{variable}\b", makefile), f"{relative(page)}: make {target} {variable}="


def commands_of(app: typer.Typer) -> dict[str, set[str]]:
    """Subcommands by their words, hidden ones too, each with its options."""
    found: dict[str, set[str]] = {}

    def walk(command: Any, words: str) -> None:
        if words:
            found[words] = {o for p in command.params for o in (*p.opts, *p.secondary_opts)} | {"--help"}
        for name, sub in getattr(command, "commands", {}).items():
            walk(sub, f"{words} {name}".strip())

    walk(typer.main.get_command(app), "")
    return found


@pytest.mark.parametrize("page", PAGES, ids=relative)
@pytest.mark.parametrize(
    ("program", "app"), [("lab", lab_app), ("proxmox-swarm", swarm_app)], ids=["lab", "proxmox-swarm"]
)
def test_commands_that_are_named_exist(page: Path, program: str, app: typer.Typer) -> None:
    known = commands_of(app)
    pattern = (
        rf"(?:^|xargs -n 1 |\$\()\s*(?:sudo )?(?:\.venv/bin/)?{program} ([a-z][a-z-]*(?: [a-z][a-z-]*)?)(?=\s|$)(.*)$"
    )
    for line in code_of(page.read_text()).splitlines():
        match = re.search(pattern, line)
        if match is None:
            continue
        words, rest = match.groups()
        command = words if words in known else words.split()[0]
        assert command in known, f"{relative(page)}: {line}"
        options = re.findall(r"(?<=[\s\[])(--?[a-z][a-z-]*)", re.split(r" -- | ?#|\|", rest)[0])
        assert set(options) <= known[command], f"{relative(page)}: {line}"


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_variables_that_are_named_are_read(page: Path) -> None:
    code = "\n".join(sources().values())
    for name in set(VARIABLE.findall(page.read_text())) - FOREIGN_VARIABLES:
        assert name in code, f"{relative(page)}: {name}"


@cache
def settings_keys() -> re.Pattern[str]:
    """Every key of the settings by its whole path: for a part in angle brackets any name, and below a mapping any key."""
    paths = set(models())
    for path, model in models().items():
        for key, field in keys_of(model).items():
            paths.add(f"{path}.{key}" + (".<any>" if kind(field) == "mapping" else ""))
            paths.add(f"{path}.{key}")
    return re.compile("|".join(re.sub(r"<[^>]+>", r"[\\w<>-]+", path.replace(".", r"\.")) for path in paths))


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_settings_that_are_named_are_in_the_reference(page: Path) -> None:
    tops = {path.partition(".")[0] for path in models()}
    for key in re.findall(r"`(?:swarm:)?([a-z]+\.[\w.<>-]+)`", page.read_text()):
        if key.partition(".")[0] in tops and not re.search(r"\.(?:io|yaml|service)$", key):
            assert settings_keys().fullmatch(key), f"{relative(page)}: {key}"


def error_rows(page: Path) -> list[str]:
    """Return the quoted texts in each table's first column, if its header is "Error", "Message" or "Error message"."""
    header = r"^\| (?:Error|Message|Error message|[^|\n]* says?) \|.*\n\|[-|]+\n"
    tables = re.findall(header + r"((?:\|.*\n?)+)", page.read_text(), re.MULTILINE)
    return [
        quoted
        for table in tables
        for row in table.splitlines()
        for quoted in re.findall(r"`([^`]+)`", row.split(" | ")[0])
    ]


#: Docker Engine messages that the error tables also quote.
ENGINE_MESSAGES = {"No such image", "manifest unknown", "non-zero exit", "unhealthy container", "no suitable node"}


def unknown_parts(quote: str) -> list[str]:
    """Return the parts of a quoted error that come from neither the source nor Docker Engine."""
    # Values are marked with …. A message has the form "<operation> on <node>: <response>".
    parts = [p.removeprefix(" on ").removesuffix(" on ").strip(" :.,;") for p in re.split(r"…|: |\bonline\b", quote)]
    return [words for words in parts if words not in ENGINE_MESSAGES and not in_source(words)]


def test_quoted_error_messages_exist_in_the_source() -> None:
    quotes = [(relative(page), quote) for page in PAGES for quote in error_rows(page)]
    assert len(quotes) >= 5, "the tables of errors were not found"
    assert [(page, words) for page, quote in quotes for words in unknown_parts(quote)] == []
    assert unknown_parts("No such image: … the moon is too bright") == ["the moon is too bright"]


@pytest.mark.parametrize("file", sorted((ROOT / "stacks").glob("*/compose.yaml")), ids=lambda file: file.parent.name)
def test_the_documented_variables_of_a_shipped_stack_exist(file: Path) -> None:
    page = (ROOT / "docs" / "shipped-stacks.md").read_text()
    section = re.split(r"^##+ ", page.split(f"\n## {file.parent.name}\n")[1], flags=re.MULTILINE)[0]
    assert "**Warning:**" in section
    text = file.read_text()
    assert {name for name in re.findall(r"`([A-Z]+_[A-Z0-9_]+)`", section) if f"${{{name}" not in text} == set()


def test_addresses_of_the_lab_are_on_its_page() -> None:
    page = (ROOT / "docs" / "lab.md").read_text()
    for address in (*HOSTS.values(), *DNS_SERVERS, GATEWAY, REGISTRY):
        assert address in page


def test_the_repository_has_a_pulumi_project_and_its_requirements() -> None:
    for name in ("Pulumi.yaml", "Pulumi.prod.yaml", "__main__.py", "components", "providers", "stacks", "tests"):
        assert (ROOT / name).exists(), name
    listed = {re.split(r"[=<>\[ ]", line)[0] for line in (ROOT / "requirements" / "run.in").read_text().splitlines()}
    assert {"pulumi", "pulumi-proxmoxve", "pulumi-command", "docker", "pyyaml"} <= listed


def tracked() -> list[Path]:
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=False)
    if listed.returncode != 0:
        pytest.skip("not a git checkout")
    return [ROOT / name for name in listed.stdout.split("\0") if name and (ROOT / name).is_file()]


#: Public package registries. Any other configured registry is private to this machine.
PUBLIC = re.compile(
    r"(?:^|\.)(?:pypi\.org|pythonhosted\.org|golang\.org|npmjs\.org|debian\.org|ubuntu\.com|docker\.com)$"
)
CLIENT_CONFIG_FILES = [
    *(Path("/etc/apt").rglob("*.list")),
    *(Path("/etc/apt").rglob("*.sources")),
    *(Path("/etc/apt").rglob("*.conf*")),
    *(Path(name).expanduser() for name in ("/etc/pip.conf", "~/.config/pip/pip.conf", "~/.pip/pip.conf", "~/.npmrc")),
    *(Path(name).expanduser() for name in ("~/.config/go/env", "/usr/local/go/go.env")),
]


def private_registries() -> set[str]:
    """The hosts that this machine's package clients are set to, other than the public ones."""
    words = [value for name, value in os.environ.items() if re.match(r"PIP_|UV_|GO|NPM_|npm_", name)]
    words += [path.read_text(errors="replace") for path in CLIENT_CONFIG_FILES if path.is_file()]
    hosts = set(re.findall(r"https?://(?:[^/@\s\"',]*@)?([\w.-]+)", "\n".join(words)))
    return {host for host in hosts if "." in host and not PUBLIC.search(host) and not host.startswith("127.")}


def traces(text: str, checkout: Path, registries: set[str]) -> list[str]:
    """Find build machine details in a text: an index URL from pip-compile, a registry or the checkout's path."""
    parts = [r"^--(?:extra-index-url|index-url|trusted-host|find-links)\b", *map(re.escape, registries)]
    if len(checkout.parts) > 2:  # /src or /app may as well be a path in a container
        parts.append(re.escape(str(checkout)) + r"(?![\w-])")
    return re.findall("|".join(parts), text, re.MULTILINE)


def test_the_repository_has_no_traces_of_the_build_machine() -> None:
    """No path of the checkout, no registry or mirror that this machine fetches its packages from."""
    files, registries = tracked(), private_registries()
    assert ROOT / "README.md" in files
    found = {relative(path): traces(path.read_bytes().decode(errors="replace"), ROOT, registries) for path in files}
    assert {file: traced for file, traced in found.items() if traced} == {}


def test_traces_of_a_build_machine_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PIP_INDEX_URL", "https://me:secret@mirror.example.org/simple")
    monkeypatch.setenv("PIP_EXTRA_INDEX_URL", "https://pypi.org/simple")
    text = "--index-url https://mirror.example.org/simple\n# /home/me/swarm/run.in, /home/me/swarm-2, pypi.org"
    found = traces(text, Path("/home/me/swarm"), private_registries())
    assert found == ["--index-url", "mirror.example.org", "/home/me/swarm"]


def test_make_help_aligns_the_descriptions() -> None:
    printed = subprocess.check_output(["make", "--no-print-directory", "help"], cwd=ROOT, text=True)
    assert len({len(line) - len(line.split(None, 1)[1]) for line in printed.splitlines()}) == 1
