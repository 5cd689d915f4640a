"""The part of ``Service`` that tells a preview about running jobs, slow stops, and data that can get a second writer."""

from __future__ import annotations

import sys
from collections.abc import Iterator

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.providers.base import takeover
from proxmox_swarm.providers.base.inputs import Props, announce
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from proxmox_swarm.providers.workloads.service_data import HOMES, PROPOSED, TIMEOUT, recorded_spec
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

_FIELDS = ("update_config", "rollback_config", "stop_grace_period")


def announce_job(props: Props) -> None:
    """Announce that a job is running, for the case that this run changes or removes it."""
    from proxmox_swarm.swarm.engine.managers import Swarm
    from proxmox_swarm.swarm.services import running_jobs
    from proxmox_swarm.swarm.services.rollout.watch import watch_of

    def read(swarm: Swarm) -> list[running_jobs.RunningJob]:
        engine = swarm.manager(swarm.deadline(TIMEOUT)).engine
        snapshot = watch_of(swarm.id).around(engine, props["name"], swarm.clock.now() - TIMEOUT, swarm.clock)
        return [job for job in running_jobs.find(snapshot, lambda _: True) if job.name == props["name"]]

    known = {key: props.get(key) for key in ("mode", "labels") if not is_unknown(props.get(key))}
    if running_jobs.runs_to_completion(recorded_spec(known)) and (jobs := takeover.look_up(props, read)):
        text = f"it is still running on {', '.join(job.node for job in jobs)}, and is waited for first"
        announce(Effect("service", props["name"], Impact.CHANGE, text, Topic.REMARK))


def announce_writers(olds: Props, news: Props) -> None:
    """Announce how a service that is created or restarted keeps to one writer, and where Swarm may not."""
    if not news.get("mounts") or is_unknown([news.get(key) for key in ("mounts", "mode", "replicas", *_FIELDS)]):
        return
    old = recorded_spec(olds, *_FIELDS) if olds else None
    new = recorded_spec({key: value for key, value in news.items() if not is_unknown(value)}, *_FIELDS)
    has_home = bool(olds.get(HOMES) or news.get(PROPOSED))
    for topic, text in remarks(old, new, may_move=not has_home):
        announce(Effect("service", plain(news["name"]), Impact.CHANGE, text, topic))


def remarks(old: ServiceSpec | None, new: ServiceSpec, *, may_move: bool) -> Iterator[tuple[Topic, str]]:
    """Yield the sentences for the plan. Sources may be secret, so they name the targets of mounts."""
    from proxmox_swarm.swarm.data import shared_data
    from proxmox_swarm.swarm.services.one_writer import ROLLING_STOP_LIMIT

    if new.is_job or not new.replicas:
        return
    if old and old.replicas and shared_data.would_overlap(old.template, new):
        if shared_data.rolls(new, sys.maxsize if new.is_global else old.replicas):
            yield (
                Topic.REMARK,
                f"if a container needs more than {ROLLING_STOP_LIMIT:.0f} s to stop, all tasks stop before the next "
                "one starts. If this command is interrupted, Swarm starts a second writer after a minute instead",
            )
        else:
            grace = old.template.stop_grace_period
            limit = f", which may take {grace:.0f} s" if shared_data.stops_slowly(old.template) else ""
            yield Topic.HELD, f"no new task starts until all old containers have exited{limit}"
    written = ", ".join(mount.target for mount in shared_data.written(new.template, new.name))
    if written and (new.update_policy.starts_first or new.rollback_policy.starts_first):
        event = "an update" if new.update_policy.starts_first else "a rollback"
        yield Topic.REMARK, f"in {event}, two tasks write to {written} at once, because the order is start-first"
    elif may_move and (moving := shared_data.reachable_elsewhere(new)):
        drained = " or drained with Docker's CLI" if shared_data.stops_slowly(new.template) else ""
        targets = ", ".join(mount.target for mount in moving)
        yield Topic.REMARK, f"if its node is cut off{drained}, Swarm can start a second writer to {targets}"
