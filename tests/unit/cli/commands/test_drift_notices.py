"""Who is told of drift, what they get, and what becomes of it where they do not answer."""

import json
import socket
import threading
from contextlib import contextmanager
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import plan
from proxmox_swarm.operations.context import enter_stack
from tests import golden

HOSTILE = "shop_<!channel>_@here_```*x*&y"
CREATED = {
    "op": "create",
    "newState": {"urn": f"urn::a::b::{HOSTILE}", "type": "pulumi-python:dynamic/swarm:Secret", "custom": True},
}
REFUSED = {"severity": "error", "message": "error: docker-app-1 has a problem: unreachable"}
DRIFT, NONE, BLIND = {"steps": [CREATED]}, {"steps": []}, {"steps": [], "diagnostics": [REFUSED]}


@contextmanager
def receiver(status=200):
    """A server that notes what it is told, and repeats its address where it refuses."""
    told = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            told.append((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
            self.send_response(status)
            self.send_header("Location", "/elsewhere")
            self.end_headers()
            self.wfile.write(self.path.encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", told
        server.shutdown()


@pytest.fixture
def drift(answer):
    def run(said, *options):
        answer[:] = [said if isinstance(said, str) else json.dumps(said), 0 if said != BLIND else 1]
        return CliRunner().invoke(plan.app, ["drift", "--stack", "prod", *options])

    return run


def test_a_webhook_hears_of_drift_as_text_and_of_nothing_else(drift):
    with receiver() as (url, told):
        assert drift(NONE, "--notify", f"{url}/services/T0/SECRET").exit_code == 0 and not told
        assert drift(DRIFT, "--notify", f"{url}/services/T0/SECRET", "--notify", f"{url}/second").exit_code == 2
    assert [path for path, _ in told] == ["/services/T0/SECRET", "/second"]
    message = told[0][1]
    golden.check(message["title"], "prod", "1")
    # For Slack its three signs are escaped; in the block of code neither they nor a mention mean anything.
    title, opened, line, since, closed, action = message["text"].split("\n")
    golden.check(since)
    assert (title, opened, closed) == (message["title"], "```", "```")
    assert "&lt;!channel&gt;" in line and "&amp;y" in line and "<" not in line and "```" not in line
    assert HOSTILE in message["message"]
    assert HOSTILE.replace("```", "`\u2060``") in message["content"] and message["allowed_mentions"] == {"parse": []}
    assert "proxmox-swarm up --stack prod" in action


def test_nobody_could_look_is_told_as_well(drift):
    with receiver() as (url, told):
        assert drift(BLIND, "--notify", url).exit_code == 1
        failed = drift("error: no passphrase", "--notify", url)
        assert failed.exit_code == 1 and "no passphrase" in str(failed.exception)
    for (_, message), why in zip(told, ("unreachable", "no passphrase"), strict=True):
        assert why in message["text"]
        golden.check(message["title"])


def test_without_a_state_there_is_nothing_to_compare_with_and_no_false_alarm(drift):
    """As where a job lacks the variable that says where the state is: a preview shows all as new then."""
    with receiver() as (url, told):
        done = drift(DRIFT, "--stack", "home", "--notify", url)
    assert done.exit_code == 1
    golden.check(str(done.exception), "home")
    golden.check(told[0][1]["title"])


def test_a_long_plan_is_no_longer_than_discord_takes(drift):
    steps = [
        {"op": "create", "newState": {**CREATED["newState"], "urn": f"urn::a::b::<{n}>", "type": f"my:Thing{n}"}}
        for n in range(200)
    ]
    with receiver() as (url, told):
        drift({"steps": steps}, "--notify", url)
    for key in ("text", "content"):
        assert len(told[0][1][key]) < 2_000 and "\n…\n```" in told[0][1][key]


def test_a_plan_of_wide_characters_is_no_longer_than_ntfy_takes(drift):
    with receiver() as (url, told):
        drift("\n".join(["→" * 99] * 50), "--notify", url)
    assert "→" in told[0][1]["message"] and len(told[0][1]["message"].encode()) <= 4_096


def test_only_gotify_gets_a_priority(drift):
    """Gotify's app shows no notification at priority 0. Mattermost's `priority` is an object, not a number."""
    with receiver() as (url, told):
        drift(DRIFT, "--notify", f"{url}/gotify/message?token=SECRET", "--notify", f"{url}/hooks/SECRET")
    assert [message.get("priority") for _, message in told] == [5, None]


def test_an_alertmanager_has_one_alert_a_stack_until_there_is_no_drift(drift):
    with receiver() as (url, told):
        for said in (DRIFT, BLIND, NONE):
            drift(said, "--alertmanager", f"{url}/am/")
        drift(NONE, "--alertmanager", f"{url}/am/api/v2/alerts")
        drift(NONE, "--alertmanager", f"{url}/am/#/alerts")
    assert {path for path, _ in told} == {"/am/api/v2/alerts"}
    alerts = [alert for _, [alert] in told]
    assert all(alert["labels"] == alerts[0]["labels"] for alert in alerts)
    assert alerts[0]["labels"]["stack"] == "prod"
    hours = [
        (datetime.fromisoformat(a["endsAt"]) - datetime.fromisoformat(a["startsAt"])).total_seconds() / 3600
        for a in alerts
    ]
    assert hours == [50, 50, 0, 0, 0]


def test_who_does_not_answer_hides_nothing_and_no_address_is_shown(drift):
    with socket.create_server(("127.0.0.1", 0)) as free:
        closed = f"http://user:SECRET@127.0.0.1:{free.getsockname()[1]}/SECRET"
    with receiver(404) as (gone, _), receiver(302) as (moved, _):
        done = drift(DRIFT, *(w for url in (closed, gone, moved) for w in ("--notify", f"{url}/SECRET?token=SECRET")))
    assert done.exit_code == 2 and "SECRET" not in done.stdout
    golden.check(done.stdout)
    lines = done.stderr.splitlines()
    assert [line.partition("): ")[2] for line in lines] == [
        "Connection refused",
        "HTTP 404 Not Found",
        "HTTP 302 Found",
    ]
    assert all("127.0.0.1:" in line for line in lines) and "SECRET" not in done.output


@pytest.mark.parametrize("wrong", ["SECRET", "ftp://host/SECRET", "https://", "http://[SECRET", "http://h:SECRET/"])
def test_an_address_that_is_none_is_refused_at_once_and_not_repeated(drift, wrong, monkeypatch):
    for options in (("--notify", wrong), ()):
        done = drift(DRIFT, *options)
        assert done.exit_code == 1
        golden.check(str(done.exception))
        assert "SECRET" not in str(done.exception)
        monkeypatch.setenv("PROXMOX_SWARM_NOTIFY", wrong)


def test_addresses_are_kept_in_the_stack_s_environment_file(drift, tmp_path, monkeypatch):
    monkeypatch.setattr(plan, "enter_stack", enter_stack)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    file = tmp_path / "proxmox-swarm" / "prod.env"
    file.parent.mkdir()
    file.touch(mode=0o600)
    with receiver() as (url, told):
        file.write_text(f"PROXMOX_SWARM_NOTIFY='{url}/a {url}/b'\nPROXMOX_SWARM_ALERTMANAGER={url}\n")
        done = drift(DRIFT)
        assert (done.exit_code, done.stderr) == (2, "")
        assert [path for path, _ in told] == ["/a", "/b", "/api/v2/alerts"]
        drift(DRIFT, "--notify", f"{url}/typed")
        assert [path for path, _ in told[3:]] == ["/typed", "/api/v2/alerts"]
