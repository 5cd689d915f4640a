"""Keep a clone's environment on the Python that ``make`` chose. venv.sh installs this module to run at startup.

``pulumi install`` runs ``python3 -m venv`` on the existing environment, with the first Python on PATH. That keeps the
interpreter, but points ``pyvenv.cfg`` to the other Python's standard library, whose compiled modules then fail to load.
"""

import os
import sys


def restore() -> None:
    """If ``pyvenv.cfg`` was rewritten, restore it and start this process again."""
    current = f"{sys.prefix}/pyvenv.cfg"
    with open(f"{current}.made", "rb") as made, open(current, "rb") as found:  # noqa: PTH123 - pathlib is slow to import
        original, actual = made.read(), found.read()
    if actual != original:
        with open(current, "wb") as file:  # noqa: PTH123
            file.write(original)
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606
