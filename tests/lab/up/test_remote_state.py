"""With the state in S3: how often a command starts the Pulumi CLI, the size of its uploads, and waiting for the lock."""

import json
import shutil
import signal
import subprocess

import pytest

from tests import golden
from tests.bench import outcome
from tests.lab.link import command
from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER
from tests.lab.support import until
from tests.lab.up.test_outages import change, swarm

__all__ = ["swarm"]

#: On a busy machine, the state would be too old to trust when Pulumi starts, and be read once more.
IDLE = "import proxmox_swarm.runner.stack as s; s.FRESH = 600; from proxmox_swarm.cli.main import main; main()"


@pytest.mark.parametrize(
    ("line", "starts"),
    [
        ("deploy shop --yes", ["stack export", "up --yes"]),
        ("up --yes", ["stack export", "up --yes", "stack export"]),
        ("plan", ["stack export", "preview --stack"]),
        ("status", ["stack export"]),
    ],
)
def test_a_command_starts_pulumi_only_to_read_the_state_and_to_run(swarm, line, starts):
    folder, path = swarm.folder / "counting", swarm.environment_inside()["PATH"]
    folder.mkdir(exist_ok=True)
    (log := folder / "log").write_text("")
    (folder / "pulumi").write_text(f'#!/bin/sh\necho "$1 $2" >>{log}\nexec {shutil.which("pulumi", path=path)} "$@"\n')
    (folder / "pulumi").chmod(0o755)
    if line.startswith("deploy"):
        change(swarm)
    with swarm.link.counting() as traffic:
        swarm.remote("env", f"PATH={folder}:{path}", "python", "-c", IDLE, *command(line)[1:])
    print(line, traffic, len(json.dumps(swarm.state())))
    assert log.read_text().splitlines() == starts
    if line.startswith("deploy"):  # it writes the state several times
        assert traffic.state_up < 2 * len(json.dumps(swarm.state()))


def test_deploy_is_refused_while_plain_pulumi_has_the_lock_or_waits_for_it(swarm):
    change(swarm)
    argv = swarm.behind_link("pulumi", "up", "-yf", "--stack", "prod")
    log = swarm.folder / "holder.log"
    with log.open("w") as sink:
        holder = subprocess.Popen(argv, cwd=swarm.project, env=swarm.environment_inside(), stdout=sink, stderr=sink)
    with holder:
        until(lambda: "Updating" in log.read_text(), 300, "the lock")
        holder.send_signal(signal.SIGSTOP)
        try:
            refused = swarm.cli("deploy shop --yes", check=False)
            assert refused.returncode == 1 and golden.mentions(refused.stderr, "--lock-timeout", str(holder.pid))
            version = change(swarm)
            line = "deploy shop --yes --lock-timeout 10m"
            waited = swarm.interrupted(line, lambda: holder.send_signal(signal.SIGCONT), when=str(holder.pid))
        finally:
            holder.send_signal(signal.SIGCONT)
    assert (holder.returncode, waited.returncode) == (0, 0)
    outcome.assert_deployed(swarm.ssh(ADDRESS[MANAGER], outcome.tasks("shop_a")), version)
