"""The time in a ``waiting`` line."""

import io

from proxmox_swarm.cli.output.display import Lines
from proxmox_swarm.common.steps import Step, progress_line


def test_the_time_is_that_of_the_oldest_listed_step():
    steps = [Step("up", "applying", phase=True), Step("a", "starting", started=629), Step("b", "starting", started=632)]
    Lines(log := io.StringIO(), lambda: 0).draw(steps, 637)
    assert log.getvalue() == progress_line("waiting", "a, b: starting", 8) + "\n"
