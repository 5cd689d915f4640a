"""Read a host's hardware and data facts, and derive node labels from them with the rules in the settings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host.target import Target

#: The rule for each label: ``fact``, and optionally ``at_least``, ``vendor`` and ``path``.
Rules = Mapping[str, Mapping[str, Any]]
#: Timeouts in seconds: for checking a host's paths, and for the whole remote program.
PATH_TIMEOUT, TIMEOUT = 3.0, 20.0
#: Firmware, the kernel and an integrated GPU reserve some memory: a Jetson with 8 GiB may report 6.3. The next smaller
#: common size (3 for 4, 6 for 8, 12 for 16) is exactly this fraction, so such a machine reports less than the threshold.
NOMINAL_SHARE = 0.75


@dataclass(frozen=True)
class Facts:
    """The facts of one host.

    ``memory`` is in bytes, and ``gpus`` lists the vendor of each GPU. ``data`` maps each path to whether it contains
    data, or to the reason why it could not be checked.
    """

    architecture: str
    cpus: int
    memory: int
    gpus: Sequence[str]
    data: Mapping[str, bool | str]

    def labels(self, rules: Rules, last: Mapping[str, str]) -> dict[str, str]:
        """Return each rule's label. If a path could not be checked, its label keeps the ``last`` value or is "false"."""
        values = {label: self._value(rule) for label, rule in rules.items()}
        return {label: last.get(label, "false") if value is None else value for label, value in values.items()}

    @property
    def warnings(self) -> list[str]:
        """A warning for each path that could not be checked."""
        return [
            f"{path} could not be checked ({reason}), so its label is not updated. Check the mount, then run `up` again"
            for path, reason in self.data.items()
            if isinstance(reason, str)
        ]

    def _value(self, rule: Mapping[str, Any]) -> str | None:
        fact, minimum = rule["fact"], rule.get("at_least")
        if fact == "architecture":
            return self.architecture
        if fact == "gpuVendor":
            # Prefer a dedicated card to the CPU's integrated graphics.
            return next((vendor for vendor in ("nvidia", "amd", "intel") if vendor in self.gpus), "none")
        if fact == "data":
            found = self.data[rule["path"]]
            return None if isinstance(found, str) else _label_value(found)
        if fact == "memory":
            return _label_value(self.memory > rule["at_least"] * NOMINAL_SHARE * (1 << 30))
        count = self.cpus if fact == "cpus" else sum(rule.get("vendor") in (None, vendor) for vendor in self.gpus)
        return str(count) if minimum is None else _label_value(count >= minimum)


@repeatable
def read(target: Target, rules: Rules, connect_timeout: float) -> Facts:
    """Read the facts that the rules require, in one round trip. Raises HostError."""
    from proxmox_swarm.host.script import run_script
    from proxmox_swarm.host.ssh import connection

    args = {"paths": sorted({rule["path"] for rule in rules.values() if rule.get("path")}), "timeout": PATH_TIMEOUT}
    host = connection.connect(target, connect_timeout)
    return Facts(**run_script(host, "label_facts", args, what="reading the facts for labels", timeout=TIMEOUT))


def _label_value(value: bool) -> str:
    return "true" if value else "false"
