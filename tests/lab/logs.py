"""The logs of a failed lab test, saved before its lab is deleted."""

from __future__ import annotations

import re
import shutil
import subprocess
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

from tests.tiers.results import FOLDER

#: The commands that ran in each lab, with their output. Kept in memory: tests search the lab's folder for secrets.
TRANSCRIPTS = defaultdict(list)
#: The diagnostic commands to run in each running machine.
DIAGNOSIS = "systemctl list-jobs --no-pager; systemctl --failed --no-pager; ps axf; journalctl --no-pager -n 5000"


def save(lab, test):
    """Save the commands' output, the lab's and the API's logs and the nodes' journals; return the folder."""
    FOLDER.mkdir(exist_ok=True)
    folder = FOLDER / f"{time.strftime('%Y%m%d-%H%M%S')}-{re.sub(r'[^A-Za-z0-9_.]+', '-', test)[-120:]}"
    folder.mkdir(mode=0o700, exist_ok=True)
    (folder / "commands.log").write_text("\n".join(TRANSCRIPTS[lab]))
    with suppress(OSError):
        shutil.copytree(lab / "log", folder / "lab", dirs_exist_ok=True)
    for console in lab.glob("run/**/*.log"):
        with suppress(OSError):
            shutil.copyfile(console, folder / "-".join(console.relative_to(lab / "run").parts))
    for vm_id, init in _inits(lab).items():
        with (folder / f"journal-{vm_id}.log").open("w") as journal, suppress(subprocess.TimeoutExpired):
            command = ["nsenter", "-t", init, "-a", "sh", "-c", DIAGNOSIS]
            subprocess.run(command, stdout=journal, stderr=journal, check=False, timeout=60)
    return folder


def _inits(lab):
    """The init process of each container, by VM id. SSH would fail just when the journal matters most."""
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError, IndexError):
            command = (process / "cmdline").read_text()
            if machine := re.match(rf"\S*systemd-nspawn\0.*{re.escape(str(lab))}/run/machines/(\d+)", command):
                found[machine[1]] = (process / "task" / process.name / "children").read_text().split()[0]
    return found
