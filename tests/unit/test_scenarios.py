"""Selecting tests by name, and what counts as passed."""

import pytest

from tests.tiers.results import ROOT

STEPS = """
import pytest
pytestmark = pytest.mark.scenario
def test_create(): pass
def test_change(): assert {passes}
def test_remove(): pass
"""


@pytest.fixture
def run(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    pytester.makeini("[pytest]\nmarkers = scenario")

    def run(*words, passes=True):
        pytester.makepyfile(
            test_story=STEPS.format(passes=passes), test_alone="def test_one(): pass\ndef test_two(): pass"
        )
        plugins = ["-p", "tests.scenarios", "-p", "tests.tiers.results", "-p", "xdist"]
        return pytester.runpytest_subprocess(*plugins, "-v", *words)

    return run


@pytest.mark.parametrize("selection", [["--about", "change"], ["-k", "change"], ["test_story.py::test_change"]])
def test_a_selected_step_runs_after_the_steps_before_it(run, selection):
    result = run(*selection)
    assert result.parseoutcomes()["passed"] == 2
    result.stdout.fnmatch_lines(["*test_create PASSED*", "*test_change PASSED*"])


def test_a_test_outside_a_scenario_runs_alone(run):
    assert run("test_alone.py::test_two").parseoutcomes()["passed"] == 1
    assert run("test_alone.py::test_three").ret == pytest.ExitCode.USAGE_ERROR


@pytest.mark.parametrize("processes", ["0", "1"])
def test_a_failed_step_ends_its_scenario(run, processes):
    run("-n", processes, passes=False).assert_outcomes(passed=3, failed=1, skipped=1)


@pytest.mark.parametrize(("passes", "status"), [(True, 0), ("pytest.skip()", 1)])
def test_a_module_with_a_skipped_test_does_not_pass_in_a_slow_tier(run, passes, status):
    assert run("--fail-on-skip", passes=passes).ret == status
