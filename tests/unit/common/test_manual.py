"""The manual is reachable without a clone: the `docs` command, and references to it."""

import ast
import re
from pathlib import Path

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.main import app
from proxmox_swarm.cli.output.manual_page import print_page
from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project import new_project

ROOT = Path(__file__).parents[3]
PATH = re.compile(r"\bdocs/[\w/-]+\.md")
REFERENCE = re.compile(r"""(?:`proxmox-swarm docs |manual\.page\(["'])([a-z][\w#-]+)""")
SOURCES = [path for top in ("src", "components", "providers") for path in (ROOT / top).rglob("*.py")]


def docs(*args):
    return CliRunner().invoke(app, ["docs", *args], catch_exceptions=False).stdout


def test_docs_without_a_page_lists_all_pages():
    pages = [page.stem for page in (ROOT / "docs").rglob("*.md") if page.stem != "README"]
    assert sorted(line.split()[0] for line in docs().splitlines()) == sorted([*pages, "index", "contributing"])


@pytest.mark.parametrize("name", ["stacks", "stacks.md", "docs/stacks.md"])
def test_docs_prints_markdown_to_a_pipe(name):
    assert docs(name) == (ROOT / "docs" / "stacks.md").read_text()


def test_a_section_ends_at_the_next_heading_outside_of_code(tmp_path, monkeypatch):
    section = "## The `first`\n```sh\n# comment\n```\n### Inner\ntext"
    (tmp_path / "page.md").write_text(f"# Page\n{section}\n\n## Second\n")
    monkeypatch.setattr(manual.shipped, "folder", lambda _: tmp_path)
    assert manual.read("page#the-first") == section


@pytest.mark.parametrize(
    ("name", "offered"), [("stakcs", "stacks"), ("shipped-stacks#trafik", "traefik"), ("../README", "lab")]
)
def test_an_unknown_name_gets_a_suggestion(name, offered):
    with pytest.raises(CommandError, match=offered):
        manual.read(name)


@pytest.mark.parametrize("stack", sorted(path.parent.name for path in (ROOT / "stacks").glob("*/needs.yaml")))
def test_the_reference_in_an_older_copy_of_a_shipped_stack_still_works(stack):
    assert manual.read(f"stacks#{stack}") == manual.read(f"shipped-stacks#{stack}")


@pytest.mark.parametrize(
    ("name", "heading"),
    [
        ("contributing", "# Contributing"),
        ("docs/contributing.md#tests", "## Tests"),
        ("architecture", "# Architecture"),
        ("changing-stacks", "## Rename services and change networks"),
        ("changing-stacks#when-one-service-fails", "### When one service fails"),
        ("commands#lab-exec", "### lab exec"),
        ("lab#times-without-kvm", "### Times without KVM"),
        ("performance#method", "## Method"),
        ("operations#upgrade-proxmox-swarm", "# Upgrade proxmox-swarm"),
    ],
)
def test_old_page_names_still_work(name, heading):
    assert docs(name).splitlines()[0] == heading


def test_every_renamed_section_exists():
    assert all(manual.read(name) for name in manual._RENAMED)


def test_the_listing_ends_with_the_pages_for_contributors():
    names = [line.split()[0] for line in docs().splitlines()]
    pages = {page.stem for page in (ROOT / "docs" / "contributing").glob("*.md")} - {"README"}
    assert set(names[names.index("contributing") + 1 :]) == pages


def test_links_between_folders_show_the_page_name(capsys):
    print_page("[A](README.md#tests) [B](../lab.md) [C](../../examples/app/README.md)", "architecture")
    assert re.findall(r"docs ([\w#]+)", capsys.readouterr().out) == ["contributing#tests", "lab"]


def test_a_narrow_terminal_cuts_no_word_and_names_linked_pages(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "40")
    print_page(f"[More](lab.md#faults)\n\n| a | b |\n|---|---|\n| `{'x' * 70}` | y |\n")
    shown = capsys.readouterr().out
    assert shown.count("x") == 70
    assert "docs lab#faults" in shown


def test_messages_refer_to_pages_by_the_command():
    """Write `manual.page("shipped-stacks#traefik")`: an installed wheel has no docs/ folder."""
    paths = []
    for file in SOURCES:
        text = file.read_text()
        for name in REFERENCE.findall(text):
            assert manual.read(name)
        if PATH.search(text):
            nodes = list(ast.walk(ast.parse(text)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            texts = [node for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
            paths += [f"{file.relative_to(ROOT)}:{node.lineno}" for node in texts if PATH.search(str(node.value))]
    assert paths == []


def test_a_new_project_refers_to_pages_by_the_command(tmp_path):
    text = "".join((tmp_path / name).read_text() for name in new_project.write(tmp_path))
    assert not PATH.search(text)
    assert [manual.read(name) for name in REFERENCE.findall(text)]
