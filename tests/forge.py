"""A fake comments API of GitHub (which Forgejo and Gitea also implement) and GitLab.

Behaviour copied from the real servers:

- A token that may write can edit anyone's comment (Gitea: `editIssueComment` in routers/api/v1/repo/issue_comment.go).
- Gitea returns all comments whatever page is asked for (`ListIssueComments`, in the same file).
- A job of Gitea or Forgejo comments as the user with the id -2 (Gitea: models/user/user_system.go).
- GitHub refuses `GET /user` to a job's token, which comments as github-actions[bot].
- GitLab names the writer `author`, and a merge request belongs to its target project (doc/api/notes.md).
"""

import json
import re
import ssl
import subprocess
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

KINDS = ("github", "forgejo", "gitea", "gitlab")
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

    def environment(self, kind, folder, number=7, *, fork=False):
        """Return the environment variables of a pull request's job, including the token."""
        self.kind = kind
        if kind == "gitlab":
            return {
                "CI_API_V4_URL": self.url,
                "CI_PROJECT_ID": "222" if fork else "3",
                "CI_MERGE_REQUEST_PROJECT_ID": "3",
                "CI_MERGE_REQUEST_IID": str(number),
                "GITLAB_TOKEN": "secret",
            }
        event = folder / "event.json"
        head = {"repo": {"full_name": "kim/cluster" if fork else "me/cluster"}}
        event.write_text(json.dumps({"pull_request": {"number": number, "head": head}}))
        return {
            "GITHUB_API_URL": self.url,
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

        def do_GET(self):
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

        do_POST = do_PATCH = do_PUT = write  # noqa: N815 - the names that the library calls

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
