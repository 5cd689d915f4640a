"""The workflow file of each forge, with a header that says how to set it up."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Iterator
from pathlib import Path

import yaml

from proxmox_swarm.ci import actions, gitlab, scripts
from proxmox_swarm.ci.spec import Deploy, Forge, Spec
from proxmox_swarm.common import manual

FILES = {
    Forge.GITHUB: Path(".github/workflows/swarm.yaml"),
    Forge.FORGEJO: Path(".forgejo/workflows/swarm.yaml"),
    Forge.GITEA: Path(".gitea/workflows/swarm.yaml"),
    Forge.GITLAB: Path(".gitlab/swarm.yaml"),
}
#: In the header of every file that was generated.
MARK = "`proxmox-swarm init-ci"
_HOST_LABEL = "have a label of the type `host`, and Node.js for the checkout"
#: How a runner gets its access, by whether a stack has VMs.
_LOGIN = {
    True: "run `proxmox-swarm setup` as that user",
    False: "give that user an SSH key that the hosts accept (~/.ssh/id_ed25519, or PROXMOX_SWARM_SSH_KEY)",
}
_RUNNER_KIND = {
    Forge.GITHUB: "run its jobs on the host",
    Forge.FORGEJO: _HOST_LABEL,
    Forge.GITEA: _HOST_LABEL,
    Forge.GITLAB: "use the shell executor, and be protected",
}


class _Dumper(yaml.SafeDumper):
    """Writes scripts as blocks."""

    def represent_scalar(self, tag: str, value: str, style: str | None = None) -> yaml.ScalarNode:
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)


def text(spec: Spec) -> str:
    """The text of the workflow file."""
    paragraphs = [textwrap.wrap(part, 118, break_long_words=False, break_on_hyphens=False) for part in _header(spec)]
    header = "#\n".join("".join(f"# {line}\n" for line in lines) for lines in paragraphs)
    content = gitlab.workflow(spec) if spec.forge is Forge.GITLAB else actions.workflow(spec)
    return f"# Written by {MARK} {_arguments(spec)}`.\n#\n{header}" + yaml.dump(
        content, Dumper=_Dumper, sort_keys=False, width=160
    )


def _arguments(spec: Spec) -> str:
    words = [spec.forge.value, *(word for stack in spec.stacks for word in ("--stack", stack))]
    if spec.plan_runner:
        words += ["--plan-runner", spec.plan_runner]
    if spec.runner:
        words += ["--runner", spec.runner, "--deploy", spec.deploy.value]
    return shlex.join(words)


def _header(spec: Spec) -> Iterator[str]:
    yield f"Run that command again to update this file. See {manual.page('ci')}."
    secrets = "CI/CD variables" if spec.forge is Forge.GITLAB else "repository secrets"
    yield (
        f"The plan job reads the state with these {secrets}: PULUMI_BACKEND_URL and {scripts.PASSPHRASE} (for one "
        f"stack: {', '.join(map(scripts.passphrase_of, spec.stacks))}); for S3, AWS_ACCESS_KEY_ID and "
        f"AWS_SECRET_ACCESS_KEY; for PostgreSQL, PGPASSWORD; for Pulumi Cloud, PULUMI_ACCESS_TOKEN; for a private CA, "
        f"{scripts.CA} (PEM). Without them, as in a fork's job, the plan lists everything as new and says so. "
        "Its runner must reach the state: choose one with --plan-runner."
    )
    if spec.forge is Forge.GITLAB:
        yield (
            "For the comment, set GITLAB_TOKEN to an access token with the Reporter role and the scope `api`. "
            "Leave all these variables unprotected: a merge request from an ordinary branch gets no protected ones."
        )
    yield (
        "SECURITY: the plan job runs a branch's code before it is reviewed. Anyone who can push a branch can read these "
        "values, and with them every secret in the state. Give this job backend credentials that can only read (a "
        "PostgreSQL backend has none). Do not use your own runners in a public repository."
    )
    if not spec.runner:
        return
    yield (
        f"Runner {spec.runner} must {_RUNNER_KIND[spec.forge]}. It needs Python 3.11 or newer with venv, git, make and "
        "ssh, and uses its own credentials, in ~/.config/proxmox-swarm/STACK.env of its user. First write the shared "
        "PULUMI_BACKEND_URL, PULUMI_CONFIG_PASSPHRASE_FILE and backend credentials that can write into that file, "
        f"then {_LOGIN[spec.has_vms]}. PROXMOX_SWARM_NOTIFY in the same file gets the drift reports."
    )
    if spec.forge is Forge.GITLAB:
        yield "For the nightly drift check, add a pipeline schedule: GitLab takes none from a file."
    else:
        yield "SECURITY: anyone who can push a branch can change this file there, and run any command on that runner."
    yield deployment(spec)


def deployment(spec: Spec) -> str:
    """Describe when `up` runs."""
    if spec.deploy is Deploy.MANUAL:
        return "`up` runs when you start it by hand, for one stack, from the default branch."
    reviewers = " unless the environment `production` has required reviewers" if spec.forge is Forge.GITHUB else ""
    return (
        f"Every push to the default branch deploys {', then '.join(spec.stacks)}, without approval{reviewers}. "
        "To start `up` by hand instead, use --deploy manual."
    )
