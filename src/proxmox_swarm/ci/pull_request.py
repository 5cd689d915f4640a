"""Find the pull request of a CI job on GitHub, Forgejo, Gitea or GitLab, from the job's variables."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.common.errors import CommandError


@dataclass(frozen=True)
class Base:
    """The branch that a pull request is merged into, and how git fetches it."""

    branch: str
    #: the name or URL of the repository that has the branch
    remote: str
    #: the forge's URL, and the job's ``user:token`` for it; empty if the job has no token
    server: str
    login: str = field(repr=False)
    #: whether the job's commit is a merge that the forge made when the branch was pushed
    is_merged_by_forge: bool


@dataclass(frozen=True)
class PullRequest:
    """The API endpoints and credentials for a pull request's comments."""

    api: str
    #: the API paths of the comment list and of one comment by its id
    comments: str
    one: str
    #: the HTTP method that changes a comment
    edit: str
    headers: Mapping[str, str]
    #: the environment variable that contains the token
    variable: str
    fork: bool
    base: Base


def find(environment: Mapping[str, str]) -> PullRequest:
    """Return the pull request that this CI job runs for. Raises CommandError if there is none."""
    if iid := environment.get("CI_MERGE_REQUEST_IID"):
        # A fork's pipeline runs in the fork, but the merge request number belongs to the target project.
        target = environment.get("CI_MERGE_REQUEST_PROJECT_ID") or environment["CI_PROJECT_ID"]
        notes = f"projects/{target}/merge_requests/{iid}/notes"
        fork, token = target != environment["CI_PROJECT_ID"], environment.get("CI_JOB_TOKEN")
        return PullRequest(
            api=environment["CI_API_V4_URL"],
            comments=notes,
            one=notes + "/{id}",
            edit="PUT",
            headers={"PRIVATE-TOKEN": environment.get("GITLAB_TOKEN", "").strip()},
            variable="GITLAB_TOKEN",
            fork=fork,
            base=Base(
                branch=environment.get("CI_MERGE_REQUEST_TARGET_BRANCH_NAME", ""),
                remote=f"{environment.get('CI_MERGE_REQUEST_PROJECT_URL')}.git" if fork else "origin",
                server=environment.get("CI_SERVER_URL", ""),
                login=f"gitlab-ci-token:{token}" if token else "",
                is_merged_by_forge=environment.get("CI_MERGE_REQUEST_EVENT_TYPE") in ("merged_result", "merge_train"),
            ),
        )
    event = Path(environment.get("GITHUB_EVENT_PATH", ""))
    request = (json.loads(event.read_bytes()).get("pull_request") if event.is_file() else None) or {}
    if "number" not in request:
        raise CommandError("--comment works only in the CI job of a pull request. Omit it to print the plan")
    repository = environment["GITHUB_REPOSITORY"]
    source = (request.get("head") or {}).get("repo") or {}
    token = environment.get("GITHUB_TOKEN", "").strip()
    return PullRequest(
        api=environment["GITHUB_API_URL"],
        comments=f"repos/{repository}/issues/{request['number']}/comments",
        one=f"repos/{repository}/issues/comments/{{id}}",
        edit="PATCH",
        headers={"Authorization": f"token {token}".strip()},
        variable="GITHUB_TOKEN",
        fork=source.get("full_name") != repository,
        base=Base(
            branch=(request.get("base") or {}).get("ref") or environment.get("GITHUB_BASE_REF", ""),
            remote="origin",  # also for a fork, whose job runs in the target repository
            server=environment.get("GITHUB_SERVER_URL") or environment["GITHUB_API_URL"].removesuffix("/api/v1"),
            login=f"x-access-token:{token}" if token else "",
            is_merged_by_forge=environment.get("GITHUB_REF") == f"refs/pull/{request['number']}/merge",
        ),
    )
