"""Create and update the plan comment on a pull request, from a CI job on GitHub, Forgejo, Gitea or GitLab."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import requests

from proxmox_swarm.ci.pull_request import PullRequest, find
from proxmox_swarm.ci.scripts import CA
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.tls import ca_bundle
from proxmox_swarm.plan.render import LIMIT

TIMEOUT = 20.0
_REFUSED = (401, 403, 404)
#: The id of the user that Gitea and Forgejo jobs act as.
_ACTIONS_USER = -2


def post_comment(stack: str, render: Callable[[int], str], environment: Mapping[str, str] = os.environ) -> str:
    """Create or update a stack's comment, and return its URL or why no comment was posted. Raises CommandError.

    ``render`` returns the text for a given character limit. Jobs of forks and of Dependabot are not allowed to comment,
    which is not an error.
    """
    mark = f"<!-- proxmox-swarm plan {stack} -->"
    body = f"{mark}\n{render(LIMIT - len(mark) - 1)}"
    pull_request = find(environment)
    summary = environment.get("GITHUB_STEP_SUMMARY")
    if not environment.get(pull_request.variable):
        return _without_comment(f"{pull_request.variable} is not set in this job", body, summary)
    try:
        response = _write(pull_request, mark, body)
        if response.status_code in _REFUSED and (pull_request.fork or summary):
            return _without_comment(f"this job is not allowed to comment (HTTP {response.status_code})", body, summary)
        return str(_json(response, pull_request).get("html_url") or "the merge request")
    except requests.exceptions.SSLError as error:
        raise CommandError(
            f"could not post the comment: the TLS connection to {pull_request.api} failed. For a private CA, set the "
            f"secret {CA} to its certificate, or SSL_CERT_FILE to a bundle that contains it",
            str(error),
        ) from None
    except OSError as error:
        raise CommandError(f"could not post the comment to {pull_request.api}: {error}") from None


def _without_comment(reason: str, body: str, summary: str | None) -> str:
    if summary:
        with Path(summary).open("a", encoding="utf-8") as file:
            file.write(body)
    return f"none, because {reason}. The plan is in the job's {'summary and log' if summary else 'log'}"


def _write(pull_request: PullRequest, mark: str, body: str) -> requests.Response:
    """Update our earlier comment, or add one. The author is checked, because a token may edit other users' comments."""
    if marked := [comment for comment in _list_comments(pull_request) if str(comment.get("body", "")).startswith(mark)]:
        response = _call("GET", "user", pull_request)
        user = None if response.status_code in _REFUSED else _json(response, pull_request)["id"]
        for comment in marked:
            if _is_own(comment.get("user") or comment.get("author") or {}, user):
                return _call(
                    pull_request.edit, pull_request.one.format(id=comment["id"]), pull_request, json={"body": body}
                )
    return _call("POST", pull_request.comments, pull_request, json={"body": body})


def _is_own(author: Mapping[str, Any], user: int | None) -> bool:
    """Return whether this job's user wrote a comment. ``user`` is None if unknown, as for a GitHub job token."""
    if user is not None:
        return author.get("id") == user
    return author.get("type") == "Bot" or author.get("id") == _ACTIONS_USER


def _list_comments(pull_request: PullRequest) -> list[dict[str, Any]]:
    """Return all comments, page by page. Gitea and Forgejo return the whole list for every page."""
    found: dict[int, dict[str, Any]] = {}
    page = 1
    while True:
        response = _call(
            "GET", pull_request.comments, pull_request, params={"page": page, "per_page": 100, "limit": 100}
        )
        listed = [] if response.status_code in _REFUSED else _json(response, pull_request)
        if all(comment["id"] in found for comment in listed):
            return list(found.values())
        found |= {comment["id"]: comment for comment in listed}
        page += 1


def _call(method: str, path: str, pull_request: PullRequest, **values: Any) -> requests.Response:
    # Redirects are not followed: they would send GitLab's token to any host, and turn a POST into a GET.
    url = f"{pull_request.api}/{path}"
    return requests.request(
        method,
        url,
        headers=dict(pull_request.headers),
        timeout=TIMEOUT,
        verify=ca_bundle(),
        allow_redirects=False,
        **values,
    )


def _json(response: requests.Response, pull_request: PullRequest) -> Any:
    if response.ok and not response.is_redirect:
        return response.json()
    advice = (
        f"Check that {pull_request.variable} has not expired and is allowed to write comments"
        if response.status_code in _REFUSED
        else "Check the forge's URL, then run the job again"
    )
    raise CommandError(
        f"could not post the comment: {pull_request.api} returned HTTP {response.status_code} {response.reason}. {advice}",
        response.text[:500],
    )
