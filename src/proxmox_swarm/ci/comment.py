"""One comment on a pull request, kept up to date from inside a job of GitHub, Forgejo, Gitea or GitLab."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import requests

from proxmox_swarm.ci.scripts import CA
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.plan.render import LIMIT

TIMEOUT = 20.0
_REFUSED = (401, 403, 404)
#: The id of the user that jobs of Gitea and Forgejo act as.
_ACTIONS_USER = -2


@dataclass(frozen=True)
class PullRequest:
    """The API of a pull request's comments."""

    api: str
    #: the path of the list, and of one comment by its id
    comments: str
    one: str
    #: the HTTP method that changes a comment
    edit: str
    headers: Mapping[str, str]
    #: the variable that holds the token
    variable: str
    fork: bool


def find(environment: Mapping[str, str]) -> PullRequest:
    """The pull request that this job is for. Raises CommandError if there is none."""
    if iid := environment.get("CI_MERGE_REQUEST_IID"):
        # A fork's pipeline runs in the fork, but the number counts in the target project.
        target = environment.get("CI_MERGE_REQUEST_PROJECT_ID") or environment["CI_PROJECT_ID"]
        notes = f"projects/{target}/merge_requests/{iid}/notes"
        return PullRequest(
            api=environment["CI_API_V4_URL"],
            comments=notes,
            one=notes + "/{id}",
            edit="PUT",
            headers={"PRIVATE-TOKEN": environment.get("GITLAB_TOKEN", "").strip()},
            variable="GITLAB_TOKEN",
            fork=target != environment["CI_PROJECT_ID"],
        )
    event = Path(environment.get("GITHUB_EVENT_PATH", ""))
    request = (json.loads(event.read_bytes()).get("pull_request") if event.is_file() else None) or {}
    if "number" not in request:
        raise CommandError("--comment works only in the CI job of a pull request. Leave it out to print the plan")
    repository = environment["GITHUB_REPOSITORY"]
    source = (request.get("head") or {}).get("repo") or {}
    return PullRequest(
        api=environment["GITHUB_API_URL"],
        comments=f"repos/{repository}/issues/{request['number']}/comments",
        one=f"repos/{repository}/issues/comments/{{id}}",
        edit="PATCH",
        headers={"Authorization": f"token {environment.get('GITHUB_TOKEN', '')}".strip()},
        variable="GITHUB_TOKEN",
        fork=source.get("full_name") != repository,
    )


def post_comment(stack: str, written: Callable[[int], str], environment: Mapping[str, str] = os.environ) -> str:
    """Create or update a stack's comment. Returns its URL, or why there is none. Raises CommandError.

    ``written`` gives the text for a limit of characters. Jobs of forks and of Dependabot may not comment, which is no error.
    """
    mark = f"<!-- proxmox-swarm plan {stack} -->"
    body = f"{mark}\n{written(LIMIT - len(mark) - 1)}"
    where = find(environment)
    summary = environment.get("GITHUB_STEP_SUMMARY")
    if not environment.get(where.variable):
        return _without_comment(f"{where.variable} is not set in this job", body, summary)
    try:
        answer = _write(where, mark, body)
        if answer.status_code in _REFUSED and (where.fork or summary):
            return _without_comment(f"this job may not comment (HTTP {answer.status_code})", body, summary)
        return str(_content(answer, where).get("html_url") or "the merge request")
    except requests.exceptions.SSLError as error:
        raise CommandError(
            f"the comment could not be written: TLS to {where.api} failed. For a private CA, set the secret {CA} "
            "to its certificate, or SSL_CERT_FILE to a bundle that has it",
            str(error),
        ) from None
    except OSError as error:
        raise CommandError(f"the comment could not be written to {where.api}: {error}") from None


def _without_comment(reason: str, body: str, summary: str | None) -> str:
    if summary:
        with Path(summary).open("a", encoding="utf-8") as file:
            file.write(body)
    return f"none, because {reason}. The plan is in the job's {'summary and log' if summary else 'log'}"


def _write(where: PullRequest, mark: str, body: str) -> requests.Response:
    """Edit our own earlier comment, else add one. The author is compared because a token may edit other people's too."""
    if marked := [comment for comment in _all(where) if str(comment.get("body", "")).startswith(mark)]:
        answer = _call("GET", "user", where)
        user = None if answer.status_code in _REFUSED else _content(answer, where)["id"]
        for comment in marked:
            if _is_own(comment.get("user") or comment.get("author") or {}, user):
                return _call(where.edit, where.one.format(id=comment["id"]), where, json={"body": body})
    return _call("POST", where.comments, where, json={"body": body})


def _is_own(author: Mapping[str, Any], user: int | None) -> bool:
    """``user`` is None where the forge does not say whose token this is, as GitHub does for a job's token."""
    if user is not None:
        return author.get("id") == user
    return author.get("type") == "Bot" or author.get("id") == _ACTIONS_USER


def _all(where: PullRequest) -> list[dict[str, Any]]:
    """All comments, page by page. Gitea and Forgejo answer each page with the whole list."""
    found: dict[int, dict[str, Any]] = {}
    page = 1
    while True:
        answer = _call("GET", where.comments, where, params={"page": page, "per_page": 100, "limit": 100})
        listed = [] if answer.status_code in _REFUSED else _content(answer, where)
        if all(comment["id"] in found for comment in listed):
            return list(found.values())
        found |= {comment["id"]: comment for comment in listed}
        page += 1


def _call(method: str, path: str, where: PullRequest, **values: Any) -> requests.Response:
    # A redirect would take GitLab's token to any host, and turn a POST into a GET.
    url = f"{where.api}/{path}"
    return requests.request(
        method, url, headers=dict(where.headers), timeout=TIMEOUT, verify=ca_bundle(), allow_redirects=False, **values
    )


def _content(answer: requests.Response, where: PullRequest) -> Any:
    if answer.ok and not answer.is_redirect:
        return answer.json()
    advice = (
        f"Check that {where.variable} has not expired and may write comments"
        if answer.status_code in _REFUSED
        else "Check the forge's address, then run the job again"
    )
    raise CommandError(
        f"the comment could not be written: {where.api} answered HTTP {answer.status_code} {answer.reason}. {advice}",
        answer.text[:500],
    )
