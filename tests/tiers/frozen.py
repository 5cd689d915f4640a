"""A temporary clone at one commit, so that edits and commits do not disturb a run that takes hours."""

from __future__ import annotations

import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.tiers.results import FOLDER, ROOT, git


@contextmanager
def copy_of(commit, root=ROOT):
    """Yield the folder of a clone at a full commit ID. Its results go to the checkout's results folder."""
    with tempfile.TemporaryDirectory(prefix="proxmox-swarm-source-", dir="/var/tmp") as temporary:
        copy = Path(temporary)
        copy.chmod(0o755)  # some tests run commands as another user
        # `git worktree` would leave files of root in the user's repository, and `git clone` refuses another user's.
        git("init", "--quiet", root=copy)
        common = root / git("rev-parse", "--git-common-dir", root=root).strip()
        (copy / ".git/objects/info/alternates").write_text(f"{common / 'objects'}\n")
        if (common / "shallow").exists():
            (copy / ".git/shallow").write_text((common / "shallow").read_text())
        git("checkout", "--quiet", "-b", "frozen", commit, root=copy)
        (root / FOLDER.name).mkdir(exist_ok=True)
        (copy / FOLDER.name).symlink_to(root / FOLDER.name)
        (copy / ".git/info").mkdir(exist_ok=True)
        (copy / ".git/info/exclude").write_text(f"/{FOLDER.name}\n")
        yield copy
