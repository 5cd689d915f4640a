"""The engine client over SSH: stream reuse, error types and dockerd restarts."""

from __future__ import annotations

import json
import stat
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.swarm.engine.client import Engine
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.local import local_swarm
from tests import golden
from tests.unit.host.ssh_server import FakeDocker, Server

INFO = {"Swarm": {"LocalNodeState": "inactive"}}


@pytest.fixture
def engine(server: Server, docker: FakeDocker) -> Engine:
    docker.answers["GET /info"] = (200, json.dumps(INFO))
    return Engine(server.target())


def test_all_requests_share_a_stream(engine: Engine, docker: FakeDocker) -> None:
    docker.answers |= {"GET /nodes": (200, "[]"), "POST /swarm/join": (200, ""), "GET /swarm": (200, '{"ID": "x"}')}
    for _ in range(3):
        assert engine.info() == local_swarm(INFO)
        assert engine.nodes() == []
        assert engine.swarm_inspect().raw == {"ID": "x"}
        engine.swarm_join({"JoinToken": "SWMTKN-1-a-b"})
    assert docker.connections == 1


def test_responses_are_returned_as_views(engine: Engine, docker: FakeDocker) -> None:
    stored, network, volume = {"ID": "x", "Spec": {"Name": "web"}}, {"Id": "x", "Scope": "swarm"}, {"Name": "x"}
    objects = dict.fromkeys(("nodes", "services", "secrets", "configs"), stored) | {"networks": network}
    answers = {
        **{kind: [item] for kind, item in objects.items()},
        **{f"{kind}/x": item for kind, item in objects.items()},
        "volumes": {"Volumes": [volume]},
        "volumes/x": volume,
        "tasks?filters=%7B%7D": [{"NodeID": "x"}],
        "containers/json": [{"Names": ["/db"]}],
        "distribution/web/json": {"Descriptor": {"digest": "sha256:1"}},
        "info": {"Name": "a", "NCPU": 2, "MemTotal": 1024},
    }
    docker.answers |= {f"GET /{path}": (200, json.dumps(answer)) for path, answer in answers.items()}
    assert engine.nodes() == [engine.node("x")] and engine.node("x").role == "worker"
    assert engine.services() == [engine.service("x")] and engine.service("x").spec.name == "web"
    assert engine.networks() == [engine.network("x")] and engine.network("x").is_swarm_scoped
    assert engine.volumes() == [engine.volume("x")] and engine.volume("x").driver == "local"
    for kind in ("secrets", "configs"):
        assert engine.stored_files(kind) == [engine.stored_file(kind, "x")]
        assert engine.stored_file(kind, "x").name == "web"
    assert [task.node_id for task in engine.tasks({})] == ["x"]
    assert [container.name for container in engine.running_containers()] == ["db"]
    assert engine.distribution("web").digest == "sha256:1"
    info = engine.info()
    assert (info.hostname, info.cpus, info.memory_bytes) == ("a", 2, 1024)
    docker.answers["GET /volumes"] = (200, '{"Volumes": null}')
    assert engine.volumes() == []


def test_request_bodies_and_queries_match_the_engine_api(engine: Engine, docker: FakeDocker) -> None:
    docker.answers |= {
        "POST /nodes/n/update?version=7": (200, ""),
        "DELETE /nodes/n?force=true": (200, ""),
        "POST /swarm/leave?force=false": (200, ""),
        "POST /swarm/init": (200, '"node-id"\n'),
        "POST /swarm/update?version=3&rotateWorkerToken=true": (200, ""),
        "GET /tasks?filters=%7B%22node%22%3A+%5B%22n%22%5D%7D": (200, "[]"),
    }
    engine.node_update("n", 7, {"Role": "worker"})
    engine.node_remove("n", force=True)
    engine.swarm_leave()
    assert engine.swarm_init({"ListenAddr": "x"}) == "node-id"
    engine.swarm_update(3, {}, rotateWorkerToken=True)
    assert engine.tasks({"node": ["n"]}) == []
    assert docker.requests[0] == ("POST /nodes/n/update?version=7", '{"Role": "worker"}')


@pytest.mark.parametrize(
    ("api_range", "expected"),
    [
        (("1.40", "1.57"), ["1.57", "1.57"]),
        (("1.40", "1.70"), ["1.57", "1.57"]),
        (("1.24", "1.41"), ["1.57", "1.41", "1.41"]),
        (("1.60", "1.70"), ["1.57", "1.70", "1.70"]),
    ],
    ids=["as known", "newer", "older", "too new"],
)
def test_the_api_version_is_negotiated_only_if_the_default_is_unsupported(
    engine: Engine, docker: FakeDocker, api_range: tuple[str, str], expected: list[str]
) -> None:
    docker.api_range = api_range
    docker.answers["POST /swarm/join"] = (200, "")
    engine.swarm_join({"JoinToken": "x"})
    assert engine.info() == local_swarm(INFO)
    assert docker.request_versions == expected
    assert [request for request, _ in docker.requests] == ["POST /swarm/join", "GET /info"]


def test_concurrent_threads_negotiate_the_api_version_of_an_older_engine(engine: Engine, docker: FakeDocker) -> None:
    docker.api_range = ("1.24", "1.45")
    docker.barrier = threading.Barrier(3, timeout=20)
    docker.answers |= {
        f"GET /nodes/{name}": (200, json.dumps({"ID": name})) for name in "abc"
    }  # equal reads are shared
    with ThreadPoolExecutor(3) as threads:
        assert [node.id for node in threads.map(engine.node, "abc")] == ["a", "b", "c"]


def test_a_service_is_never_written_without_a_placement(engine: Engine, docker: FakeDocker) -> None:
    """If the tasks had a placement, the leader would crash, and so would each later leader."""
    docker.answers |= {"POST /services/create": (201, '{"ID": "x"}')}
    docker.answers |= {"POST /services/x/update?version=1&registryAuthFrom=spec": (200, "{}")}
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}
    engine.make("services", spec)
    engine.service_update("x", 1, spec)
    assert [json.loads(body)["TaskTemplate"]["Placement"] for _, body in docker.requests] == [{}, {}]
    assert "Placement" not in spec["TaskTemplate"]


def test_concurrent_threads_do_not_block_each_other(engine: Engine, docker: FakeDocker, server: Server) -> None:
    with ThreadPoolExecutor(12) as threads:
        assert list(threads.map(lambda _: engine.info(), range(36))) == [local_swarm(INFO)] * 36
    assert server.most_sessions <= 9 and server.logins == 1


def test_an_http_error_keeps_status_and_message_and_redacts_tokens(engine: Engine, docker: FakeDocker) -> None:
    docker.answers["POST /swarm/join"] = (400, '{"message": "invalid join token SWMTKN-1-aaaa-bbbb"}')
    with golden.raises(EngineError, "POST /swarm/join", "n1", "127.0.0.1", "invalid join token") as caught:
        engine.swarm_join({"JoinToken": "SWMTKN-1-aaaa-bbbb"})
    assert caught.value.status == 400 and "bbbb" not in str(caught.value)


def test_the_client_reconnects_after_a_dockerd_restart(engine: Engine, docker: FakeDocker) -> None:
    assert engine.info() == local_swarm(INFO)
    docker.stop()
    docker.start()
    assert engine.info() == local_swarm(INFO)


def test_the_error_for_a_stopped_engine_includes_stderr_from_the_host(
    engine: Engine, docker: FakeDocker, server: Server
) -> None:
    server.program("docker", "#!/bin/sh\necho 'Cannot connect to the Docker daemon' >&2; exit 1\n")
    with golden.raises(Unreachable, "GET /info", "n1", "Cannot connect to the Docker daemon", "proxmox-swarm status"):
        engine.info()
    server.program("sudo", "#!/bin/sh\necho 'sudo: a password is required' >&2; exit 1\n")
    with pytest.raises(Unreachable, match="a password is required"):
        engine.info()


def test_a_truncated_response_raises_unreachable(engine: Engine, docker: FakeDocker) -> None:
    docker.missing = 10
    with golden.raises(Unreachable, "GET /info", "n1"):
        engine.info()
    docker.missing = 0
    assert engine.info() == local_swarm(INFO)


def test_an_offline_host_raises_unreachable_until_it_is_online_again(engine: Engine, server: Server) -> None:
    engine.info()
    server.stop()
    with golden.raises(Unreachable, "n1", "Connection refused", volatile=r"\b\d{5}\b"):
        engine.info()
    server.start()
    assert engine.info() == local_swarm(INFO)


def test_only_the_owner_can_access_the_local_socket(engine: Engine) -> None:
    engine.info()
    path = Path(engine.socket.removeprefix("unix://"))
    assert stat.S_ISSOCK(path.stat().st_mode) and path.parent.stat().st_mode & 0o777 == 0o700
    assert len(str(path)) < 100, "the limit of a socket's name is 108 bytes"
