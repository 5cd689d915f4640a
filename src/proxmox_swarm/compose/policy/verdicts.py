"""Apply each policy rule's level and the policy's exceptions to the violations."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.policy import managers, services
from proxmox_swarm.compose.policy.breach import Breach
from proxmox_swarm.settings.errors import did_you_mean, named
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.schema import Exempt, Policy


def judge(settings: Settings, specs: Mapping[str, StackSpec]) -> list[Finding]:
    """Return the policy violations: the refusals, and then the warnings."""
    policy = settings.policy
    if policy == Policy():
        return []
    levels: dict[str, str] = policy.model_dump(by_alias=True, exclude={"exceptions"})
    found = [*managers.breaches(settings), *_of_services(settings, specs.values())]
    names = {*settings.nodes, *(service for spec in specs.values() for service in spec.services)}
    exempt = {(one.rule, one.service, one.node) for one in policy.exceptions}
    by_level: dict[str, list[str]] = {"off": [], "advise": [], "refuse": []}
    for breach in found:
        if (breach.rule, breach.service, breach.node) not in exempt:
            by_level[levels[breach.rule]].append(_text(breach))
    advice = [*by_level["advise"], *_unused_exceptions(policy.exceptions, found, names)]
    return [*map(Finding.refusal, by_level["refuse"]), *map(Finding.note, advice)]


def _of_services(settings: Settings, specs: Iterable[StackSpec]) -> Iterator[Breach]:
    virtual = settings.cluster.virtual_ip
    proxy_ports = services.PROXY_PORTS | ({virtual.port} if virtual is not None and virtual.port is not None else set())
    for spec in specs:
        for service, body in spec.service_specs.items():
            for rule, key, text in services.breaches(body, proxy_ports):
                place = spec.place(service, key)
                where = f"stack {spec.name}" + (f", {place}" if place else "")
                yield Breach(rule, spec.without_hidden(text), service=service, place=where)


def _text(breach: Breach) -> str:
    """Describe a violation, and how to exempt it."""
    about = {"rule": breach.rule, "service": breach.service, "node": breach.node, "reason": "WHY"}
    line = ", ".join(f"{key}: {value}" for key, value in about.items() if value)
    subject = breach.service or breach.node or "managers"
    return (
        f"{subject}: {breach.text} ({breach.place}). This violates policy.{breach.rule}; to allow it, add to "
        f"policy.exceptions: {{{line}}}"
    )


def _unused_exceptions(exceptions: Iterable[Exempt], found: Iterable[Breach], names: Collection[str]) -> Iterator[str]:
    """Warn about exceptions that match no violation, because they are misspelled or their service has changed."""
    needed = {(breach.rule, breach.service, breach.node) for breach in found}
    for index, one in enumerate(exceptions):
        if (one.rule, one.service, one.node) not in needed:
            name = one.service or one.node
            about = f" for {named(name)}" if name else ""
            hint = did_you_mean(name, names) if name and name not in names else ""
            yield (
                f"policy.exceptions[{index}]: there is no violation of {one.rule}{about}. "
                f"{hint or 'Remove the exception'}"
            )
