"""The upgrade tests allow the corrected dump script, and no other change to its service."""

import pytest

from tests.upgrade.compare import unintended

SCRIPT = "Config storage_common-daily.sh-e180c9"


@pytest.mark.parametrize(
    "change",
    [
        'Service storage_dump inputs.image: "mariadb:11" → "mariadb:12"',
        'Service storage_dump env: null → {"RUN_AT_START": "true"}',
        "Service storage_dump is gone",
        "Volume storage_dumps is gone",
        f'{SCRIPT} inputs.version: "616dc873a89d" → "000000000000"',
        f"{SCRIPT} is gone",
        "pulumi-python:dynamic/swarm:Service storage_dump",
        "service storage_dump_copy",
        "container /storage_dump_copy.1.abc",
    ],
)
def test_another_change_is_reported(change):
    assert unintended([change]) == [change]


def test_the_replaced_script_and_the_restarted_service_are_allowed():
    restarted = ["service storage_dump", "task storage_dump.1@docker-infra-1", "container /storage_dump.1.abc"]
    assert unintended([f"pulumi-python:dynamic/swarm:{SCRIPT}", *restarted]) == []
