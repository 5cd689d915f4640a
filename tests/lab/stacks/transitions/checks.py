"""Invariants for each step. Every check yields its violations, and uses only the model and the engines."""

from __future__ import annotations

import re

from tests.lab.stacks.transitions.model import SHARED


def _differences(subject, wanted, found):
    for key in wanted:
        if wanted[key] != found[key]:
            yield f"{subject}: {key} is {found[key]!r}, declared {wanted[key]!r}"


def lacking(model, now):
    """The declared services that are missing, or have too few containers."""
    services = model.services().items()
    return {name for name, (_, s) in services if name not in now.services or len(now.running(name)) < s.tasks}


def as_declared(model, now):
    """The engines have exactly the objects that the model declares."""
    services, networks = model.services(), model.networks()
    secrets = {stack.named(key) for stack in model.stacks.values() for key in stack.used_secrets()}
    for kind, wanted, found in (("service", services, now.services), ("network", networks, now.networks)):
        yield from (f"{kind} {name} is missing" for name in wanted.keys() - found.keys())
        yield from (f"{kind} {name} is not declared" for name in found.keys() - wanted.keys())
    if sorted(secrets) != sorted(map(_secret_name, now.secrets)):
        yield f"the secrets are {sorted(now.secrets)}, declared {sorted(secrets)}"
    yield from (f"{name} does not settle" for name in now.busy)
    for name in networks.keys() & now.networks.keys():
        network, found = networks[name], now.networks[name]
        subnet = network.subnet and found["IPAM"]["Config"][0]["Subnet"]
        options = {"subnet": subnet, "internal": found["Internal"], "attachable": found["Attachable"]}
        yield from _differences(f"network {name}", vars(network), options)
    for name in services.keys() & now.services.keys():
        yield from _service_as_declared(name, *services[name], now)


def _service_as_declared(name, stack, service, now):
    spec, containers = now.services[name]["Spec"], now.running(name).values()
    wanted = {"mode": service.mode, "ports": service.ports, "restart": service.restart, "tasks": service.tasks}
    found = {
        "mode": next(iter(spec["Mode"])).lower(),
        "ports": {p["PublishedPort"]: p["PublishMode"] for p in now.services[name]["Endpoint"].get("Ports") or []},
        "restart": spec["TaskTemplate"]["RestartPolicy"]["Condition"],
        "tasks": len(containers),
    }
    yield from _differences(f"service {name}", wanted, found)
    for container in containers:
        volume = (container["node"], stack.volume(service.volume)) if service.volume else None
        wanted = {
            "node": service.node or container["node"],
            "networks": sorted(map(stack.named, service.networks)),
            "env": [f"RELEASE={service.release}"],
            "marker": volume and now.volumes.get(volume, {"marker": "of a missing volume"})["marker"],
            "secret": container["secret"] or "generated"
            if service.secret == SHARED
            else stack.secrets.get(service.secret),
        }
        yield from _differences(f"a container of {name}", wanted, container)


def shared_secret(step, before, now):
    """All containers have the same value of the generated secret, which changes only when its number changes."""
    old, new = (
        {
            c["secret"]
            for name, (_, s) in model.services().items()
            if s.secret == SHARED
            for c in at.running(name).values()
        }
        for model, at in ((step.before, before), (step.after, now))
    )
    rotated = step.before.generation != step.after.generation
    if len(new) > 1 or (old and new and (old != new) != rotated):
        yield f"secret {SHARED} had {len(old)} values and has {len(new)}, {len(old & new)} in common; rotated: {rotated}"


def _secret_name(name):
    """Return a secret's name without its version suffix."""
    return re.sub(r"[-_.][0-9a-f]{8,}$", "", name)


def _planned(plan, kind):
    return [(name, change) for change in plan["changes"] if change["kind"] == kind for name in change["names"]]


def _outcome(old, new):
    """Classify the change to an object from its old and new ids."""
    return "same" if old == new else "created" if not old else "removed" if not new else "recreated"


def _planned_outcome(change):
    word = re.match(r"\w+", change["words"])[0]
    if word in ("created", "removed", "recreated", "moved"):
        return word
    return "restarted" if change["impact"] == "restart" else "changed"


def as_planned(plan, before, now):
    """`up` made exactly the planned changes to services, networks and secrets."""
    other = [change for change in plan["changes"] if change["kind"] not in ("service", "network", "secret", "volume")]
    yield from (f"the plan has a change that nothing caused: {change}" for change in other)
    for kind, done in (("service", _services), ("network", _networks), ("secret", _secrets)):
        planned = {}
        for name, change in _planned(plan, kind):
            if planned.get(name, "changed") == "changed":  # a new home is an additional entry for its service
                planned[name] = _planned_outcome(change)
        actual = done(before, now)
        for name in sorted({*planned, *actual}):
            if (planned.get(name), actual.get(name)) == ("restarted", "changed") and not before.running(name):
                continue  # there was nothing to stop
            if planned.get(name) == "moved" and actual.get(name) in ("restarted", "changed"):
                continue  # where the tasks run is checked against the declaration
            if planned.get(name, "same") != actual.get(name, "same"):
                yield f"{kind} {name}: planned {planned.get(name, 'nothing')}, but {actual.get(name, 'same')}"


def _services(before, now):
    found = {}
    for name in {*before.services, *now.services}:
        old, new = before.services.get(name, {}), now.services.get(name, {})
        found[name] = _outcome(old.get("ID"), new.get("ID"))
        if found[name] == "same":
            old_tasks, new_tasks = before.running(name).keys(), now.running(name).keys()
            if len(old_tasks & new_tasks) < min(len(old_tasks), len(new_tasks)):
                found[name] = "restarted"
            elif old["Spec"] != new["Spec"] or old_tasks != new_tasks:
                found[name] = "changed"
    return found


def _networks(before, now):
    old, new = ({name: network["Id"] for name, network in at.networks.items()} for at in (before, now))
    return {name: _outcome(old.get(name), new.get(name)) for name in {*old, *new}}


def _secrets(before, now):
    old, new = ({_secret_name(name): secret["ID"] for name, secret in at.secrets.items()} for at in (before, now))
    return {name: _outcome(old.get(name), new.get(name)).replace("recreated", "changed") for name in {*old, *new}}


def copied(moved, before, now):
    """Each moved volume has the source's marker on both nodes."""
    for name, target in moved.items():
        sources = [old["marker"] for (node, key), old in before.volumes.items() if key == name and node != target]
        if [new["marker"] for (_, key), new in now.volumes.items() if key == name] != sources * 2:
            yield f"volume {name} was not copied to {target}, or its source was not kept"


def volumes(step, plan, before, now, moved=()):
    """Markers survive unless their stack is removed with `removeVolumes`, and the plan lists each volume's outcome."""
    lost = {key for key, old in before.volumes.items() if now.volumes.get(key, {}).get("marker") != old["marker"]}
    deleted = step.after.deleted_since(step.before)
    to_delete = {key for key in before.volumes if key[1] in deleted}
    yield from (f"volume {name} on {node} lost its data" for node, name in lost - to_delete)
    yield from (f"volume {name} on {node} was not deleted" for node, name in to_delete - lost)
    mounted, kept = step.after.mounted(), before.volumes.keys() - lost
    # The volumes that the plan must list, and those it may list: of services without replicas, or left behind earlier.
    outcomes = {
        "deleted": (_names(lost), deleted),
        "left behind": (_names(step.before.mounted() & kept - mounted) - {*moved}, _names(kept - mounted)),
        "starts empty": (_names(now.volumes.keys() - before.volumes.keys()), _names(mounted - kept)),
    }
    for outcome, (required, allowed) in outcomes.items():
        named = {name for name, change in _planned(plan, "volume") if change["words"].startswith(outcome)}
        yield from (f"volume {name}: {outcome}, but the plan does not say so" for name in required - named)
        yield from (f"volume {name}: the plan says {outcome}, which is wrong" for name in named - allowed)


def _names(keys):
    return {name for _, name in keys}


def one_writer(before, now):
    """No container logged its end after another had started on the same volume."""
    for (node, name), volume in now.volumes.items():
        known, latest = len(before.volumes.get((node, name), {"log": ""})["log"].splitlines()), None
        for number, (event, container) in enumerate(map(str.split, volume["log"].splitlines())):
            if event == "start":
                latest = container
            elif container != latest and number >= known:
                yield f"volume {name} on {node}: {latest} started before {container} had ended"


def status(model, report, now):
    """`status` is healthy exactly when all declared services run, and names those that do not."""
    down, named = lacking(model, now), {problem["subject"] for problem in report["problems"]}
    if down != named or report["exit"] != int(bool(down)):
        yield f"status exits with {report['exit']} and reports {report['problems']}, but down are {sorted(down)}"


def untouched(before, now):
    """The second `up` changed nothing in the engines."""
    for kind, done in (("service", _services), ("network", _networks), ("secret", _secrets)):
        yield from (
            f"second up: {kind} {name} {outcome}" for name, outcome in done(before, now).items() if outcome != "same"
        )
    if before.volumes != now.volumes:
        yield "second up: the volumes changed"
