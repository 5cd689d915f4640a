"""Generate a forge's workflow files, with a header comment that explains how to set them up."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path

import yaml

from proxmox_swarm.ci import actions, gitlab, scripts
from proxmox_swarm.ci.spec import Deploy, Forge, Spec
from proxmox_swarm.common import manual

#: The main file of each forge. It has the plan job, and on GitLab all jobs.
FILES = {
    Forge.GITHUB: Path(".github/workflows/swarm.yaml"),
    Forge.FORGEJO: Path(".forgejo/workflows/swarm.yaml"),
    Forge.GITEA: Path(".gitea/workflows/swarm.yaml"),
    Forge.GITLAB: Path(".gitlab/swarm.yaml"),
}
#: The text in the header that identifies a generated file.
MARK = "`proxmox-swarm init-ci"
_HOST_LABEL = "have a label of the type `host`, and Node.js for the checkout"
#: The step that gives a runner access to the cluster, by whether any stack has VMs.
_LOGIN = {
    True: "run `proxmox-swarm setup` as that user",
    False: "give that user an SSH key that the hosts accept (~/.ssh/id_ed25519, or PROXMOX_SWARM_SSH_KEY)",
}
_RUNNER_KIND = {
    Forge.GITHUB: "run its jobs directly on its host",
    Forge.FORGEJO: _HOST_LABEL,
    Forge.GITEA: _HOST_LABEL,
    Forge.GITLAB: "use the shell executor, and be protected",
}


class _Dumper(yaml.SafeDumper):
    """A YAML dumper that writes multi-line strings as literal blocks."""

    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> yaml.ScalarNode:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)


def files(spec: Spec) -> dict[Path, str | None]:
    """Return the text of each file that `init-ci` can write for the forge. None means that this workflow lacks the file."""
    main = FILES[spec.forge]
    if spec.forge is Forge.GITLAB:
        return {main: _text(spec, _header(spec), gitlab.workflow(spec))}
    contents = actions.workflows(spec)
    found: dict[Path, str | None] = {main: _text(spec, _header(spec), contents["plan"])}
    for job in ("drift", "up"):
        header = [f"The header of {main.name} explains how to change this file, and what the runner needs."]
        found[main.with_stem(f"{main.stem}-{job}")] = _text(spec, header, contents[job]) if job in contents else None
    return found


def _text(spec: Spec, parts: Iterable[str], content: dict[str, object]) -> str:
    paragraphs = [textwrap.wrap(part, 118, break_long_words=False, break_on_hyphens=False) for part in parts]
    header = "#\n".join("".join(f"# {line}\n" for line in lines) for lines in paragraphs)
    return f"# Written by {MARK} {_arguments(spec)}`.\n#\n{header}" + yaml.dump(
        content, Dumper=_Dumper, sort_keys=False, width=160
    )


def _arguments(spec: Spec) -> str:
    arguments = [spec.forge.value, *(word for stack in spec.stacks for word in ("--stack", stack))]
    if spec.plan_runner:
        arguments += ["--plan-runner", spec.plan_runner]
    if spec.runner:
        arguments += ["--runner", spec.runner, "--deploy", spec.deploy.value]
    if spec.branch:
        arguments += ["--branch", spec.branch]
    return shlex.join(arguments)


def _header(spec: Spec) -> Iterator[str]:
    yield f"To update this file, run that command again, with one --stack for each stack. See {manual.page('ci')}."
    secrets = "CI/CD variables" if spec.forge is Forge.GITLAB else "repository secrets"
    yield (
        f"The plan job reads the Pulumi state with these {secrets}: PULUMI_BACKEND_URL and {scripts.PASSPHRASE} (or per "
        f"stack: {', '.join(map(scripts.passphrase_of, spec.stacks))}); for S3, AWS_ACCESS_KEY_ID and "
        f"AWS_SECRET_ACCESS_KEY; for PostgreSQL, PGPASSWORD; for Pulumi Cloud, PULUMI_ACCESS_TOKEN; for a private CA, "
        f"{scripts.CA} (PEM). Without them, as in a job from a fork, the plan lists everything as new and notes that it "
        "has no state. The job's runner must be able to reach the backend: choose a runner with --plan-runner."
    )
    if spec.forge is Forge.GITLAB:
        yield (
            "To post the plan as a comment, set GITLAB_TOKEN to an access token with the Reporter role and the scope "
            "`api`. Leave all these variables unprotected: a merge request from an unprotected branch cannot read "
            "protected variables."
        )
    yield (
        "SECURITY: the plan job runs a branch's code before it is reviewed. Anyone who can push a branch can read these "
        "values, and with them every secret in the state. Give this job read-only backend credentials (not possible "
        "with a PostgreSQL backend). Do not use self-hosted runners in a public repository."
    )
    if not spec.runner:
        return
    yield (
        f"Runner {spec.runner} must {_RUNNER_KIND[spec.forge]}. It needs Python 3.11 or newer with venv, git, make and "
        "ssh. It reads its own credentials from ~/.config/proxmox-swarm/STACK.env of the user that runs the jobs. First "
        "put the shared PULUMI_BACKEND_URL, PULUMI_CONFIG_PASSPHRASE_FILE and backend credentials with write access in "
        f"that file, then {_LOGIN[spec.has_vms]}. To receive drift reports, set PROXMOX_SWARM_NOTIFY in the same file."
    )
    if spec.forge is Forge.GITLAB:
        yield "For the nightly drift check, add a pipeline schedule in GitLab. Schedules cannot be defined in a file."
    else:
        yield "SECURITY: anyone who can push a branch can change this file in it, and so run any command on that runner."
    yield deployment(spec)


def deployment(spec: Spec) -> str:
    """Return a sentence that describes when `up` runs."""
    if spec.deploy is Deploy.MANUAL:
        return "`up` runs when you start it manually, for one stack, from the default branch."
    reviewers = " unless the environment `production` has required reviewers" if spec.forge is Forge.GITHUB else ""
    branch = f"the default branch, {spec.branch}," if spec.branch else "the default branch"
    return (
        f"Every push to {branch} deploys {', then '.join(spec.stacks)}, without approval{reviewers}. "
        "To start `up` manually instead, use --deploy manual."
    )
