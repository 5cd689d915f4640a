"""The kinds of values that the variables of shipped stacks take. Each accepts what the program behind it accepts."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from dataclasses import dataclass, replace

from pydantic_core import PydanticCustomError

from proxmox_swarm.compose import volume_options
from proxmox_swarm.settings.checks import network
from proxmox_swarm.settings.checks.values import refuse
from proxmox_swarm.settings.errors import Problem, did_you_mean
from proxmox_swarm.swarm.engine.constraint import Constraint


@dataclass(frozen=True)
class Kind:
    """A kind of value. Like a validator of the settings, ``check`` calls ``refuse``. Its reason never quotes the value."""

    check: Callable[[str], object]
    accepted: str
    example: str
    #: Whether the value is a field of the Compose file. The reader then decides, and ``check`` only explains its refusal.
    is_field: bool = False

    def problem(self, why: str) -> Problem:
        """Return the problem of a variable of this kind."""
        return Problem((), None, why, self.accepted, f"Example: {self.example}")

    def objection(self, value: str) -> str:
        """Return the reason why a value is invalid, or "" if it is valid."""
        try:
            self.check(value)
        except PydanticCustomError as error:
            return error.message()
        return ""


def _matching(noun: str, pattern: str, accepted: str, example: str) -> Kind:
    return Kind(lambda value: re.fullmatch(pattern, value) or refuse(f"not {noun}"), accepted, example)


def _field(noun: str, pattern: str, accepted: str, example: str) -> Kind:
    return replace(_matching(noun, pattern, accepted, example), is_field=True)


def _one_of(*choices: str, also: tuple[str, ...] = ()) -> Kind:
    def check(value: str) -> None:
        if value not in (*choices, *also):
            refuse(f"not an accepted value. {did_you_mean(value, choices)}".strip())

    return Kind(check, ", ".join(choices), choices[0])


_PERIODS = ("hourly", "daily", "weekly", "monthly", "yearly")
_COUNT = (r"\+?[0-9]+|unlimited", "a number of backups, such as 7")
_AGE = (r"([0-9]+[ymdh])+", "a duration in y, m (months), d and h, such as 30d")
#: The value of each retention option (restic cmd/restic/cmd_forget.go and internal/restic/duration.go).
_KEEP = {
    **{f"--keep-{period}": _COUNT for period in ("last", *_PERIODS)},
    **dict.fromkeys(("-l", "-H", "-d", "-w", "-m", "-y"), _COUNT),
    **dict.fromkeys(("--keep-within", *(f"--keep-within-{period}" for period in _PERIODS)), _AGE),
    "--keep-tag": (".+", "a tag"),
}
#: The options without a value. Any other option of restic is assumed to take the word after it.
_SWITCHES = ("--prune", "--compact", "-c", "--dry-run", "-n", "--quiet", "-q", "--verbose", "-v", "--no-lock")


def _retention(value: str) -> None:
    """Validate the options of `restic forget`. It takes any other word for a backup's ID, and then ignores the options."""
    try:
        words, keeps = shlex.split(value), False
    except ValueError:
        refuse("a quote is not closed")
    while words:
        if not (found := re.fullmatch(r"(--[\w-]+(?==|$)|-[A-Za-z])=?(.*)", words.pop(0))):
            refuse("it has a word that is not an option of `restic forget`, so no backup would ever expire")
        option, argument = found.groups()
        if not argument and option not in _SWITCHES and words and not words[0].startswith("-"):
            argument = words.pop(0)
        if option in _KEEP:
            pattern, accepted = _KEEP[option]
            if not re.fullmatch(pattern, argument):
                refuse(f"{option} needs {accepted}")
            keeps = keeps or not re.fullmatch(r"(0+[ymdh]?)+", argument)
        elif option.startswith("--") and ((guess := did_you_mean(option, _KEEP, 0.7)) or "keep" in option):
            refuse(f"it has an option that `restic forget` does not know. {guess}".strip())
    if not keeps:
        refuse("no option says which backups to keep")


def _address(value: str) -> None:
    if not (value.startswith("[") and network.is_address(value.strip("[]"))):
        network.host_address(value)


def _nfs4_options(value: str) -> None:
    if why := NFS_OPTIONS.objection(value) or volume_options.objection("nfs4", value):
        refuse(why)


def _constraint(value: str) -> None:
    if not Constraint.parse(value).is_valid:
        refuse("not a placement constraint")


_DECIMAL = r"([0-9]+\.?[0-9]*|\.[0-9]+)"
_MINUTES = ":[0-5]?[0-9]"
_PORT = r"[0-9]{1,4}|[0-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]"
_DOMAIN = r"(\*\.)?[\w.-]+"
_SERVER = r"[\w.:\[\]-]+"

TEXT = Kind(str, "any text", "text")
SWITCH = _field("0 or 1", "[01]", '"0" or "1"', '"1"')
REPLICAS = _field("a whole number", "[0-9]+", "a number of tasks, 0 or more", '"2"')
PORT = _matching("a port", _PORT, "a port up to 65535", '"9323"')
#: The reader takes a range. An edited copy may also take an address.
PUBLISHED_PORT = _matching("a port", f"0*({_PORT})(-({_PORT}))?|.*:.*", PORT.accepted, '"8080"')
CPUS = _field("a number", _DECIMAL, "a number of CPUs", '"0.5"')
MEMORY = _field("a size", rf"(?i){_DECIMAL} ?[kmgt]i?b?", "a size with the unit M or G", "512M")
PATH = _field("an absolute path", "/[^:]*", "the absolute path of a folder on the nodes", "/var/lib/data")
NODE = _matching("a node's name", r" *[\w.-]+ *", "the name of one node in the settings", "worker-1")
ADDRESS = Kind(_address, "an IP address or a DNS name, without a port", "192.168.12.40")
CONSTRAINT = Kind(_constraint, "one placement constraint", "node.labels.edge == true")
URL = _matching("a URL", r"(?i)https?://[^\s/]\S*", "an http or https URL", "https://example.org")
ACCOUNT = _matching("an account's name", r"\S+", "the name of an account, without spaces", "alice")
#: The agent of the stack `backup` reads this time.
TIME = _matching("a time of day", r"([01]?\d|2[0-3]):[0-5]\d(:\d\d)?", "a time in UTC, from 00:00 to 23:59", '"02:30"')
#: GNU date reads this time, and also knows am, pm and time zones (coreutils manual, "Time of day items").
DATE_TIME = _matching(
    "a time of day",
    rf'(?i)(TZ="[^"]+")? *(today|tomorrow)? *((0?[1-9]|1[0-2])({_MINUTES}){{0,2}} *[ap]\.?m\.?'
    rf"|([01]?[0-9]|2[0-3])([0-5][0-9]|({_MINUTES}){{0,2}}))"
    r" *(z|utc|ms[kd]|[a-z]{1,3}t)? *([-+][0-9:]+)? *(today|tomorrow)?",
    TIME.accepted,
    TIME.example,
)

#: restic internal/backend/location/location.go. Any other relative path would be inside one container.
REPOSITORY = _matching(
    "a restic repository",
    r"s3:(https?://|//)?[^/\s]+/[^/].*|sftp:(//[^/]+/|[^/:]+:).+|rest:https?://.+|(b2|azure|gs|swift|rclone|local):.+"
    r"|/.*|(\./)?repository(/.*)?",
    "s3:URL/BUCKET, sftp:USER@HOST:PATH, another backend of restic with its prefix, or /repository for a mount",
    "s3:https://s3.example.com/swarm",
)
RETENTION = Kind(_retention, "the options of `restic forget`", '"--keep-within 30d --keep-monthly 12"')
SERVER_KEY = _matching(
    "an SSH public key",
    r"(?s)\s*(ssh|ecdsa|sk|rsa)-\S+\s+AAAA[A-Za-z0-9+/=]{40,}(\s.*)?",
    "the content of the server's /etc/ssh/ssh_host_ed25519_key.pub",
    "ssh-ed25519 AAAA…",
)
FILE_SYSTEM = _matching(
    "the type of a file system",
    r"nfs4?|(?!nfs|smb$|samba$)[a-z0-9][\w.-]*",
    "a type that Linux can mount, such as nfs or cifs. The NFS version belongs in the options",
    "nfs",
)
NFS_EXPORT = _matching("an NFS export", ".*:.+", "a colon and the path on the server", '":/swarm"')
NFS_OPTIONS = _matching(
    "mount options with the server's address",
    r"(\S*,)?addr=[^\s,]\S*",
    "options that are separated by commas, with addr=SERVER",
    "addr=nas,nfsvers=4",
)
NFS4_OPTIONS = Kind(_nfs4_options, "for the type nfs4, options with an IP address in addr", "addr=192.168.1.5")
VOLUME = _matching("a volume's name", r"[A-Za-z0-9][\w.-]+", "the full name of one volume", "shop_data")
SNAPSHOT = _matching("a backup's ID", "latest|[0-9a-f]{1,64}", "latest, or the ID of a backup", "4e5d5487")
#: :mod:`backup_entries` checks the entries, because their syntax depends on the copy of the stack.
ENTRIES = Kind(str, "names, paths and patterns, separated by spaces", '"shop_data /srv/media*"')

#: prometheus/common model/time.go, ParseDuration.
PROMETHEUS_AGE = _matching(
    "a duration",
    "0|" + "".join(f"([0-9]+{unit})?" for unit in ("y", "w", "d", "h", "m", "s", "ms")),
    "a whole number with the unit y, w, d or h",
    "30d",
)
PROMETHEUS_SIZE = _matching(
    "a size", rf"0|({_DECIMAL}([KMGTPE]i?)?B)+", "a number with the unit MB, GB or TB, in upper case", "8GB"
)
#: The value is inside Host(`…`), so a backtick continues Traefik's rule.
ROUTED_HOST = _matching(
    "a domain name", f"{_DOMAIN}|.*`.*", "one domain name, without a scheme or a port", "grafana.example.org"
)
DOMAINS = _matching(
    "a list of domain names",
    rf"\s*{_DOMAIN}\s*(,\s*{_DOMAIN}\s*)*,?",
    "domain names that are separated by commas",
    '"example.org,*.example.org"',
)
DNS_PROVIDER = _matching(
    "a provider's code",
    "[a-z0-9][a-z0-9_-]*",
    "a code from https://go-acme.github.io/lego/dns/, in lower case",
    "cloudflare",
)
RESOLVERS = _matching(
    "a list of DNS servers",
    rf" *{_SERVER} *(, *{_SERVER} *)*",
    "addresses with an optional port, separated by commas",
    "1.1.1.1:53,9.9.9.9:53",
)
EMAIL = _matching("an email address", r"[^@\s]+@[^@\s]+", "one email address", "admin@example.org")
KEY_TYPE = _one_of("EC256", "EC384", "RSA2048", "RSA4096", "RSA8192")
#: Go's strconv.ParseBool and time.ParseDuration. Traefik also takes a number of seconds.
BOOLEAN = _one_of("true", "false", also=("1", "t", "T", "True", "TRUE", "0", "f", "F", "False", "FALSE"))
DELAY = _matching(
    "a duration", f"[-+]?([0-9]+|({_DECIMAL}(ns|us|µs|ms|s|m|h))+)", "a number with the unit s, m or h", "90s"
)
