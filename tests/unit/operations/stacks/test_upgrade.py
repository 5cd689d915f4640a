"""`stacks upgrade` on copies from earlier releases."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks.upgrade import upgrade
from proxmox_swarm.project.catalog import files
from proxmox_swarm.project.catalog import upgrade as catalog
from proxmox_swarm.project.catalog.needs import shipped_stacks

EARLIER = json.loads(catalog.EARLIER.read_text())
MONITORING = Path("monitoring/compose.yaml")


def copy(project, name, age=0):
    """Write an earlier copy of a stack, and return its Compose file."""
    for file in files.of_stack(name, shipped_stacks()[name].files):
        if text := manual.with_references(EARLIER.get(str(file), [files.content(file).decode()])[age]):
            (project / "stacks" / file).parent.mkdir(parents=True, exist_ok=True)
            (project / "stacks" / file).write_text(text)
    return project / "stacks" / name / "compose.yaml"


def edit(file, old, new):
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new))


def run(project, *names, dry_run=False):
    lines = []
    upgrade(project, names, lines.append, dry_run=dry_run)
    return "\n".join(lines)


@pytest.mark.parametrize("name", [name for name, needs in shipped_stacks().items() if needs.faults])
def test_the_oldest_copy_is_reported_and_the_suggested_command_makes_it_current(tmp_path, name):
    copy(tmp_path, name, -1)
    (command,) = {finding.fix for finding in catalog.examine(tmp_path)}
    run(tmp_path, *command.strip("`").split()[3:])
    assert list(catalog.examine(tmp_path)) == []
    for file in files.of_stack(name, shipped_stacks()[name].files):
        assert (tmp_path / "stacks" / file).read_bytes() == files.content(file)


@pytest.mark.parametrize("newline", [b"\n", b"\r\n"])
def test_an_edit_is_kept_and_a_dry_run_only_shows_the_difference(tmp_path, newline):
    edit(file := copy(tmp_path, "monitoring", -1), "KEEP:-30d", "KEEP:-90d")
    file.write_bytes(before := file.read_bytes().replace(b"\n", newline))
    assert "+    image: grafana/" in run(tmp_path, dry_run=True) and file.read_bytes() == before
    run(tmp_path)
    assert file.read_bytes() == files.content(MONITORING).replace(b"KEEP:-30d", b"KEEP:-90d").replace(b"\n", newline)
    assert list(catalog.changes(tmp_path, "monitoring")) == []


def test_a_conflict_changes_nothing_until_it_is_resolved(tmp_path):
    edit(file := copy(tmp_path, "monitoring", -1), "grafana/grafana:", "own/grafana-oss:")
    before = {path: path.read_bytes() for path in tmp_path.rglob("*.y*ml")}
    with pytest.raises(CommandError) as error:
        run(tmp_path)
    assert {path: path.read_bytes() for path in before} == before
    merge = Path(f"{file}.merge")
    merge.write_text(re.sub(r"<{7} yours\n(.*?)\|{7}.*?>{7} shipped\n", r"\1", merge.read_text(), flags=re.DOTALL))
    subprocess.run(str(error.value).splitlines()[-1], shell=True, cwd=tmp_path, check=True)
    run(tmp_path)
    assert "own/grafana-oss" in file.read_text() and "BackupLate" in file.with_name("alerts.yml").read_text()


def test_an_edit_that_returns_to_an_earlier_text_is_kept(tmp_path):
    with files.copied(tmp_path, files.of_stack("monitoring", [])):
        before = (file := copy(tmp_path, "monitoring")).read_text()
    run(tmp_path)
    assert file.read_text() == before


def test_a_custom_stack_with_a_shipped_name_is_not_upgraded(tmp_path):
    copy(tmp_path, "backup").write_text("services:\n  borg:\n    image: borg\n")
    assert list(catalog.examine(tmp_path)) == []
    with pytest.raises(CommandError, match="stacks/backup"):
        run(tmp_path, "backup")
