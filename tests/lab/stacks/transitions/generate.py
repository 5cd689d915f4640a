"""Sequences of changes to the model. They depend on the seed alone, so a longer run begins like a shorter one."""

from __future__ import annotations

import pickle
import random
from dataclasses import dataclass

from tests.lab.stacks.transitions.model import NODES, SHARED, Model, Network, Service, Stack

STACKS = 10
#: Per step: the number of edits of different kinds to each stack, and of stacks that are changed manually first.
PER_STACK, MANUAL_CHANGES = 4, 7
POLICIES = ("any", "on-failure", "none")


@dataclass(frozen=True)
class Step:
    number: int
    before: Model
    after: Model
    #: shell commands, each with its nodes
    manual_changes: list[tuple[list[str], str]]
    edits: list[str]
    #: run plain `pulumi up` instead of `proxmox-swarm up`
    plain: bool

    @property
    def transitions(self):
        return [*(f"by hand: {command}" for _, command in self.manual_changes), *self.edits]


def steps(seed, count, per_stack=PER_STACK):
    """Step 0, which creates the stacks, and `count` steps that change them."""
    rng, model = random.Random(seed), Model()
    for _ in range(STACKS):
        _new_stack(rng, model)
    found = [Step(0, Model(), model, [], [], plain=False)]
    for number in range(1, count + 1):
        before = found[-1].after
        manual_changes = [
            _manual_change(rng, stack) for stack in rng.sample(list(before.stacks.values()), MANUAL_CHANGES)
        ]
        found.append(Step(number, before, *_edited(rng, before, manual_changes, per_stack), plain=number % 3 == 0))
    return found


def _edited(rng, before, manual_changes, per_stack):
    model, edits = _copy(before), []
    for stack in model.stacks.values():
        stack.earlier = stack.owned
    chosen = [(kind, number) for number in model.stacks for kind in rng.sample(range(len(KINDS)), per_stack)]
    for kind, number in sorted(chosen):
        for _ in range(20 if number in model.stacks else 0):
            trial, edit = _copy(model), rng.choice(KINDS[kind])
            stack = trial.stacks[number]
            name = stack.name
            description = edit(rng, trial, stack, rng.choice(sorted(stack.services)))
            if trial.is_valid() and (trial.files(), trial.settings()) != (model.files(), model.settings()):
                model = trial
                edits.append(f"{edit.__name__}: {name} {description}")
                break
    while len(model.stacks) < STACKS:
        edits.append(f"add_stack: {_new_stack(rng, model).name}")
    if rng.random() < 0.25:
        model.overlay_attachable ^= True
        edits.append(f"change_shared_overlay: attachable {model.overlay_attachable}")
    if rng.random() < 0.25:
        model.generation += 1
        edits.append(f"rotate_shared_secret: {model.generation}")
    return model, manual_changes, edits


def _copy(model):
    return pickle.loads(pickle.dumps(model))  # several times as fast as deepcopy


def _new_stack(rng, model):
    number = model.fresh()
    stack = model.stacks[number] = Stack(f"app{number}", f"app{number}", remove_volumes=rng.random() < 0.6)
    stack.networks["default"] = Network(_subnet(model) if rng.random() < 0.6 else None)
    for _ in range(rng.choice((1, 1, 2))):
        add_service(rng, model, stack, None)
    return stack


def _subnet(model):
    high, low = divmod(model.fresh(), 256)
    return f"10.{64 + high}.{low}.0/24"


def _new_volume(rng, model):
    return f"{rng.choice(('data', 'data', 'fixed'))}{model.fresh()}"


def _new_secret(rng, model, stack):
    if rng.random() < 0.3:
        return SHARED
    key = f"key{model.fresh()}"
    stack.secrets[key] = f"value-{model.fresh()}"
    return key


def _other_service(rng, model, service):
    return rng.choice([(name, other) for name, (_, other) in model.services().items() if other is not service])


# Each edit gets a copy of the model, a stack in it and a service key, and returns a description. An edit that
# changes no file, or makes the model invalid, is dropped.


def remove_stack(rng, model, stack, key):
    model.stacks = {number: other for number, other in model.stacks.items() if other is not stack}
    return f"with removeVolumes {stack.remove_volumes}"


def remove_service(rng, model, stack, key):
    del stack.services[key]
    return key


def change_mode(rng, model, stack, key):
    service = stack.services[key]
    service.mode = "global" if service.mode == "replicated" else "replicated"
    return f"{key} {service.mode}"


def scale(rng, model, stack, key):
    stack.services[key].replicas = rng.choice((0, 1, 1, 2))
    return f"{key} {stack.services[key].replicas}"


def move(rng, model, stack, key):
    stack.services[key].node = rng.choice((*NODES, None))
    return f"{key} to {stack.services[key].node or 'any node'}"


def change_ports(rng, model, stack, key):
    service = stack.services[key]
    mode = "host" if service.tasks else "ingress"
    service.ports = {8000 + model.fresh(): mode for _ in range(rng.choice((0, 1, 1, 2)))}
    return f"{key} {service.ports}"


def change_port_mode(rng, model, stack, key):
    service = stack.services[key]
    if service.ports:
        mode = "host" if "ingress" in service.ports.values() else "ingress"
        service.ports, service.replicas = dict.fromkeys(service.ports, mode), int(mode == "host")
    return f"{key} {service.ports}"


def swap_ports(rng, model, stack, key):
    service = stack.services[key]
    name, other = _other_service(rng, model, service)
    service.ports, other.ports = (
        dict.fromkeys(giver.ports, "host" if taker.tasks else "ingress")
        for taker, giver in ((service, other), (other, service))
    )
    return f"{key} {service.ports}, {name} {other.ports}"


def change_network(rng, model, stack, key):
    name = rng.choice(stack.services[key].networks)
    network, option = stack.networks.get(name, Network()), rng.choice(("internal", "attachable", "subnet"))
    setattr(network, option, _subnet(model) if option == "subnet" else not getattr(network, option))
    return f"{name} {network}"


def swap_subnets(rng, model, stack, key):
    own = rng.choice(stack.services[key].networks)
    name, other = rng.choice(list(model.networks().items()))
    if SHARED not in (own, name):
        stack.networks[own].subnet, other.subnet = other.subnet, stack.networks[own].subnet
    return f"{own} and {name}"


def rename_network(rng, model, stack, key):
    old, new = rng.choice(sorted(stack.networks)), f"net{model.fresh()}"
    stack.networks[new] = stack.networks.pop(old)
    for service in stack.services.values():
        service.networks = [new if name == old else name for name in service.networks]
    return f"{old} to {new}"


def attach_or_detach(rng, model, stack, key):
    service = stack.services[key]
    name = rng.choice((SHARED, *sorted(stack.networks), f"net{model.fresh()}"))
    if name != SHARED:
        stack.networks.setdefault(name, Network())
    service.networks = sorted({*service.networks} ^ {name})
    return f"{key} {service.networks}"


def change_volume(rng, model, stack, key):
    stack.services[key].volume = rng.choice((None, _new_volume(rng, model), _new_volume(rng, model)))
    return f"{key} {stack.services[key].volume}"


def toggle_remove_volumes(rng, model, stack, key):
    stack.remove_volumes ^= True
    return str(stack.remove_volumes)


def change_secret(rng, model, stack, key):
    stack.services[key].secret = rng.choice((None, *sorted(stack.secrets), _new_secret(rng, model, stack)))
    return f"{key} {stack.services[key].secret}"


def change_secret_value(rng, model, stack, key):
    if (secret := stack.services[key].secret) in stack.secrets:
        stack.secrets[secret] = f"value-{model.fresh()}"
    return str(secret)


def change_restart_policy(rng, model, stack, key):
    stack.services[key].restart = rng.choice(POLICIES)
    return f"{key} {stack.services[key].restart}"


def release(rng, model, stack, key):
    stack.services[key].release += 1
    return key


def rename_service(rng, model, stack, key):
    new = f"svc{model.fresh()}"
    stack.services[new] = stack.services.pop(key)
    return f"{key} to {new}"


def rename_stack(rng, model, stack, key):
    stack.name = f"app{model.fresh()}"
    return f"to {stack.name}, with renamedFrom"


def rename_stack_only(rng, model, stack, key):
    stack.name = stack.prefix = f"app{model.fresh()}"
    stack.earlier = set()
    return f"to {stack.name}, without renamedFrom"


def add_service(rng, model, stack, key):
    if len(stack.services) == 2:
        return None
    networks = [rng.choice(sorted(stack.networks)), *([SHARED] if rng.random() < 0.2 else [])]
    service = Service(networks, rng.choice(NODES), restart=rng.choice(POLICIES))
    if mode := rng.choice((None, "host", "host", "host", "ingress")):
        service.ports, service.replicas = {8000 + model.fresh(): mode}, int(mode == "host")
    service.volume = _new_volume(rng, model) if rng.random() < 0.7 else None
    service.secret = _new_secret(rng, model, stack) if rng.random() < 0.5 else None
    name = f"svc{model.fresh()}"
    stack.services[name] = service
    return name


#: In the order of a step: removals first and additions last, so that neither hides another edit.
KINDS = [
    (remove_stack, remove_service, remove_service),
    (change_mode,),
    (scale, move),
    (change_ports, change_port_mode),
    (swap_ports,),
    (change_network, swap_subnets),
    (rename_network, attach_or_detach),
    (change_volume, change_volume, toggle_remove_volumes),
    (change_secret, change_secret_value),
    (change_restart_policy, change_restart_policy, release),
    (rename_service,),
    (rename_stack, rename_stack_only),
    (add_service,),
]


def _manual_change(rng, stack):
    key = rng.choice(sorted(stack.services))
    service, name = stack.services[key], f"{stack.name}_{key}"
    update = f"docker service update --detach --no-resolve-image {name}"
    commands = [f"docker service rm {name}", f"docker stack rm {stack.name}", f"{update} --env-add DEBUG=1"]
    commands.append(f"{update} --restart-condition {'none' if service.restart == 'any' else 'any'}")
    if service.mode == "replicated" and service.replicas:
        commands.append(f"{update} --replicas {service.replicas - 1}")
        if not service.ports and not service.volume:
            commands.append(f"{update} --replicas {service.replicas + 1}")
    if service.ports:
        commands.append(f"{update} --publish-rm target=80,mode={next(iter(service.ports.values()))}")
    if service.volume:
        commands.append(f"{update} --mount-rm /data")
    if len(service.networks) > 1:
        commands.append(f"{update} --network-rm {stack.named(service.networks[0])}")
    choices = [(NODES[:1], command) for command in commands]
    if service.tasks:
        containers = f"docker ps -qf label=com.docker.swarm.service.name={name} | head -1 | xargs -r docker"
        # With the condition `none`, a service that exits with 0 is done: docs/stacks.md.
        choices += [
            (NODES, f"{containers} {verb}") for verb in ("kill", "kill" if service.restart == "none" else "stop")
        ]
    return rng.choice(choices)
