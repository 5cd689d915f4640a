"""A fake forge with a private repository, and the comments API of GitHub (also Forgejo's and Gitea's) and GitLab.

Behaviour copied from the real servers:

- A token that may write can edit anyone's comment (Gitea: `editIssueComment` in routers/api/v1/repo/issue_comment.go).
- Gitea returns all comments whatever page is asked for (`ListIssueComments`, in the same file).
- A job of Gitea or Forgejo comments as the user with the id -2 (Gitea: models/user/user_system.go).
- GitHub refuses `GET /user` to a job's token, which comments as github-actions[bot].
- GitLab names the writer `author`, and a merge request belongs to its target project (doc/api/notes.md).
- A GitHub job checks out a merge, `refs/pull/N/merge` ("Events that trigger workflows" in its manual). A Gitea job checks
  out the branch, `refs/pull/N/head` (tests/contract/test_gitea.py); Forgejo is taken to do as Gitea, from which it forked.
- A GitLab job checks out the branch, `refs/merge-requests/N/head` (CI_MERGE_REQUEST_REF_PATH), from the fork if it has one.
"""

import json
import os
import re
import ssl
import subprocess
import threading
from base64 import b64decode
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

from tests.repository import check_out, git

KINDS = ("github", "forgejo", "gitea", "gitlab")
REFS = {
    "github": "refs/pull/7/merge",
    "forgejo": "refs/pull/7/head",
    "gitea": "refs/pull/7/head",
    "gitlab": "refs/merge-requests/7/head",
}
PERSON = {"id": 5, "login": "kim", "type": "User"}
JOB_USERS = {
    "github": {"id": 41898282, "login": "github-actions[bot]", "type": "Bot"},
    "forgejo": {"id": -2, "login": "forgejo-actions"},
    "gitea": {"id": -2, "login": "gitea-actions"},
    "gitlab": {"id": 90, "username": "project_3_bot"},
}


class Forge:
    """The comments of one pull request. A test's comments belong to ``PERSON``. ``read_only`` models a fork's token."""

    def __init__(self):
        self.kind = "github"
        self.comments = {}
        self.authors = {}
        self.tokens = set()
        self.read_only = False
        self.moved = False
        self.page = 100
        self.certificate = None
        self.repositories = None

    def check_out(self, kind, source, branch, folder, *, fork=False):
        """Open a pull request for a branch of the repository ``source``, and return its job's checkout in ``folder``."""
        self.kind, self.repositories = kind, source.with_name("forge")
        git(source, "checkout", "-q", "--detach", "main" if kind == "github" else branch)
        git(source, "merge", "--no-edit", branch)
        git(source, "update-ref", REFS[kind], "HEAD")
        owner = "kim" if fork and kind == "gitlab" else "me"
        for name in {"me", owner}:
            git(source, "clone", "-q", "--mirror", ".", self.repositories / name / "cluster.git")
        if owner == "kim":
            git(self.repositories / "kim/cluster.git", "update-ref", "refs/heads/main", f"{branch}~1")
        trust = {"GIT_SSL_CAINFO": str(self.certificate)} if self.certificate else {}
        return check_out(folder, f"{self.url}/{owner}/cluster.git", REFS[kind], self.git_login(), **trust)

    def git_login(self):
        return "gitlab-ci-token:secret-of-the-job" if self.kind == "gitlab" else "x-access-token:secret"

    def environment(self, kind, folder, number=7, *, fork=False):
        """Return the environment variables of a pull request's job, including the token."""
        self.kind = kind
        if kind == "gitlab":
            return {
                "CI_API_V4_URL": self.url,
                "CI_PROJECT_ID": "222" if fork else "3",
                "CI_MERGE_REQUEST_PROJECT_ID": "3",
                "CI_MERGE_REQUEST_IID": str(number),
                "CI_MERGE_REQUEST_EVENT_TYPE": "detached",
                "CI_MERGE_REQUEST_PROJECT_URL": f"{self.url}/me/cluster",
                "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": "main",
                "CI_SERVER_URL": self.url,
                "CI_JOB_TOKEN": "secret-of-the-job",
                "GITLAB_TOKEN": "secret",
            }
        event = folder / "event.json"
        head = {"repo": {"full_name": "kim/cluster" if fork else "me/cluster"}}
        event.write_text(json.dumps({"pull_request": {"number": number, "head": head, "base": {"ref": "main"}}}))
        return {
            "GITHUB_API_URL": self.url,
            "GITHUB_SERVER_URL": self.url,
            "GITHUB_REF": REFS[kind],
            "GITHUB_REPOSITORY": "me/cluster",
            "GITHUB_EVENT_PATH": str(event),
            "GITHUB_TOKEN": "secret",
            **({"GITHUB_STEP_SUMMARY": str(folder / "summary.md")} if kind == "github" else {}),
        }


LISTS = re.compile(r"/(repos/me/cluster/issues/7/comments|projects/3/merge_requests/7/notes)")
ONE = re.compile(r"/(repos/me/cluster/issues/comments|projects/3/merge_requests/7/notes)/(\d+)")


def _private_tls(folder):
    """Return a server's TLS context and its untrusted certificate."""
    key, certificate = folder / "forge.key", folder / "forge.pem"
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=forge -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context, certificate


@contextmanager
def serve(tls=None):
    """A forge on loopback. With a folder as ``tls`` it has a private CA, whose file is its ``certificate``."""
    forge = Forge()

    class Handler(BaseHTTPRequestHandler):
        def answer(self, status, value):
            forge.tokens.add(self.headers.get("PRIVATE-TOKEN") or self.headers.get("Authorization"))
            content = json.dumps(value).encode()
            self.send_response(301 if forge.moved else status)
            if forge.moved:
                self.send_header("Location", self.path)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        def serve_git(self):
            """Answer with git's own server, if the request has exactly the job's login."""
            logins = [b64decode(header.split()[1]).decode() for header in self.headers.get_all("Authorization", [])]
            if logins != [forge.git_login()] or forge.moved:
                self.answer(401, {})
                return
            path, _, query = self.path.partition("?")
            variables = {
                "GIT_PROJECT_ROOT": forge.repositories,
                "GIT_HTTP_EXPORT_ALL": "1",
                "PATH_INFO": path,
                "REQUEST_METHOD": self.command,
                "QUERY_STRING": query,
                "PATH": os.environ["PATH"],
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            }
            request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            response = subprocess.check_output(["git", "http-backend"], input=request, env=variables)
            headers, _, body = response.partition(b"\r\n\r\n")
            self.wfile.write(b"HTTP/1.0 200 OK\r\n%b\r\nContent-Length: %d\r\n\r\n%b" % (headers, len(body), body))

        def do_POST(self):
            (self.serve_git if ".git/" in self.path else self.write)()

        def do_GET(self):
            if ".git/" in self.path:
                self.serve_git()
                return
            path, _, query = self.path.partition("?")
            if path == "/user":
                self.answer(*((403, {}) if forge.kind == "github" else (200, JOB_USERS[forge.kind])))
                return
            writer = "author" if forge.kind == "gitlab" else "user"
            listed = [
                {"id": n, "body": body, writer: forge.authors.get(n, PERSON)} for n, body in forge.comments.items()
            ]
            if forge.kind in ("github", "gitlab"):
                page = int(dict(parse_qsl(query)).get("page", 1))
                listed = listed[(page - 1) * forge.page : page * forge.page]
            self.answer(*((200, listed) if LISTS.fullmatch(path) else (404, {})))

        def write(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["body"]
            one = ONE.fullmatch(self.path)
            edit = "PUT" if forge.kind == "gitlab" else "PATCH"
            if forge.read_only or not {"POST": LISTS.fullmatch(self.path), edit: one}.get(self.command):
                self.answer(403, {})
                return
            number = int(one[2]) if one else len(forge.comments) + 1
            forge.comments[number] = body
            if not one:
                forge.authors[number] = JOB_USERS[forge.kind]
            self.answer(200 if one else 201, {"id": number, "html_url": f"https://forge/{number}"})

        do_PATCH = do_PUT = write  # noqa: N815 - the names that the library calls

        def log_message(self, *_):
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if tls:
        context, forge.certificate = _private_tls(tls)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    forge.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
    threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    try:
        yield forge
    finally:
        server.shutdown()
        server.server_close()
