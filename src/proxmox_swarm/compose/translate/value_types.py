"""Convert values to the types that the Docker CLI requires, such as ``"8080"`` to a number and ``0.5`` to a string.

``docker compose`` accepts both forms, so real files contain both. A value is converted only if its meaning is unambiguous.
"""

from __future__ import annotations

import re

from proxmox_swarm.compose.document import TRUE_WORDS, WORDS, Scalar, Table, map_scalars, pattern
from proxmox_swarm.compose.report import Report

_SERVICE = "services.*."
_MAPS = (
    *("environment", "labels", "deploy.labels", "sysctls", "extra_hosts", "logging.options", "build.args"),
    "volumes.[].volume.labels",
)
#: The paths that require each type (docker/cli cli/compose/schema). ``*`` is any key, and ``[]`` any list entry.
_TYPES = {
    "boolean": [
        *(_SERVICE + key for key in ("init", "privileged", "read_only", "stdin_open", "tty", "healthcheck.disable")),
        *(_SERVICE + key for key in ("volumes.[].read_only", "volumes.[].volume.nocopy")),
        *(f"networks.*.{key}" for key in ("external", "internal", "attachable")),
        *(f"{kind}.*.external" for kind in ("volumes", "secrets", "configs")),
    ],
    "number": [
        *(_SERVICE + key for key in ("healthcheck.retries", "oom_score_adj", "ulimits.*", "ulimits.*.*")),
        *(_SERVICE + key for key in ("ports.[].target", "ports.[].published", "volumes.[].tmpfs.size")),
        *(_SERVICE + key for key in ("deploy.replicas", "deploy.placement.max_replicas_per_node")),
        *(_SERVICE + key for key in ("deploy.restart_policy.max_attempts", "deploy.resources.limits.pids")),
        *(f"{_SERVICE}deploy.{config}.parallelism" for config in ("update_config", "rollback_config")),
        *(f"{_SERVICE}deploy.{config}.max_failure_ratio" for config in ("update_config", "rollback_config")),
    ],
    "mode": [f"{_SERVICE}{kind}.[].mode" for kind in ("secrets", "configs")],
    "text": [
        *(_SERVICE + key for key in ("user", "hostname", "command.[]", "entrypoint.[]", "healthcheck.test.[]")),
        *(f"{_SERVICE}{kind}.[].{owner}" for kind in ("secrets", "configs") for owner in ("uid", "gid")),
        *(f"{_SERVICE}deploy.resources.{kind}.cpus" for kind in ("limits", "reservations")),
        *(f"{_SERVICE}deploy.resources.{kind}.memory" for kind in ("limits", "reservations")),
    ],
    "entry": [
        *(f"{_SERVICE}{key}.*" for key in _MAPS),
        *(f"{kind}.*.labels.*" for kind in ("networks", "volumes", "secrets", "configs")),
        *(f"{kind}.*.driver_opts.*" for kind in ("networks", "volumes", "secrets")),
    ],
}
#: Enumerated values that the CLI does not validate. For any other value, the engine either fails in the middle of an `up` or
#: silently uses the first of these (moby daemon/cluster/convert/service.go).
_CHOICES = {
    "deploy.endpoint_mode": ("vip", "dnsrr"),
    "deploy.restart_policy.condition": ("none", "on-failure", "any"),
    "deploy.update_config.failure_action": ("pause", "continue", "rollback"),
    "deploy.rollback_config.failure_action": ("pause", "continue", "rollback"),
    "ports.[].mode": ("ingress", "host"),
    "ports.[].protocol": ("tcp", "udp", "sctp"),
}


_KIND = re.compile(
    "|".join(f"(?P<{kind}>{'|'.join(pattern(place).pattern for place in places)})" for kind, places in _TYPES.items())
)
_ACCEPTED = [(pattern(_SERVICE + place), choices) for place, choices in _CHOICES.items()]
# Numbers that keep their spelling when the CLI converts them to strings, unlike 0644, 1.10, 1e3 or 1_000.
_UNCHANGED = re.compile(r"-?(0|[1-9]\d{0,17})|-?(0\.(?!0000)|[1-9]\d{0,5}\.)\d{0,9}[1-9]", re.ASCII)
_NUMBER = re.compile(r"[-+]?(0[xob]?[\da-f_]+|([\d_]*\.)?[\d_]+(e[-+]?\d+)?|[\d_]+\.)", re.ASCII | re.IGNORECASE)


def typed(tree: Table, report: Report) -> Table:
    """Return the tree with each value converted to the type of its key.

    Warn about numbers whose spelling the CLI will change.
    """

    def change(value: Scalar, place: str) -> Scalar:
        if value.text:
            value = _check_choice(value, place, report)
        found = _KIND.fullmatch(place)
        return _convert(value, found.lastgroup or "", report) if found else value

    return Table({key: map_scalars(node, change, key) for key, node in tree.entries.items()}, tree.place)


def _check_choice(value: Scalar, place: str, report: Report) -> Scalar:
    """Validate an enumerated value, and return it in a spelling that the engine accepts."""
    for found, choices in _ACCEPTED:
        if found.fullmatch(place):
            key, word = place.rpartition("\0")[2], value.text.lower()
            if word not in choices:
                report.reject(value, f"{key} is {value.text!r}", f"Use one of: {', '.join(choices)}.")
                return value
            # The engine accepts the other keys in uppercase too. They keep their case, so that no running service changes.
            return Scalar(word, value.place) if key in ("condition", "failure_action") else value
    return value


def _convert(value: Scalar, kind: str, report: Report) -> Scalar:
    text = value.text
    word = text.lower()
    number = value.plain and _NUMBER.fullmatch(text) is not None
    match kind:
        case "boolean" if word in {"true", "false", *WORDS}:
            return Scalar("true" if word in TRUE_WORDS else "false", value.place, plain=True)
        case "number" if not value.plain and (digits := re.fullmatch(r"([-+]?)0*(\d{1,19}|\d{0,19}\.\d{1,19})", text)):
            return Scalar(digits[1] + digits[2], value.place, plain=True)
        case "mode" if re.fullmatch("0o?[0-7]{3}", text):
            return Scalar(text, value.place, plain=True)
        case "mode" if re.fullmatch("[1-9][0-9]{0,3}", text):
            if re.fullmatch("[1-7][0-7]{2}", text):
                report.warn(value.place, f"the file mode {text} is read as a decimal number; for octal, write 0{text}")
            value = Scalar(text, value.place, plain=True)
        case "text" if number:
            return Scalar(text, value.place)
        case "entry" if value.plain and word in ("true", "false"):
            return Scalar(word, value.place)
        case "entry" if number and not _UNCHANGED.fullmatch(text):
            # The warning does not quote the value, because it may be a secret.
            report.warn(
                value.place,
                "YAML reads this value as a number, which changes its spelling; put it in quotes to keep it as written",
            )
    return value
