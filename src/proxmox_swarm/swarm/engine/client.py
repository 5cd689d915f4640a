"""The client for one node's engine: docker-py on a local socket, tunneled over SSH to ``docker system dial-stdio``.

Requests are the engine's raw JSON, because docker-py's helpers build partial specs and do not support
``Availability``. Responses are returned as views. The remote command runs with sudo.
"""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Mapping
from typing import Any

import docker
import docker.errors
import requests
from docker.transport.unixconn import UnixHTTPAdapter, UnixHTTPConnectionPool

from proxmox_swarm.common import cluster_time
from proxmox_swarm.common.errors import HostError, OperationError, Unreachable
from proxmox_swarm.host.ssh.connection import PRINTS, SILENCE, Connection
from proxmox_swarm.host.ssh.tunnel import Tunnel
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.object_views import Container, ImageManifest, Network, StoredFile, Volume
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.streams import Streams
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.engine.view import Json

#: After the quorum is lost, the engine takes 20 s to respond to the first /info.
REQUEST_TIMEOUT = 75
#: The engine rejects a wrong key immediately, but confirms a correct key only when the quorum is back.
UNLOCK_TIMEOUT = 10
#: The manager fetches logs from the task's node, and would keep waiting for an unreachable node.
LOG_TIMEOUT = 10
#: A stream that has not opened after this many seconds is left to the next request, which reports the error.
PING_TIMEOUT = 5
DIAL = ("docker", "system", "dial-stdio")
#: The API version that this code is written for (Docker Engine 29.10). If an engine is too old or too new to support
#: it, the client switches to that engine's version. Do not lower it: reading a spec and writing it back with an older
#: version drops the newer fields (moby daemon/server/router/swarm/helpers.go, adjustForAPIVersion).
API_VERSION = "1.57"
#: Text of the error for an unsupported API version. The response header then contains the engine's own version (moby
#: daemon/server/middleware/version.go).
_VERSION_MISMATCH = ("client version", "API version")
#: Texts of the Docker CLI's error if nothing listens on the engine's socket. The CLI has started, so sudo works.
_NOT_RUNNING = ("Cannot connect to the Docker daemon", "dial unix ")
#: The requests that only a manager serves.
_OF_MANAGERS = ("GET /swarm", "GET /nodes", "GET /services", "GET /tasks", "GET /configs")


#: Concurrent streams per engine; further requests wait. Below the tunnel's limit, to leave one for the Docker CLI.
STREAMS = 3


class _OnePool(UnixHTTPAdapter):
    """A docker-py adapter with a single connection pool. The default has a pool per URL, each with its own stream."""

    def get_connection(self, url: bytes | str, proxies: object = None) -> UnixHTTPConnectionPool:
        """Return the same pool for every URL. Callers block while all its connections are in use."""
        pool = super().get_connection("")
        pool.block = True
        return pool


class Engine:
    """:class:`EngineApi` over SSH. Thread-safe; :func:`engine` creates one instance per node."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self._lock = threading.Lock()
        self._client: docker.APIClient | None = None
        self._tunnel: Tunnel | None = None
        self._version = API_VERSION
        self._streams = Streams[requests.Response](STREAMS, self._ping)

    @property
    def where(self) -> str:
        """The node's name and address, for messages."""
        return str(self.target)

    @property
    def socket(self) -> str:
        """The local socket's address, for the docker CLI's ``DOCKER_HOST``."""
        return f"unix://{self._open_tunnel().path}"

    def info(self) -> LocalSwarm:  # noqa: D102 - EngineApi documents this and the following methods
        return local_swarm(self._get("/info"))

    def swarm_inspect(self) -> SwarmInfo:  # noqa: D102
        return SwarmInfo(self._get("/swarm"))

    def swarm_init(self, body: Json) -> str:  # noqa: D102
        return str(self._request("POST", "/swarm/init", body=body).json())

    def swarm_join(self, body: Json) -> None:  # noqa: D102
        self._request("POST", "/swarm/join", body=body)

    def swarm_leave(self, *, force: bool = False) -> None:  # noqa: D102
        self._request("POST", "/swarm/leave", query={"force": _flag(force)})

    def swarm_update(self, version: int, spec: Json, **rotate: bool) -> None:  # noqa: D102
        query = {"version": str(version), **{key: _flag(value) for key, value in rotate.items()}}
        self._request("POST", "/swarm/update", query=query, body=spec)

    def swarm_unlock_key(self) -> str:  # noqa: D102
        return str(self._get("/swarm/unlockkey").get("UnlockKey") or "")

    def swarm_unlock(self, key: str) -> None:  # noqa: D102
        self._request("POST", "/swarm/unlock", body={"UnlockKey": key}, timeout=UNLOCK_TIMEOUT)

    def nodes(self) -> list[Node]:  # noqa: D102
        return [Node(one) for one in self._list("/nodes")]

    def node(self, node_id: str) -> Node:  # noqa: D102
        return Node(self._get(f"/nodes/{node_id}"))

    def node_update(self, node_id: str, version: int, spec: Json) -> None:  # noqa: D102
        self._request("POST", f"/nodes/{node_id}/update", query={"version": str(version)}, body=spec)

    def node_remove(self, node_id: str, *, force: bool = False) -> None:  # noqa: D102
        self._request("DELETE", f"/nodes/{node_id}", query={"force": _flag(force)})

    def tasks(self, filters: Mapping[str, list[str]]) -> list[Task]:  # noqa: D102
        return [Task(one) for one in self._list("/tasks", filters=json.dumps(dict(filters)))]

    def services(self, filters: Mapping[str, list[str]] | None = None) -> list[Service]:  # noqa: D102
        query = {"filters": json.dumps(dict(filters))} if filters else {}
        return [Service(one) for one in self._list("/services", **query)]

    def service(self, service_id: str) -> Service:  # noqa: D102
        return Service(self._get(f"/services/{service_id}"))

    def service_update(self, service_id: str, version: int, spec: Json, *, auth: str = "") -> None:  # noqa: D102
        query = {"version": str(version), "registryAuthFrom": "spec"}
        self._request("POST", f"/services/{service_id}/update", query=query, body=_with_placement(spec), auth=auth)

    def service_rollback(self, service_id: str, version: int, spec: Json) -> None:  # noqa: D102
        query = {"version": str(version), "rollback": "previous"}
        self._request("POST", f"/services/{service_id}/update", query=query, body=_with_placement(spec))

    def has_image(self, image: str) -> bool:  # noqa: D102
        try:
            self._request("GET", f"/images/{image}/json")
        except EngineError as error:
            if error.status in (400, 404):  # 400: not a valid name
                return False
            raise
        return True

    def image_platform(self, image: str) -> tuple[str, str]:  # noqa: D102
        found = self._get(f"/images/{image}/json")
        return found["Os"], found["Architecture"]

    def image_tags(self, pattern: str) -> list[str]:  # noqa: D102
        found = self._list("/images/json", filters=json.dumps({"reference": [pattern]}))
        return [tag for image in found for tag in image.get("RepoTags") or ()]

    def task_logs(self, task_id: str, *, lines: int) -> str:  # noqa: D102
        query = {"stdout": "true", "stderr": "true", "tail": str(lines)}
        return _decode_log(self._request("GET", f"/tasks/{task_id}/logs", query=query, timeout=LOG_TIMEOUT).content)

    def distribution(self, image: str, *, auth: str = "") -> ImageManifest:  # noqa: D102
        return ImageManifest(self._request("GET", f"/distribution/{image}/json", auth=auth).json())

    def networks(self) -> list[Network]:  # noqa: D102
        return [Network(one) for one in self._list("/networks")]

    def network(self, name: str) -> Network:  # noqa: D102
        return Network(self._get(f"/networks/{name}"))

    def stored_files(self, kind: str, prefix: str = "") -> list[StoredFile]:  # noqa: D102
        query = {"filters": json.dumps({"name": [prefix]})} if prefix else {}
        return [StoredFile(one) for one in self._list(f"/{kind}", **query)]

    def stored_file(self, kind: str, name: str) -> StoredFile:  # noqa: D102
        return StoredFile(self._get(f"/{kind}/{name}"))

    def volumes(self) -> list[Volume]:  # noqa: D102
        return [Volume(one) for one in self._get("/volumes")["Volumes"] or ()]

    def volume(self, name: str) -> Volume:  # noqa: D102
        return Volume(self._get(f"/volumes/{name}"))

    def running_containers(self) -> list[Container]:  # noqa: D102
        return [Container(one) for one in self._list("/containers/json")]

    def volume_sizes(self) -> dict[str, int]:  # noqa: D102
        found = self._request("GET", "/system/df", query={"type": "volume", "verbose": "true"}).json()
        # API 1.52 moved the list (moby api/types/system/disk_usage.go). A size of -1 is unknown.
        volumes = (found.get("VolumeUsage") or {}).get("Items") or found.get("Volumes") or ()
        sizes = {volume["Name"]: (volume.get("UsageData") or {}).get("Size", -1) for volume in volumes}
        return {name: size for name, size in sizes.items() if size >= 0}

    def make(self, kind: str, body: Json, *, auth: str = "") -> str:  # noqa: D102
        body = _with_placement(body) if kind == "services" else body
        created = dict(self._request("POST", f"/{kind}/create", body=body, auth=auth).json())
        return str(created.get("ID") or created.get("Id") or created["Name"])

    def remove(self, kind: str, name: str) -> None:  # noqa: D102
        self._request("DELETE", f"/{kind}/{name}")

    def _open_tunnel(self) -> Tunnel:
        with self._lock:
            if self._tunnel is None:
                self._tunnel = Tunnel(self.target, Connection(self.target).command(DIAL, sudo=True))
            return self._tunnel

    def _connect(self) -> docker.APIClient:
        tunnel = self._open_tunnel()
        with self._lock:
            if self._client is None:
                # An explicit version stops docker-py from querying it now. _request adds the version to each path.
                client = docker.APIClient(f"unix://{tunnel.path}", version=API_VERSION, timeout=REQUEST_TIMEOUT)
                client.mount(
                    client.base_url, _OnePool(str(tunnel.path), timeout=REQUEST_TIMEOUT, max_pool_size=STREAMS)
                )
                self._client = client
            return self._client

    def _get(self, path: str) -> Json:
        return dict(self._request("GET", path).json())

    def _list(self, path: str, **query: str) -> list[Json]:
        return list(self._request("GET", path, query=query).json())

    def _request(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        body: Json | None = None,
        auth: str = "",
        timeout: float = REQUEST_TIMEOUT,
    ) -> requests.Response:
        action = f"{method} {path}"
        options = {
            "params": query,
            "json": body,
            "headers": {"X-Registry-Auth": auth} if auth else None,
            "timeout": timeout,
        }
        version = self._version  # another thread may change it during this request
        response = self._exchange(action, method, f"/v{version}{path}", options)
        engine_version = response.headers.get("Api-Version") or version
        if (
            response.status_code == 400
            and engine_version != version
            and all(text in response.text for text in _VERSION_MISMATCH)
        ):
            self._version = engine_version
            response = self._exchange(action, method, f"/v{engine_version}{path}", options)
        if not response.ok:
            raise EngineError(response.status_code, _message(response), target=self.where, action=action)
        return response

    def _ping(self) -> None:
        client = self._connect()
        client.get(f"{client.base_url}/_ping", timeout=PING_TIMEOUT)

    def _exchange(self, action: str, method: str, path: str, options: Mapping[str, Any]) -> requests.Response:
        def send() -> requests.Response:
            sent, response = time.time(), self._send(action, method, path, options)
            is_manager = response.ok and action.startswith(_OF_MANAGERS)
            cluster_time.observe(response.headers.get("date"), sent, from_manager=is_manager)
            return response

        return self._streams.read((path, repr(options)), send) if method == "GET" else self._streams.write(send)

    def _send(self, action: str, method: str, path: str, options: Mapping[str, Any]) -> requests.Response:
        # A restart of dockerd or an outage closes pooled streams. Repeating a read is safe; repeating a write is not.
        attempts_left = 1 if method == "GET" else 0
        while True:
            try:
                client = self._connect()
                return client.request(method, f"{client.base_url}{path}", **options)
            except requests.exceptions.Timeout as error:
                raise Unreachable(
                    action,
                    target=self.where,
                    cause=f"no response within {options['timeout']:.0f} s",
                    hint="Check `systemctl status docker` on that node.",
                ) from error
            except (requests.exceptions.RequestException, docker.errors.DockerException) as error:
                # If SSH itself failed, an immediate retry would fail too.
                if not attempts_left or isinstance(self._tunnel_error(), HostError):
                    raise self._broken(action, error) from error
                attempts_left -= 1

    def _tunnel_error(self) -> OperationError | str | None:
        return self._tunnel.why if self._tunnel is not None else None

    def _broken(self, action: str, error: Exception) -> HostError:
        failure = self._tunnel_error()
        if isinstance(failure, HostError):
            return type(failure)(failure.action, target=failure.target, cause=failure.cause, hint=failure.hint)
        if self._tunnel is not None and not b"HTTP/".startswith(self._tunnel.first_bytes):
            return Unreachable(
                action, target=self.where, cause=f"the shell of {self.target.user} {PRINTS}", hint=SILENCE
            )
        cause = failure.cause if isinstance(failure, OperationError) else failure
        hint = f"On that node, check `systemctl status docker` and that {self.target.user} can run sudo without a password."
        if cause and any(text in cause for text in _NOT_RUNNING):
            hint = "Docker is not running on that node. Run `proxmox-swarm status` for the cause and the next step."
        return Unreachable(action, target=self.where, cause=cause or str(error), hint=hint)


def _with_placement(spec: Json) -> Json:
    """Return the service spec with a ``Placement``, which is empty if the spec has none.

    If running tasks have a placement and the new spec has none, the leader crashes, and so does every later leader
    (swarmkit manager/orchestrator/task.go, nodeMatches; seen with Docker Engine 26.1).
    """
    template = spec["TaskTemplate"]
    return {**spec, "TaskTemplate": {**template, "Placement": template.get("Placement") or {}}}


_engines: dict[Target, Engine] = {}
_engines_lock = threading.Lock()


def engine(target: Target) -> Engine:
    """Return the shared client for a node's engine. The client connects on its first request."""
    with _engines_lock:
        return _engines.setdefault(target, Engine(target))


def _decode_log(stream: bytes) -> str:
    """Return the text of a multiplexed log stream. Each frame has an 8-byte header: stream, three zeros, length."""
    content = bytearray()
    while len(stream) >= 8 and stream[0] in (0, 1, 2) and stream[1:4] == b"\0\0\0":
        end = 8 + int.from_bytes(stream[4:8], "big")
        content += stream[8:end]
        stream = stream[end:]
    return (content + stream).decode(errors="replace")


def _flag(value: bool) -> str:
    return "true" if value else "false"


def _message(response: requests.Response) -> str:
    try:
        return str(response.json()["message"])
    except (ValueError, KeyError, TypeError):
        return response.text.strip() or response.reason
