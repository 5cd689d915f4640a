"""Get a plan as a user does: if it is refused, do what the refusal advises, and try again."""

from __future__ import annotations

import json
import re
import shlex
from contextlib import nullcontext
from dataclasses import dataclass, field


@dataclass
class Outcome:
    plan: dict = field(default_factory=dict)
    #: The data that was moved, each with its new node.
    moved: dict = field(default_factory=dict)
    #: The nodes for which a refusal asked for `--allow-data-loss`.
    consent: list = field(default_factory=list)

    @property
    def flags(self):
        return [f"--allow-data-loss={node}" for node in self.consent]


def plan(swarm, spare_node=None, *, may_lose=(), while_moving=nullcontext):
    """Return the accepted plan. Consent to a loss on the nodes `may_lose`, and move the data in all other cases."""
    outcome = Outcome()
    while True:
        done = swarm.exec("proxmox-swarm", "plan", "--format", "json", *outcome.flags, check=False, timeout=1200)
        if done.returncode == 0:
            outcome.plan = json.loads(done.stdout)
            return outcome
        refusal = done.stdout + done.stderr
        if nodes := [n for n in may_lose if f"--allow-data-loss {n}" in refusal and n not in outcome.consent]:
            print("  refused; allowing the loss on", *nodes)
            outcome.consent += nodes
            continue
        advised = [shlex.split(words) for words in re.findall(r"`[^`]*proxmox-swarm (volumes move [^`]+)`", refusal)]
        moves = {words[2]: [spare_node if word == "NODE" else word for word in words] for words in advised}
        moves = {key: words for key, words in moves.items() if outcome.moved.get(key) != _target(words)}
        assert moves, f"the plan failed, and has no new advice:\n{refusal}"
        for key, words in moves.items():
            print("  refused; running", *words)
            with while_moving():
                swarm.exec("proxmox-swarm", *words)
            outcome.moved[key] = _target(words)


def _target(words):
    return words[words.index("--to") + 1]
