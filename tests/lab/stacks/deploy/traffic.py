"""An app with one slow replica behind the shipped Traefik, and the planned work that it must serve requests through."""

import json
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import yaml

from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, WORKERS, cli, docker, nodes_of, write
from tests.lab.support import until

HOST, URL = "hello.example.org", f"https://{ADDRESS[MANAGER]}/"
APP = """\
import os, signal, socket, sys, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Hello(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.environ["VERSION"].encode())

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        socket.socket(type=socket.SOCK_DGRAM).sendto(body, (os.environ["LEDGER"], 5000))
        self.do_GET()

    def log_message(self, *_):
        pass

linger = int(os.environ["LINGER"])
signal.signal(signal.SIGALRM, lambda *_: sys.exit())
signal.signal(signal.SIGTERM, lambda *_: signal.alarm(linger) if linger else sys.exit())
time.sleep(4)
ThreadingHTTPServer.daemon_threads, ThreadingHTTPServer.request_queue_size = False, 128
with ThreadingHTTPServer(("", 8000), Hello) as server:
    server.serve_forever()
"""
LEDGER = """\
import socket
ledger = socket.socket(type=socket.SOCK_DGRAM)
ledger.bind(("", 5000))
while True:
    print(ledger.recv(100).decode(), flush=True)
"""
COMPOSE = f"""\
services:
  app:
    image: python:3.14.7-alpine
    command: [python3, /app.py]
    environment: {{VERSION: "${{VERSION}}", LINGER: "${{LINGER:-0}}", LEDGER: {ADDRESS[MANAGER]}}}
    configs: [app.py]
    networks: [traefik]
    healthcheck: {{test: [CMD, wget, -qO-, "http://127.0.0.1:8000"], interval: "${{CHECK:-3s}}", start_period: 2m}}
    stop_grace_period: ${{GRACE:-10s}}
    deploy:
      endpoint_mode: ${{ENDPOINT:-dnsrr}}
      placement: {{constraints: [node.role == worker]}}
      labels:
        - traefik.enable=true
        - traefik.http.routers.${{COMPOSE_PROJECT_NAME}}.rule=Host(`${{COMPOSE_PROJECT_NAME}}.example.org`)
        - traefik.http.services.${{COMPOSE_PROJECT_NAME}}.loadbalancer.server.port=8000
configs: {{app.py: {{file: app.py}}}}
networks: {{traefik: {{external: true}}}}
"""
#: Emulated nodes run at a tenth of the speed. Docker's 2 s for a replaced task are fixed, so the app makes them 20 s.
EMULATED = {"ENDPOINT": "vip", "CHECK": "30s", "GRACE": "100s", "LINGER": "18"}


@contextmanager
def requests(site, url=URL, host=HOST, *login):
    """Send requests from before the block until 6 s after it. The result has `answers`, `failures` and `posts`."""
    result = SimpleNamespace()
    with site.open(sys.executable, str(Path(__file__).with_name("client.py")), url, host, *login) as client:
        try:
            assert client.stdout.readline() == "started\n"
            yield result
            time.sleep(6)
        finally:
            client.terminate()
            output = client.stdout.read()
    vars(result).update(json.loads(output))
    print(f"{len(result.failures)} of {len(result.answers) + len(result.failures)} requests failed", flush=True)


class App:
    """The Docker stack `hello`. Each method in OPERATIONS replaces its task."""

    OPERATIONS = ("deploy", "drain", "rollback", "restart", "rebuild")

    def __init__(self, swarm, emulated=False):
        self.swarm, self.version, self.emulated, self.workers = swarm, 1, emulated, {"generation": 1, "memory": 1}

    def start(self):
        traefik = yaml.safe_load((self.swarm.project / "stacks/traefik/compose.yaml").read_text())
        traefik["services"].pop("issuer", None)  # Traefik then uses a certificate of its own
        for service in traefik["services"].values() if self.emulated else ():
            del service["healthcheck"], service["deploy"]["resources"]  # Both assume a real CPU.
        write(self.swarm, "traefik", {"compose.yaml": yaml.safe_dump(traefik)})
        write(self.swarm, "hello", {"compose.yaml": COMPOSE, "app.py": APP})
        self.declare()
        cli(self.swarm, "up")
        docker(self.swarm, f"run -d --name ledger --network host python:3.14.7-alpine python3 -c '{LEDGER}'")
        self.wait()

    def wait(self, host=HOST):
        until(lambda: self.swarm.exec("curl", "-fskm9", f"-HHost:{host}", URL, check=False).stdout, 300, "it responds")

    def declare(self):
        hello = {"readAs": "compose", "env": {"VERSION": str(self.version), **(EMULATED if self.emulated else {})}}
        nodes = {name: dict(self.workers) for name in WORKERS}
        self.swarm.declare(stacks={"traefik": {}, "hello": hello}, overlays={"traefik": {}}, nodes=nodes)

    def deploy(self):
        self.version += 1
        cli(self.swarm, f"deploy hello --env VERSION={self.version}")

    def drain(self):
        (node,) = nodes_of(self.swarm, "hello_app")
        cli(self.swarm, f"drain {node} --reason test")
        cli(self.swarm, f"undrain {node}")

    def rollback(self):
        self.version -= 1
        cli(self.swarm, "stacks rollback hello")
        self.declare()

    def restart(self):
        self.workers["memory"] = 3 - self.workers["memory"]
        self.declare()
        cli(self.swarm, "up")

    def rebuild(self):
        self.workers["generation"] += 1
        self.declare()
        cli(self.swarm, "up")

    def delivered(self):
        """Return the body of each POST that reached a task."""
        return docker(self.swarm, "logs ledger").split()
