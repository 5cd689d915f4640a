"""The ``init-ci`` command, which writes a CI workflow."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.ci import workflow
from proxmox_swarm.ci.spec import Deploy, Forge, Layout, Spec
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.plan import git
from proxmox_swarm.runner.project_file import has_only_hosts

app = typer.Typer()
#: The stack names that Pulumi accepts. They need no quoting in a script.
STACK_NAME = re.compile(r"[\w.-]+", re.ASCII)
#: The branch names that a workflow's filter does not read as a pattern.
BRANCH_NAME = re.compile(r"\w[\w./@-]*")


@app.command("init-ci")
def init_ci(
    forge: Annotated[Forge, typer.Argument(help="The CI service that runs the jobs.")],
    stack: Annotated[
        list[str] | None,
        typer.Option(
            "--stack", "-s", metavar="NAME", help="A Pulumi stack to plan. Repeatable. Default: all except the lab's."
        ),
    ] = None,
    runner: Annotated[
        str | None,
        typer.Option(
            metavar="LABEL", help="A runner that can reach the nodes. Adds jobs for `up` and a nightly `drift`."
        ),
    ] = None,
    plan_runner: Annotated[
        str | None,
        typer.Option(
            metavar="LABEL",
            help="The runner for `plan`, which must reach Pulumi's state. Default: the CI service's standard runner.",
        ),
    ] = None,
    deploy: Annotated[
        Deploy | None,
        typer.Option(help="Run `up` manually or after each merge. Default: manual on GitLab, else merge."),
    ] = None,
    branch: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="The repository's default branch, for --deploy merge. Default: read from git."
        ),
    ] = None,
) -> None:
    """Write a CI workflow that posts the plan as a comment on each pull request.

    Run this command again to update the workflow files.
    """
    if deploy and not runner:
        raise CommandError("--deploy needs --runner LABEL: the runner that `up` runs on")
    for label in (runner, plan_runner):
        if label and not label.isprintable():
            raise CommandError(f"{label!r} is not a valid runner label")
    layout = Layout.of(Path.cwd())
    deploy = deploy or (Deploy.MANUAL if forge is Forge.GITLAB else Deploy.MERGE)
    stacks = _stacks(stack or [])
    has_vms = not all(has_only_hosts(Path.cwd(), name) for name in stacks)
    if runner and deploy is Deploy.MERGE and forge is not Forge.GITLAB:
        branch = branch or _default_branch(layout.repository)
        if not BRANCH_NAME.fullmatch(branch):
            raise CommandError(
                f"a workflow cannot name the branch {branch!r}. Use --deploy manual, or another --branch"
            )
    elif branch:
        raise CommandError("--branch needs --runner and --deploy merge, on GitHub, Forgejo or Gitea. Omit it")
    spec = Spec(forge, layout, stacks, runner, plan_runner, deploy, has_vms, branch)
    _write({Path(os.path.relpath(layout.repository / file)): text for file, text in workflow.files(spec).items()})
    if forge is Forge.GITLAB:
        _include(Path(os.path.relpath(layout.repository / ".gitlab-ci.yml")), workflow.FILES[forge])
    if runner:
        typer.echo(workflow.deployment(spec))
    for warning in _warnings(spec):
        typer.echo(f"warning: {warning}", err=True)


def _write(files: Mapping[Path, str | None]) -> None:
    """Write the files that have a text, and delete the others. A file of the user's is kept. Raises CommandError."""
    foreign = [file for file in files if file.exists() and workflow.MARK not in file.read_text()]
    if in_the_way := [file for file in foreign if files[file]]:
        raise CommandError(f"{in_the_way[0]} was not written by `init-ci`: rename it, then run this again")
    main = next(iter(files))
    main.parent.mkdir(parents=True, exist_ok=True)
    for file, text in files.items():
        if text:
            file.write_text(text)
            note = ". Its header lists the secrets to set, and who can read them" if file == main else ""
            typer.echo(f"written: {file}{note}")
        elif file.exists() and file not in foreign:
            file.unlink()
            typer.echo(f"deleted: {file}, because its job needs --runner")


def _default_branch(repository: Path) -> str:
    """Return the default branch as far as the clone knows it. Only `git clone` records that of the remote."""
    with suppress(CommandError):
        return git.run(repository, "symbolic-ref", "refs/remotes/origin/HEAD").removeprefix("refs/remotes/origin/")
    with suppress(CommandError):
        usual = git.run(repository, "branch", "--list", "--format=%(refname:lstrip=2)", "main", "master").split()
        return usual[0] if usual else git.run(repository, "symbolic-ref", "--short", "HEAD")
    return "main"


def _stacks(named: Sequence[str]) -> tuple[str, ...]:
    """Return the named Pulumi stacks, or all of the project's stacks except the lab's. Raises CommandError."""
    found = sorted(file.stem.removeprefix("Pulumi.") for file in Path.cwd().glob("Pulumi.*.yaml"))
    if unknown := [name for name in named if name not in found]:
        raise CommandError(f"there is no Pulumi.{unknown[0]}.yaml here")
    # Pulumi.lab.qemu.yaml and Pulumi.prod.local.yaml belong to another stack.
    stacks = named or [name for name in found if name.partition(".")[0] != hints.LAB and not name.endswith(".local")]
    if not stacks:
        raise CommandError(
            "the project has no stack for CI to plan. Create one with `proxmox-swarm setup` or `hosts add`"
        )
    if invalid := [name for name in stacks if not STACK_NAME.fullmatch(name)]:
        raise CommandError(f"{invalid[0]!r} is not a valid stack name: rename its file, or choose stacks with --stack")
    return tuple(dict.fromkeys(stacks))


def _include(main: Path, file: Path) -> None:
    """Include the workflow in .gitlab-ci.yml, the only file that GitLab reads, or print how to include it."""
    if not main.exists():
        main.write_text(f"include:\n  - local: {file}\n")
        typer.echo(f"written: {main}")
    elif str(file) not in main.read_text():
        typer.echo(f"to do: add {file} to `include:` in {main}. If that file lists `stages`, they must include `test`")


def _warnings(spec: Spec) -> Iterator[str]:
    if spec.runner and spec.runner == spec.plan_runner:
        yield f"pull requests will run on {spec.runner} and can read its credentials. Use another runner for --plan-runner"
    if spec.layout.clone:
        return
    requirements = Path("requirements.txt")
    if not requirements.exists():
        yield f"the jobs install proxmox-swarm from {requirements}, which is missing. Create it"
    elif re.search(r"^[^#\n]*\b(file|ssh)://", requirements.read_text(), re.MULTILINE):
        yield (
            f"{requirements} names a local path or an SSH address, which a runner may not reach. "
            "Write `proxmox-swarm @ git+https://HOST/REPOSITORY@COMMIT` there"
        )
