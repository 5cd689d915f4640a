"""Drift notices: receivers, payloads and delivery failures."""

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
DRIFT, NO_DRIFT, CHECK_FAILED = {"steps": [CREATED]}, {"steps": []}, {"steps": [], "diagnostics": [REFUSED]}


@contextmanager
def receiver(status=200):
    """A server that records requests and echoes the request path, also in error responses."""
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            received.append((self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
            self.send_response(status)
            self.send_header("Location", "/elsewhere")
            self.end_headers()
            self.wfile.write(self.path.encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", received
        server.shutdown()


@pytest.fixture
def drift(preview_result):
    def run(output, *options):
        preview_result[:] = [
            output if isinstance(output, str) else json.dumps(output),
            0 if output != CHECK_FAILED else 1,
        ]
        return CliRunner().invoke(plan.app, ["drift", "--stack", "prod", *options])

    return run


def test_a_webhook_receives_escaped_text_only_when_there_is_drift(drift):
    with receiver() as (url, received):
        assert drift(NO_DRIFT, "--notify", f"{url}/services/T0/SECRET").exit_code == 0 and not received
        assert drift(DRIFT, "--notify", f"{url}/services/T0/SECRET", "--notify", f"{url}/second").exit_code == 2
    assert [path for path, _ in received] == ["/services/T0/SECRET", "/second"]
    message = received[0][1]
    golden.check(message["title"], "prod", "1")
    # Slack's three control characters are escaped. In a code block, they and mentions have no effect.
    title, opened, line, since, closed, action = message["text"].split("\n")
    golden.check(since)
    assert (title, opened, closed) == (message["title"], "```", "```")
    assert "&lt;!channel&gt;" in line and "&amp;y" in line and "<" not in line and "```" not in line
    assert HOSTILE in message["message"]
    assert HOSTILE.replace("```", "`\u2060``") in message["content"] and message["allowed_mentions"] == {"parse": []}
    assert "proxmox-swarm up --stack prod" in action


def test_a_failed_drift_check_sends_a_notice(drift):
    with receiver() as (url, received):
        assert drift(CHECK_FAILED, "--notify", url).exit_code == 1
        failed = drift("error: no passphrase", "--notify", url)
        assert failed.exit_code == 1 and "no passphrase" in str(failed.exception)
    for (_, message), reason in zip(received, ("unreachable", "no passphrase"), strict=True):
        assert reason in message["text"]
        golden.check(message["title"])


def test_a_missing_state_is_an_error_and_not_drift(drift):
    """For example, a job lacks the backend variable. A preview would then show every resource as new."""
    with receiver() as (url, received):
        done = drift(DRIFT, "--stack", "home", "--notify", url)
    assert done.exit_code == 1
    golden.check(str(done.exception), "home")
    golden.check(received[0][1]["title"])


def test_a_long_plan_is_truncated_to_the_discord_limit(drift):
    steps = [
        {"op": "create", "newState": {**CREATED["newState"], "urn": f"urn::a::b::<{n}>", "type": f"my:Thing{n}"}}
        for n in range(200)
    ]
    with receiver() as (url, received):
        drift({"steps": steps}, "--notify", url)
    for key in ("text", "content"):
        assert len(received[0][1][key]) < 2_000 and "\n…\n```" in received[0][1][key]


def test_multibyte_text_is_truncated_to_the_ntfy_limit(drift):
    with receiver() as (url, received):
        drift("\n".join(["→" * 99] * 50), "--notify", url)
    assert "→" in received[0][1]["message"] and len(received[0][1]["message"].encode()) <= 4_096


def test_only_gotify_gets_a_priority(drift):
    """Gotify's app shows no notification at priority 0. Mattermost's `priority` is an object, not a number."""
    with receiver() as (url, received):
        drift(DRIFT, "--notify", f"{url}/gotify/message?token=SECRET", "--notify", f"{url}/hooks/SECRET")
    assert [message.get("priority") for _, message in received] == [5, None]


def test_alertmanager_keeps_one_alert_per_stack_until_the_drift_is_fixed(drift):
    with receiver() as (url, received):
        for output in (DRIFT, CHECK_FAILED, NO_DRIFT):
            drift(output, "--alertmanager", f"{url}/am/")
        drift(NO_DRIFT, "--alertmanager", f"{url}/am/api/v2/alerts")
        drift(NO_DRIFT, "--alertmanager", f"{url}/am/#/alerts")
    assert {path for path, _ in received} == {"/am/api/v2/alerts"}
    alerts = [alert for _, [alert] in received]
    assert all(alert["labels"] == alerts[0]["labels"] for alert in alerts)
    assert alerts[0]["labels"]["stack"] == "prod"
    hours = [
        (datetime.fromisoformat(a["endsAt"]) - datetime.fromisoformat(a["startsAt"])).total_seconds() / 3600
        for a in alerts
    ]
    assert hours == [50, 50, 0, 0, 0]


def test_a_failed_receiver_does_not_hide_the_drift_or_leak_its_url(drift):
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
def test_an_invalid_receiver_url_is_refused_and_not_printed(drift, wrong, monkeypatch):
    for options in (("--notify", wrong), ()):
        done = drift(DRIFT, *options)
        assert done.exit_code == 1
        golden.check(str(done.exception))
        assert "SECRET" not in str(done.exception)
        monkeypatch.setenv("PROXMOX_SWARM_NOTIFY", wrong)


def test_receiver_urls_are_read_from_the_environment_file_of_the_stack(drift, tmp_path, monkeypatch):
    monkeypatch.setattr(plan, "enter_stack", enter_stack)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    file = tmp_path / "proxmox-swarm" / "prod.env"
    file.parent.mkdir()
    file.touch(mode=0o600)
    with receiver() as (url, received):
        file.write_text(f"PROXMOX_SWARM_NOTIFY='{url}/a {url}/b'\nPROXMOX_SWARM_ALERTMANAGER={url}\n")
        done = drift(DRIFT)
        assert (done.exit_code, done.stderr) == (2, "")
        assert [path for path, _ in received] == ["/a", "/b", "/api/v2/alerts"]
        drift(DRIFT, "--notify", f"{url}/typed")
        assert [path for path, _ in received[3:]] == ["/typed", "/api/v2/alerts"]
