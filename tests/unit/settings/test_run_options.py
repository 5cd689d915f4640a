import pytest

from proxmox_swarm.common.run_options import RunOptions


def test_run_options_survive_a_round_trip_through_the_environment():
    options = RunOptions(first=("app-2", "app-1"), stacks=(), established=False, import_machines=False)
    assert RunOptions.of(options.added_to({"PATH": "/bin"})) == options
    assert RunOptions.of({}) == RunOptions()


def test_each_run_option_has_its_own_environment_variable():
    shell = {
        "PROXMOX_SWARM_FIRST": "app-2 app-1",
        "PROXMOX_SWARM_STACKS": "",
        "PROXMOX_SWARM_ESTABLISHED": "1",
        "PROXMOX_SWARM_NO_IMPORT": "1",
    }
    expected = RunOptions(first=("app-2", "app-1"), stacks=(), established=True, import_machines=False)
    assert RunOptions.of(shell) == expected
    assert RunOptions.of(RunOptions(first=("app-3",)).added_to(shell)) == RunOptions(first=("app-3",))


@pytest.mark.parametrize(
    ("value", "expected"), [("1", True), ("true", True), ("0", False), ("false", False), ("", False)]
)
def test_boolean_variables_are_parsed(value, expected):
    assert RunOptions.of({"PROXMOX_SWARM_ESTABLISHED": value}).established is expected
