"""A user's git repository, and the checkout that a CI runner makes of it."""

import os
import subprocess
from base64 import b64encode

AUTHOR = ("-c", "user.name=Kim", "-c", "user.email=kim@example.org")


def git(folder, *words, **variables):
    done = subprocess.run(
        ["git", *AUTHOR, *words], cwd=folder, env=os.environ | variables, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.strip()


def commit(folder, files, branch="main", start=None):
    """Commit files with these texts to a branch. With ``start``, the branch is new and starts at that commit."""
    if start:
        git(folder, "checkout", "-qb", branch, start)
    elif git(folder, "branch", "--show-current") != branch:
        git(folder, "checkout", "-q", branch)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    git(folder, "add", "-A")
    git(folder, "commit", "-qm", f"Change {', '.join(files)}")
    return git(folder, "rev-parse", "HEAD")


def check_out(folder, url, ref, login, **variables):
    """Check out one commit without its history and without keeping the login, as actions/checkout@v4 does for us."""
    folder.mkdir()
    git(folder, "init", "-q")
    git(folder, "remote", "add", "origin", url)
    header = f"http.extraHeader=Authorization: Basic {b64encode(login.encode()).decode()}"
    git(folder, "-c", header, "fetch", "-q", "--no-tags", "--depth=1", "origin", ref, **variables)
    git(folder, "checkout", "-q", "--detach", "FETCH_HEAD")
    return folder
