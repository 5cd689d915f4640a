"""Merging the log lines of several nodes, some of which fail."""

import threading
from itertools import islice

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.swarm.services import logs
from proxmox_swarm.swarm.services.logs import Line, Notice, Query

OFFLINE = Unreachable("connecting by SSH", cause="no answer")
READ = ["read", 50]


def line(time, service="web", task="web.1.x"):
    return ["line", time, service, task, f"at {time}"]


class Nodes:
    """Each node has a list of sessions. Any further session never responds."""

    def __init__(self, **sessions):
        self.sessions, self.requests = sessions, []

    def __call__(self, target, args):
        self.requests.append((target.node, args["since"], args["tail"]))
        if not self.sessions[target.node]:
            threading.Event().wait()
        for message in self.sessions[target.node].pop(0):
            if isinstance(message, Exception):
                raise message
            yield message


def test_lines_are_merged_by_time_and_the_tail_counts_for_each_service(world):
    nodes = Nodes(a=[[line(4), line(1), line(2, "db", "db.nodeid.x"), READ]], b=[[line(3), READ]], c=[[OFFLINE]])
    notice, *lines = logs.read(Query(["web", "db"], tail=2), world.targets(*"abc"), source=nodes)
    assert notice == Notice("c", "no answer")
    assert [(one.time, one.node, one.replica) for one in lines] == [(2, "a", ""), (3, "b", "1"), (4, "a", "1")]


def test_follow_resumes_after_the_last_line_and_reports_an_outage_once(world, monkeypatch):
    monkeypatch.setattr(logs, "RETRY_INTERVAL", 0)
    nodes = Nodes(a=[[line(1), READ, line(60), OFFLINE], [OFFLINE], [line(70), ["read", 80]]], b=[])
    events = logs.read(Query(["web"], tail=5, follow=True), world.targets("a"), world.targets("b"), nodes)
    seen = [event.time if isinstance(event, Line) else event.missing for event in islice(events, 5)]
    events.close()
    assert seen == [1, 60, True, 70, False]
    assert [requests[1:] for requests in nodes.requests if requests[0] == "a"][:3] == [(0, 5), (61, None), (61, None)]


def test_an_unexpected_error_is_raised_and_not_waited_for(world):
    with pytest.raises(KeyError):
        list(logs.read(Query(["web"]), world.targets("a"), source=Nodes(a=[[KeyError()]])))
