"""Read a host's facts, and make labels of them by the rules in the settings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.host.target import Target

#: By label: ``fact``, and any of ``at_least``, ``vendor`` and ``path``.
Rules = Mapping[str, Mapping[str, Any]]
#: Seconds for a host's paths to answer, and for the whole program.
PATH_TIMEOUT, TIMEOUT = 3.0, 20.0
#: Firmware, the kernel and a built-in GPU keep part of the memory: a Jetson of 8 GiB may report 6.3. The next smaller usual
#: size (3 for 4, 6 for 8, 12 for 16) is this share, and so reports less than it.
NOMINAL_SHARE = 0.75


@dataclass(frozen=True)
class Facts:
    """``memory`` is in bytes, and ``gpus`` has the vendor of each. A text in ``data`` says why a path is unknown."""

    architecture: str
    cpus: int
    memory: int
    gpus: Sequence[str]
    data: Mapping[str, bool | str]

    def labels(self, rules: Rules, last: Mapping[str, str]) -> dict[str, str]:
        """The label of each rule. That of an unknown path keeps its ``last`` value, and is "false" without one."""
        values = {label: self._value(rule) for label, rule in rules.items()}
        return {label: last.get(label, "false") if value is None else value for label, value in values.items()}

    @property
    def warnings(self) -> list[str]:
        """One for each path that could not be checked."""
        return [
            f"{path} could not be checked ({why}), so its label is not updated. Check the mount, then run `up` again"
            for path, why in self.data.items()
            if isinstance(why, str)
        ]

    def _value(self, rule: Mapping[str, Any]) -> str | None:
        fact, least = rule["fact"], rule.get("at_least")
        if fact == "architecture":
            return self.architecture
        if fact == "gpuVendor":
            # A card beside a processor's built-in graphics is the one that was bought for work.
            return next((vendor for vendor in ("nvidia", "amd", "intel") if vendor in self.gpus), "none")
        if fact == "data":
            found = self.data[rule["path"]]
            return None if isinstance(found, str) else _word(found)
        if fact == "memory":
            return _word(self.memory > rule["at_least"] * NOMINAL_SHARE * (1 << 30))
        count = self.cpus if fact == "cpus" else sum(rule.get("vendor") in (None, vendor) for vendor in self.gpus)
        return str(count) if least is None else _word(count >= least)


def read(target: Target, rules: Rules, connect_timeout: float) -> Facts:
    """The facts that the rules need, in one round trip. Raises HostError."""
    from proxmox_swarm.host.script import run_script
    from proxmox_swarm.host.ssh import connection

    args = {"paths": sorted({rule["path"] for rule in rules.values() if rule.get("path")}), "timeout": PATH_TIMEOUT}
    host = connection.connect(target, connect_timeout)
    return Facts(**run_script(host, "label_facts", args, what="reading the facts for labels", timeout=TIMEOUT))


def _word(value: bool) -> str:
    return "true" if value else "false"
