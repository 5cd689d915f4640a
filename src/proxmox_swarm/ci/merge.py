"""Merge a pull request's base branch into the job's checkout, so that the plan is that of the merge.

Gitea, Forgejo and GitLab check out the branch itself. The state is that of the base branch, so the plan of a branch that
is behind would undo every newer change. GitHub checks out a merge, but a job that runs again gets the same, older one.
The command merges, and not a step of the workflow, so that workflow files of any release get the right plan.
"""

from __future__ import annotations

import os
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass

from proxmox_swarm.ci.pull_request import Base
from proxmox_swarm.ci.spec import Layout
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.text import printable
from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.plan import git

#: The merge commit is temporary, so it needs no author of the runner's, and none of the runner's hooks.
_SETTINGS = ("user.name=proxmox-swarm", "user.email=proxmox-swarm@invalid", "core.hooksPath=/dev/null")
_MERGE = ("merge", "--ff", "--no-edit", "--no-gpg-sign", "--no-verify-signatures", "--no-overwrite-ignore")


class MustUpdate(CommandError):
    """The merge cannot be planned until the branch is updated. The message has no secret, so it can be posted."""

    def __init__(self, problem: str, files: list[str], branch: str) -> None:
        listed = ", ".join(files[:10]) + (f" and {len(files) - 10} more" if len(files) > 10 else "")
        super().__init__(printable(f"{problem} {listed}. Merge {branch} into this branch, and push it"))


@dataclass(frozen=True)
class Checkout:
    """A sentence about what the checkout contains. ``is_merge`` is false if it may lack changes of the base branch."""

    description: str
    is_merge: bool = True


@contextmanager
def merged(layout: Layout, base: Base, say: Callable[[str], None]) -> Iterator[Checkout]:
    """Check out the merge with the base branch, and afterwards the job's own commit again. Raises MustUpdate.

    The merge is made in place, because a second checkout would lack the untracked files that the job has prepared.
    """
    with ExitStack() as undo:
        try:
            commit = _merge(layout, base, undo)
            checkout = Checkout(f"This is the plan of the merge into {base.branch} at commit {commit[:10]}.")
        except MustUpdate:
            raise
        except CommandError as error:
            say(f"warning: could not merge {base.branch} into the checkout: {error}")
            checkout = _unmerged(base)
        yield checkout


def _unmerged(base: Base) -> Checkout:
    if base.is_merged_by_forge:
        return Checkout(f"This is the plan of the merge into {base.branch}, as of the last push to this branch.")
    return Checkout(
        f"The job could not merge {base.branch}, so this is the plan of the branch alone. If the branch is behind, the "
        "plan wrongly undoes the newer changes. The job's log has the error.",
        is_merge=False,
    )


def _merge(layout: Layout, base: Base, undo: ExitStack) -> str:
    """Merge the base branch and return its commit. ``undo`` receives the step that restores the checkout."""
    commit = _fetch(layout, base)
    own = _git(layout, "rev-parse", "HEAD")
    if _git(layout, "merge-base", own, commit) == commit:
        return commit
    undo.callback(_restore, layout, _git(layout, "branch", "--show-current") or own)
    _git(layout, "checkout", "--detach")
    try:
        _git(layout, *_MERGE, commit)
    except CommandError:
        if conflicts := _changed(layout, "--diff-filter=U"):
            _git(layout, "merge", "--abort")
            raise MustUpdate(f"this branch conflicts with {base.branch} in", conflicts, base.branch) from None
        raise
    if outdated := [name for name in _changed(layout, own, "HEAD") if _was_set_up(layout, name)]:
        problem = f"this branch is behind {base.branch}, and the job was set up with older versions of"
        raise MustUpdate(problem, outdated, base.branch)
    return commit


def _restore(layout: Layout, own: str) -> None:
    with suppress(CommandError):  # git refuses to overwrite a file that changed in the meantime
        _git(layout, "checkout", own, "--")


def _was_set_up(layout: Layout, name: str) -> bool:
    """Return whether an earlier step of the job has used this path, so that the merged version would have no effect."""
    path = layout.repository / name
    is_submodule = path.is_dir() and not path.is_symlink()
    return is_submodule or any(path.is_relative_to(installed) for installed in layout.installed)


def _changed(layout: Layout, *arguments: str) -> list[str]:
    listed = _git(layout, "diff", "--name-only", "--no-renames", "-z", *arguments, "--")
    return sorted(set(filter(None, listed.split("\0"))))


def _fetch(layout: Layout, base: Base) -> str:
    """Fetch the base branch, and the history that a shallow checkout lacks for a merge. Return the branch's commit."""
    deepen = ["--unshallow"] if _git(layout, "rev-parse", "--is-shallow-repository") == "true" else []
    options = ["--no-tags", "--no-recurse-submodules", *deepen]
    _git(layout, "fetch", *options, "--", base.remote, f"refs/heads/{base.branch}", variables=_access(base))
    return _git(layout, "rev-parse", "FETCH_HEAD")


def _access(base: Base) -> dict[str, str]:
    """Return the variables that give git the job's token for the forge only, without a file or an argument."""
    bundle = ca_bundle()
    variables = {"GIT_TERMINAL_PROMPT": "0", **({"GIT_SSL_CAINFO": bundle} if isinstance(bundle, str) else {})}
    if not (base.login and base.server):
        return variables
    header = f"http.{base.server.rstrip('/')}/.extraHeader"
    settings = [
        (header, ""),  # discards a header that the checkout has stored, because GitHub refuses two
        (header, f"Authorization: Basic {b64encode(base.login.encode()).decode()}"),
        ("http.followRedirects", "false"),  # git would send the header to the new address
    ]
    for index, (key, value) in enumerate(settings, int(os.environ.get("GIT_CONFIG_COUNT") or 0)):
        variables |= {f"GIT_CONFIG_KEY_{index}": key, f"GIT_CONFIG_VALUE_{index}": value}
        variables["GIT_CONFIG_COUNT"] = str(index + 1)
    return variables


def _git(layout: Layout, *arguments: str, variables: Mapping[str, str] | None = None) -> str:
    return git.run(layout.repository, *arguments, settings=_SETTINGS, variables=variables)
