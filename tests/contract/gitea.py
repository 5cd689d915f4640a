"""A real Gitea on loopback, with one user and one private repository. It has no runner."""

import json
import os
import pwd
import socket
import subprocess
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path

import requests

from proxmox_swarm.lab.registry import programs
from proxmox_swarm.lab.registry.declaration import Program

GITEA = Program(
    package="gitea-1.25.5-h6950dcc_0", sha256="cc3c56f4561c7ca362adb860708c3b686ff3ecaa31d70242cd59a77dd6c820ec"
)
REPOSITORY = "kim/cluster"
SETTINGS = """\
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
"""


def eventually(look, what):
    """Return the first true result. Gitea handles pushes and pull requests in background queues."""
    deadline = time.monotonic() + 120
    while not (found := look()):
        assert time.monotonic() < deadline, f"Gitea: no {what}"
        time.sleep(0.3)
    return found


class Gitea:
    def __init__(self, url, token):
        self.url, self.token = url, token
        self.remote = f"{url}/{REPOSITORY}.git"
        self.login = f"x-access-token:{token}"

    def request(self, method, path, **body):
        url = f"{self.url}/api/v1{path if path.startswith('/') else f'/repos/{REPOSITORY}/{path}'}"
        return requests.request(method, url, json=body or None, auth=("kim", self.token), timeout=120)

    def call(self, method, path, **body):
        response = self.request(method, path, **body)
        assert response.ok, response.text
        return response.json()

    def is_up(self):
        try:
            return self.request("GET", "/version").ok
        except requests.ConnectionError:
            return False

    def open(self, branch):
        """Open a pull request for a pushed branch, and return its number."""
        eventually(lambda: self.request("GET", f"branches/{branch}").ok, f"branch {branch}")
        return self.call("POST", "pulls", title=branch, head=branch, base="main")["number"]

    def merge(self, number):
        eventually(lambda: self.request("POST", f"pulls/{number}/merge", Do="merge").ok, "merge")

    def queued(self, commit):
        """Return the names of the checks that wait for a runner."""
        return sorted({status["context"] for status in self.call("GET", f"commits/{commit}/statuses")})

    def environment(self, number, folder):
        """Return the variables of a pull request's job. The user's token stands in for the job's."""
        event = folder / "event.json"
        event.write_text(json.dumps({"pull_request": self.call("GET", f"pulls/{number}")}))
        return {
            "GITHUB_SERVER_URL": self.url,
            "GITHUB_API_URL": f"{self.url}/api/v1",
            "GITHUB_REPOSITORY": REPOSITORY,
            "GITHUB_REF": f"refs/pull/{number}/head",
            "GITHUB_EVENT_PATH": str(event),
            "GITHUB_TOKEN": self.token,
        }


@contextmanager
def serve():
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory() as name:  # another account needs access to the parent folders
        folder = Path(name)
        program = programs.fetch("gitea", GITEA, folder, print)
        (folder / "app.ini").write_text(SETTINGS.format(port=port))
        account = pwd.getpwuid(os.geteuid()) if os.geteuid() else pwd.getpwnam("nobody")  # it refuses to run as root
        options = {"cwd": folder, "env": {"PATH": os.defpath, "HOME": name, "USER": account.pw_name}, "text": True}
        if os.geteuid() == 0:
            options |= {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": []}
            for path in (folder, folder / "app.ini"):
                os.chown(path, account.pw_uid, account.pw_gid)
        command = [program, "--work-path", folder, "--config", folder / "app.ini"]
        for words in (
            "migrate",
            "admin user create --username kim --email kim@example.org --random-password --must-change-password=false",
            "admin user generate-access-token --username kim --scopes all --raw",
        ):
            printed = subprocess.check_output([*command, *words.split()], timeout=300, **options)
        gitea = Gitea(f"http://127.0.0.1:{port}", printed.split()[-1])
        with subprocess.Popen([*command, "web"], stdout=subprocess.DEVNULL, **options) as server:
            try:
                eventually(gitea.is_up, "start")
                gitea.call("POST", "/user/repos", name="cluster", private=True, default_branch="main")
                yield gitea
            finally:
                server.terminate()
