"""`make picture`: run the README's `make up` on a terminal, and save the final screen as docs/up.svg."""

import subprocess
import tempfile
from html import escape
from pathlib import Path

from proxmox_swarm.lab import Lab
from tests.lab.support import LabShell
from tests.lab.terminal import Terminal

PICTURE = Path(__file__).parents[1] / "docs" / "up.svg"
COLUMNS = 124
CHARACTER_WIDTH, LINE_HEIGHT, MARGIN = 7.9, 18, 16
COLORS = {"$": "#79c0ff", "HEALTHY": "#56d364"}


class NewLab(LabShell):
    """A shell whose commands start outside the lab, which is not running yet."""

    def open(self, *argv, terminal):
        environment = {**self.environment, "TERM": "xterm", "COLUMNS": str(COLUMNS)}
        return subprocess.Popen(
            argv, cwd=self.project, env=environment, stdin=terminal, stdout=terminal, stderr=terminal
        )


def svg(screen):
    lines = [
        line[n : n + COLUMNS] for line in map(str.rstrip, screen.splitlines()) for n in range(0, len(line), COLUMNS)
    ]
    width, height = round(COLUMNS * CHARACTER_WIDTH) + 2 * MARGIN, len(lines) * LINE_HEIGHT + 2 * MARGIN
    rows = "".join(
        f'<text x="{MARGIN}" y="{MARGIN + number * LINE_HEIGHT - 4}" xml:space="preserve" '
        f'fill="{COLORS.get(line.partition(" ")[0], "#e6edf3")}">{escape(line)}</text>\n'
        for number, line in enumerate(lines, 1)
    )
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="monospace" font-size="13">\n'
        f'<rect width="100%" height="100%" rx="8" fill="#0d1117"/>\n{rows}</svg>\n'
    )


def main():
    with tempfile.TemporaryDirectory(dir="/var/tmp") as folder:
        try:
            with Terminal(NewLab(Path(folder)).with_stacks(), "make", "--silent", "up") as terminal:
                assert terminal.wait_for_exit(1800) == 0, terminal.screen
        finally:
            Lab(Path(folder)).down()
    PICTURE.write_text(svg(f"$ make up\n{terminal.screen}"))


if __name__ == "__main__":
    main()
