"""Translate the requests of lego's DNS provider httpreq to the API of pebble-challtestsrv."""

from __future__ import annotations

import json
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PATHS = {"/present": "set-txt", "/cleanup": "clear-txt"}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        record = {"host": request["fqdn"], "value": request["value"]}
        with urllib.request.urlopen(f"http://dns:8055/{PATHS[self.path]}", json.dumps(record).encode(), 10) as response:
            self.send_response(response.status)
        self.end_headers()


ThreadingHTTPServer(("", 8056), Handler).serve_forever()
