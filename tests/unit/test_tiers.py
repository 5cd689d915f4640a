"""The table of `make test-changed` is complete, and a record of passed tests holds for one state of the source."""

import itertools
import re
from pathlib import PurePath

import pytest

from tests.tiers import areas, frozen, parts, results, schedule
from tests.tiers.results import ROOT

PACKAGE = ROOT / areas.PACKAGE


def test_every_source_folder_has_an_entry():
    packages = [
        path
        for path in [*ROOT.glob("[!.]*"), *PACKAGE.iterdir()]
        if (path / "__init__.py").exists() or path.name == "stacks"
    ]
    inner = [path for package in packages for path in package.iterdir() if (path / "__init__.py").exists()]
    folders = {f"{path.relative_to(ROOT)}/" for path in [*packages, *inner, *ROOT.glob("stacks/*/")]} - {"stacks/"}
    folders = {folder.removeprefix(areas.PACKAGE) for folder in folders}
    assert len(folders) > 40
    assert folders - set(areas.AREAS) == set(), "add these to tests/tiers/areas.py"


def test_every_lab_module_is_in_the_table():
    named = {module for patterns in areas.AREAS.values() for pattern in patterns for module in areas.expand(pattern)}
    assert len(areas.lab_modules()) > 40
    assert areas.lab_modules() - named == set(), "add these to tests/tiers/areas.py"


def test_the_table_has_no_stale_entries():
    assert [pattern for patterns in areas.AREAS.values() for pattern in patterns if not areas.expand(pattern)] == []
    assert [start for start in areas.AREAS if not [*ROOT.glob(f"{start}*"), *PACKAGE.glob(f"{start}*")]] == []


@pytest.mark.parametrize(
    ("changed", "modules"),
    [
        ("docs/lab.md", set()),
        ("src/proxmox_swarm/host/remote/features/ldap_check.py", {"test_ldap"}),
        ("stacks/traefik/compose.yaml", {"test_traefik", "test_tutorial", "test_requests"}),
        ("docs/tutorial.md", {"test_tutorial"}),
        ("tests/lab/nodes/test_hooks.py", {"test_hooks"}),
        ("tests/lab/nodes/test_deleted_meanwhile.py", set()),
        ("tests/lab/ceph.py", {"test_full_kernel"}),
    ],
)
def test_a_change_selects_its_modules(changed, modules):
    assert {PurePath(module).stem for module in areas.concerning(changed)} == modules


def test_an_unknown_file_selects_everything():
    assert areas.concerning("new_package/module.py") == areas.lab_modules() | {areas.UPGRADE}


def test_any_edit_starts_a_new_record(tmp_path):
    results.git("init", "--quiet", root=tmp_path)
    (tmp_path / "a.py").write_text("1")
    results.git("add", ".", root=tmp_path)
    results.git("-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-m", "a", root=tmp_path)
    records = [results.record_file(tmp_path)]
    for name, text in [("a.py", "2"), ("new.py", "1"), ("new.py", "2")]:
        (tmp_path / name).write_text(text)
        records.append(results.record_file(tmp_path))
    assert len(set(records)) == 4
    assert results.record_file(tmp_path) == records[-1]
    assert results.changed_files("HEAD", tmp_path) == ["a.py", "new.py"]


def test_a_result_holds_until_a_change_concerns_it(tmp_path):
    results.git("init", "--quiet", root=tmp_path)
    (tmp_path / ".gitignore").write_text(".test-results")
    results.git("add", ".", root=tmp_path)
    results.git("-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-m", "a", root=tmp_path)
    results.add(results.record_file(tmp_path), "test_a.py")
    results.add(results.record_file(tmp_path), "test_b.py")
    results.add(tmp_path / ".test-results" / "passed-0123456789ab.txt", "test_of_a_lost_commit.py")
    (tmp_path / "a.py").write_text("1")
    results.add(results.record_file(tmp_path), "test_of_uncommitted_code.py")

    assert results.still_passed(lambda path: {f"test_{path}"}, tmp_path) == {"test_b.py"}


def test_no_slow_module_skips_a_test():
    """A module with a skipped test never passes, so its tier could not pass on such a host."""
    modules = parts.of_tier("all") - set(parts.TARGETS)
    assert [name for name in modules if re.search(r"pytest\.(mark\.|importor)?skip", (ROOT / name).read_text())] == []


def test_only_the_vms_tier_has_emulated_nodes():
    assert parts.of_tier("vms") == areas.vm_modules() | {"tests/lab/stacks/test_full_kernel.py"}
    assert parts.of_tier("lab") >= {"quick", "upgrade-eb5a9b3", "tests/lab/lab/test_chaos.py"}
    assert parts.of_tier("lab") & parts.of_tier("vms") == set()


def test_a_change_selects_the_upgrade_from_each_release():
    assert parts.concerning("tests/upgrade/compare.py") >= {"upgrade-7ecccf1", "upgrade-eb5a9b3"}


def test_parts_are_selected_by_words_and_a_typo_is_an_error():
    assert parts.named({"chaos", "quick", "upgrade-1"}, ["upgrade", "chaos"]) == {"chaos", "upgrade-1"}
    with pytest.raises(LookupError, match="qiuck"):
        parts.named({"chaos", "quick"}, ["chaos", "qiuck"])


def test_the_longest_lab_starts_first():
    hooks, emulated = "tests/lab/nodes/test_hooks.py", "tests/lab/stacks/test_full_kernel.py"
    timings = {"quick": 1, hooks: 30, "upgrade-7ecccf1": 20, emulated: 99}
    order = parts.in_order({*timings, "upgrade-eb5a9b3"}, timings)
    assert order == ["quick", "upgrade-eb5a9b3", hooks, "upgrade-7ecccf1", emulated]


def test_no_part_that_runs_alone_interrupts_the_parallel_labs():
    alone = parts.exclusive()
    runs = [key for key, _ in itertools.groupby(parts.in_order(parts.of_tier("all"), {}), alone.__contains__)]
    assert runs == [True, False, True]


def test_the_queue_continues_after_a_failure_and_records_only_passes(tmp_path):
    record = tmp_path / "passed-1.txt"
    schedule.run({"bad": ["sh", "-c", "echo reason; exit 1"], "good": ["sleep", "0.6"]}, record, 1)
    assert results.passed(record) == set(results.timings(record)) == {"good"}
    assert results.timings(tmp_path / "passed-2.txt")["good"] >= 1
    assert results.log_file(record, "bad").read_text() == "reason\n"


@pytest.mark.parametrize(
    ("slots", "exclusive", "second_event"),
    [(2, set(), "started b"), (1, set(), "passed  a"), (2, {"a"}, "passed  a"), (2, {"b"}, "passed  a")],
)
def test_parts_run_in_parallel_unless_one_needs_all_processors(tmp_path, capsys, slots, exclusive, second_event):
    schedule.run({"a": ["true"], "b": ["true"]}, tmp_path / "passed-1.txt", slots, exclusive)
    assert second_event in capsys.readouterr().out.splitlines()[1]


def test_a_frozen_copy_ignores_edits_and_shares_the_record(tmp_path):
    results.git("init", "--quiet", root=tmp_path)
    (tmp_path / "a.py").write_text("committed")
    results.git("add", ".", root=tmp_path)
    results.git("-c", "user.name=a", "-c", "user.email=a@example.org", "commit", "-m", "a", root=tmp_path)
    record = results.record_file(tmp_path)
    (tmp_path / "a.py").write_text("edited")
    with frozen.copy_of(results.git("rev-parse", "HEAD", root=tmp_path).strip(), tmp_path) as copy:
        assert (copy / "a.py").read_text() == "committed"
        results.add(results.record_file(copy), "test_a.py")
    assert results.passed(record) == {"test_a.py"}
    assert not copy.exists()
