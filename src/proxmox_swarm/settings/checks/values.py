"""Single values: each check gives the value as the program uses it, or refuses it with the reason."""

from __future__ import annotations

import re
from typing import NoReturn

from pydantic_core import PydanticCustomError

RESERVED_LABELS = ("com.docker.", "io.docker.", "org.dockerproject.", "proxmox-swarm.")
"""Label namespaces that Docker keeps for itself (docs.docker.com, "Docker object labels"), and ours."""

#: The least numbers without a unit that are taken for MiB by mistake: of memory, a boot disk and a data disk.
IMPLAUSIBLE_MEMORY, IMPLAUSIBLE_BOOT, IMPLAUSIBLE_DATA = 500, 4096, 10240

_DNS_LABEL = r"[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
# RFC 4514, less what SSSD would read as more than a name.
_RDN = r"[A-Za-z0-9.-]+=(\\.|[^,\\?\r\n])+"
_WORDS = {
    "host name (RFC 1123)": r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?",
    "usable name": r"[A-Za-z0-9][A-Za-z0-9_-]{0,62}",
    "name of a Proxmox VE storage": r"[A-Za-z][A-Za-z0-9._-]*[A-Za-z0-9]",
    "name of an HA group of Proxmox VE": r"[A-Za-z][A-Za-z0-9_-]*[A-Za-z0-9]",
    "name of a Proxmox VE resource mapping": r"[A-Za-z][A-Za-z0-9_-]+",
    "name of a Proxmox VE resource pool": r"[A-Za-z0-9_.-]+(/[A-Za-z0-9_.-]+){0,2}",
    "name of a network interface": r"[A-Za-z][A-Za-z0-9_.-]{0,14}",
    "kernel parameter": r"[a-z][A-Za-z0-9_-]*(\.[A-Za-z0-9_-]+)+",
    "kernel module": r"[A-Za-z0-9][A-Za-z0-9_-]*",
    "CPU type of Proxmox VE": r"[A-Za-z0-9][A-Za-z0-9._-]*",
    "name of a disk in Proxmox VE": r"(scsi|virtio|sata|ide)[0-9]{1,2}|unused[0-9]{1,3}",
    "name of a stack": r"[a-z0-9][a-z0-9_-]{0,39}",
    "swarm id": r"[a-z0-9]{25}",
    "environment variable": r"[A-Za-z_][A-Za-z0-9_]*",
    "user name": r"[a-z_][a-z0-9_-]{0,31}",
    "name of a Ceph user": r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}",
    "name of a group": r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}",
    "distinguished name": rf"{_RDN}(, ?{_RDN})*",
    "domain name": rf"(?=.{{1,253}}\Z){_DNS_LABEL}(\.{_DNS_LABEL})*",
    "registry's host name": rf"(?=.{{1,253}}(:|\Z)){_DNS_LABEL}(\.{_DNS_LABEL})*(:[0-9]{{1,5}})?",
    "SHA-512 digest": r"[0-9A-Fa-f]{128}",
    "absolute path without . and .. and special characters": r"(/[A-Za-z0-9][A-Za-z0-9._-]*)+",
}
# swarmkit's constraint parser takes these characters in a label's name (manager/constraint/constraint.go).
_LABEL_NAME = re.compile(r"[A-Za-z0-9_.-]{1,253}")
# What a date without quotes becomes: Go's way to print a time (Pulumi reads stack files with it), or an RFC 3339 one.
_SIZE = re.compile(r"(?P<number>\d{1,12}(?:\.\d+)?) ?(?P<unit>[mMgGtT])i?[bB]?")
_DATE = re.compile(r"(?P<day>[0-9]{4}-[0-9]{2}-[0-9]{2})( [0-9:.]+ [+-][0-9]{4} \S+|T00:00:00Z)")
_ENGINE_VERSION = re.compile(r"[0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4}")
_SIGNING_KEY = re.compile(
    r"-----BEGIN PGP PUBLIC KEY BLOCK-----\n([A-Za-z]+: .*\n)*\n([A-Za-z0-9+/=]+\n)+-----END PGP PUBLIC KEY BLOCK-----\n"
)
_DURATION = re.compile(r"(?:([0-9]{1,9})d)?(?:([0-9]{1,9})h)?(?:([0-9]{1,9})m)?(?:([0-9]{1,9})s)?")
_SYSTEM_TREE = re.compile(r"/(bin|boot|dev|etc|lib|lib64|proc|root|run|sbin|sys|tmp|usr)(/.*)?")
_SHARED_PARENT = re.compile(r"/(home|media|mnt|opt|srv|var|var/(lib|log|cache|tmp))")
_DOCKER_ROOT = re.compile(r"/var/lib/docker(/.*)?")


def refuse(why: str) -> NoReturn:
    """Refuse the value that is being validated, with the reason."""
    raise PydanticCustomError("refused", "{why}", {"why": why})


def text(value: object) -> str:
    """The value where it is text."""
    return value if isinstance(value, str) else refuse("not text")


def is_word(kind: str, value: str) -> bool:
    """Whether the whole text is one of a kind, a key of the table above."""
    return re.fullmatch(_WORDS[kind], value) is not None


def word(kind: str, value: str) -> str:
    """The value where it is one of a kind."""
    return value if is_word(kind, value) else refuse(f"not {'an' if kind[0] in 'ae' else 'a'} {kind}")


def host_name(value: str) -> str:
    """A lower-case host name of one label."""
    if is_word("host name (RFC 1123)", value.lower()) and value != value.lower():
        refuse(f"host names are compared without case: write {value.lower()}")
    return word("host name (RFC 1123)", value)


def engine_version(value: str) -> str:
    """A version of the engine, all three numbers of it: less would install another one tomorrow."""
    if _ENGINE_VERSION.fullmatch(value):
        return value
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", value):
        refuse("an engine version has three numbers")
    refuse("write the engine's own version, not a package's" if value[:1].isdigit() else "not an engine version")


def signing_key(value: str) -> str:
    """One armored OpenPGP public key block (RFC 4880, 6.2) and nothing else."""
    if "PRIVATE KEY" in value:
        refuse("this is a PRIVATE key: remove it from the file, and use the output of `gpg --armor --export`")
    block = "\n".join(line.strip() for line in value.strip().splitlines()) + "\n"
    return (
        block if _SIGNING_KEY.fullmatch(block) else refuse("not one complete armored public key, with its line breaks")
    )


def kernel_value(value: object) -> str:
    """A kernel parameter's value, as /proc/sys has it: a number, or several."""
    words = str(value).split() if isinstance(value, int | str) and not isinstance(value, bool) else []
    if not words or not "".join(words).isprintable():
        refuse("not a whole number or text")
    return " ".join(words)


def undeclared(value: str) -> str:
    """What to do about nodes that this stack does not manage."""
    return value if value in ("report", "remove") else refuse("not an accepted value")


def mount_options(value: str) -> str:
    """Options of a mount as one text, whatever is in it but a line's end; a backslash there would join the next line."""
    if not value.isprintable() or value != value.strip() or "\\" in value:
        refuse("not options as /etc/fstab has them")
    if "bg" in value.split(","):
        refuse("bg would report a mount that is not there yet: containers wait for the server without it")
    return value


def schedule(value: str) -> str:
    """How often something is done, in a word that systemd knows too."""
    return value if value in ("daily", "weekly", "monthly") else refuse("not an accepted value")


def level(value: str) -> str:
    """How strict a rule is."""
    return value if value in ("off", "advise", "refuse") else refuse("not an accepted value")


def user(value: str) -> str:
    """A Linux account that is not root."""
    if value == "root":
        refuse("nodes are reached by an account of their own, with sudo")
    return word("user name", value)


def group(value: str) -> str:
    """A group of people, by its name alone."""
    if "=" in value:
        refuse("a group's name alone, without cn= and what follows")
    return word("name of a group", value)


def distinguished_name(value: str) -> str:
    """An entry of an LDAP directory: ``dc=example,dc=org``."""
    return word("distinguished name", value) if value.isprintable() else refuse("it has a control character")


def sha512(value: str) -> str:
    """A digest, in lower case."""
    return word("SHA-512 digest", value).lower()


def duration(least: str, most: str, value: object) -> int:
    """``90s``, ``5m``, ``1h30m``, ``90d`` in seconds, from ``least`` to ``most``, which are written the same way."""
    if isinstance(value, int) and not isinstance(value, bool):
        refuse(f'a number without a unit: write "{value}s" or "{value}m"')
    total = _seconds(value) if isinstance(value, str) else None
    if total is None:
        refuse("not a duration")
    if total < (_seconds(least) or 0):
        refuse(f"below {least}")
    if total > (_seconds(most) or 0):
        refuse(f"above {most}")
    return total


def _seconds(value: str) -> int | None:
    match = _DURATION.fullmatch(value)
    if match is None or not value:
        return None
    days, hours, minutes, seconds = (int(part or 0) for part in match.groups())
    return ((days * 24 + hours) * 60 + minutes) * 60 + seconds


def gib(implausible: int, value: object) -> object:
    """A size as Docker writes it, ``8G`` or ``512M``, as a number of GiB; all else as it is.

    From ``implausible`` on a number needs its unit: Proxmox VE shows sizes in MiB, and people copy them.
    """
    if isinstance(value, int | float) and implausible <= value <= 1 << 20:
        refuse(f"a number without a unit is GiB. Did you mean {value}M? So large a size needs its unit")
    found = _SIZE.fullmatch(value) if isinstance(value, str) else None
    if found is None:
        return value
    size = float(found["number"]) * {"m": 1 / 1024, "g": 1, "t": 1024}[found["unit"].lower()]
    return int(size) if size == int(size) else size


def memory(value: float) -> float:
    """Memory in GiB."""
    if not 0.25 <= value <= 4096:
        refuse("out of range")
    if value * 1024 != int(value * 1024):
        refuse("not a whole number of MiB")
    return value


def label_name(value: str) -> str:
    """The name of a node's or swarm's label."""
    if not _LABEL_NAME.fullmatch(value):
        refuse("a placement constraint could not name this label")
    for prefix in RESERVED_LABELS:
        if f"{value.lower()}.".startswith(prefix):
            refuse(f"labels that begin with {prefix} are reserved")
    return value


def label_value(value: str) -> str:
    """The value of a label: any text that is not the remains of a YAML date."""
    date = _DATE.fullmatch(value)
    if date is not None:
        refuse(f'YAML read a date here: write "{date["day"]}" in quotes')
    return value


def mount(value: str) -> str:
    """Where a data disk may be mounted."""
    word("absolute path without . and .. and special characters", value)
    if _SYSTEM_TREE.fullmatch(value) or _SHARED_PARENT.fullmatch(value):
        refuse("a file system mounted there would hide the system's own files")
    if _DOCKER_ROOT.fullmatch(value):
        refuse("Docker's own directory: it holds the node's swarm identity, which belongs to the machine")
    return value
