"""Single values of the network: subnets, addresses, MAC addresses, URLs."""

from __future__ import annotations

import re
from ipaddress import IPv4Address, IPv4Network, ip_address, ip_network
from urllib.parse import SplitResult, urlsplit

from proxmox_swarm.settings.checks.values import is_word, refuse, text

_MAC = re.compile(r"[0-9A-F]{2}(:[0-9A-F]{2}){5}")
_PORT = re.compile(r"[1-9][0-9]{0,4}")


def subnet(value: str) -> IPv4Network:
    """An IPv4 subnet with its prefix length and no bits behind it."""
    try:
        network = ip_network(value, strict=False)
    except ValueError:
        refuse("not an address with a prefix length")
    if not isinstance(network, IPv4Network) or "/" not in value:
        refuse("not an IPv4 subnet with a prefix length")
    if str(network) != value:
        refuse(f"not written as a subnet is: {network}")
    return network


def subnets(value: object) -> list[IPv4Network]:
    """One subnet or a list of them."""
    many = value if isinstance(value, list) and value else [value]
    return [subnet(text(item)) for item in many]


def node_subnet(value: object) -> IPv4Network:
    """A subnet that nodes can be on."""
    network = subnet(text(value))
    if not 8 <= network.prefixlen <= 30:
        refuse(f"a /{network.prefixlen} does not hold a network of nodes")
    if network.is_loopback or network.is_multicast or network.is_link_local or network.is_unspecified:
        refuse("loopback, multicast and link-local ranges carry no node traffic")
    return network


def ipv4(value: object) -> IPv4Address:
    """An IPv4 address."""
    try:
        address = ip_address(text(value))
    except ValueError:
        refuse("not an IP address")
    return address if isinstance(address, IPv4Address) else refuse("not an IPv4 address")


def ip(value: str) -> str:
    """An IP address of either kind, in its usual form."""
    return str(ip_address(value)) if is_address(value) else refuse("not an IP address")


def is_address(value: str) -> bool:
    """Whether the text is an IP address."""
    try:
        ip_address(value)
    except ValueError:
        return False
    # Python takes any text for the zone of an IPv6 address, line breaks too.
    return "%" not in value or re.fullmatch(r"[A-Za-z0-9_.-]{1,15}", value.partition("%")[2]) is not None


def host_part(value: object) -> int | dict[str, int | IPv4Address]:
    """``30`` for every network, or ``{main: 30, storage: 192.168.12.77}``."""
    if isinstance(value, dict) and value:
        return {text(name): _one_host_part(item) for name, item in value.items()}
    if isinstance(value, str) and is_address(value):
        refuse("an address belongs to one network: write the last octet alone, or an address for each network")
    part = _one_host_part(value)
    return part if isinstance(part, int) else refuse("neither a last octet nor a mapping")


def _one_host_part(value: object) -> int | IPv4Address:
    if isinstance(value, bool) or not isinstance(value, (int, str)):
        refuse("neither a last octet nor an address")
    if isinstance(value, str):
        if value.isdecimal():
            refuse("write the number without quotes")
        return ipv4(value)
    if not 0 <= value <= 255:
        refuse("a last octet is 0 to 255")
    return value


def port(value: object) -> str:
    """``80`` or ``53/udp``, with its protocol."""
    number, _, protocol = str(value).partition("/")
    if isinstance(value, bool) or not (_PORT.fullmatch(number) and int(number) <= 65535):
        refuse("not a port")
    if "/" in str(value) and protocol not in ("tcp", "udp"):
        refuse("neither tcp nor udp")
    return f"{number}/{protocol or 'tcp'}"


def source(value: object) -> str:
    """A subnet or a single address, of either kind."""
    if "%" in text(value):
        refuse("a firewall rule takes no zone: remove the % and what follows")
    try:
        network = ip_network(text(value), strict=False)
    except ValueError:
        refuse("neither an address nor a subnet")
    if "/" in text(value) and str(network) != value:
        refuse(f"not written as a subnet is: {network}")
    return str(network)


def mac(value: str) -> str:
    """A unicast MAC address, in capitals with colons as Proxmox VE writes it."""
    address = value.upper().replace("-", ":")
    if not _MAC.fullmatch(address) or address == "00:00:00:00:00:00":
        refuse("not a MAC address")
    if int(address[:2], 16) & 1:
        refuse("a multicast address (the first octet is odd)")
    return address


def url(value: str) -> str:
    """An http or https URL that carries no credentials."""
    _split(value)
    return value


def repository_url(value: str) -> str:
    """The root of a package repository, which is written into a line of apt's sources and has paths appended."""
    parts = _split(value)
    if not re.fullmatch(r"[A-Za-z0-9._~%/+@:=-]*", parts.path) or "?" in value or "#" in value:
        refuse("not a plain path: it has a query, a fragment or a special character")
    root = value.rstrip("/")
    if (last := parts.path.rstrip("/").rpartition("/")[2]) in ("debian", "ubuntu", "rhel"):
        refuse(f"each node appends its own distribution: write {root.removesuffix(f'/{last}')}")
    return root


def endpoint(value: str) -> str:
    """The address of a Proxmox VE API."""
    parts = _split(value)
    if parts.scheme != "https":
        refuse("the Proxmox VE API is served over https only; plain http would send the API token in clear")
    if parts.path not in ("", "/") or parts.query or parts.fragment:
        refuse("an endpoint has no path: /api2/json is added by the program")
    return value.rstrip("/")


def ldap_uri(value: str) -> str:
    """The address of a directory's server, without what else an LDAP URL may hold."""
    scheme, _, rest = value.partition("://")
    host, _, port = rest.partition(":")
    if scheme not in ("ldap", "ldaps"):
        refuse("not an ldaps or ldap address")
    if not is_word("domain name", host) or (port and not (_PORT.fullmatch(port) and int(port) <= 65535)):
        refuse("not an address of a host alone, with its port where it has one of its own")
    return value


def mount_source(value: str) -> str:
    """What file servers have, ``nas:/export/media``; ``mon1,mon2:3300:/`` names several. An IPv6 address is in brackets."""
    servers, colon, _ = value.partition(":/")
    if not colon or value.startswith(":"):
        refuse("not a server and an absolute path")
    for server in servers.split(","):
        ssh_address(server)
    if not value.isprintable() or value != value.strip() or "\\" in value:
        refuse("no path that a line of /etc/fstab can hold")
    return value


def host_address(value: str) -> str:
    """An IPv4 address, or a DNS name in lower case."""
    if "@" in value or ":" in value:
        refuse("an IPv4 address or a name alone: the account goes into `user`, and the port into `port`")
    if re.fullmatch(r"[0-9.]+", value):
        return str(ipv4(value))
    return value.lower() if is_word("domain name", value) else refuse("not an IPv4 address or a DNS name")


def ssh_address(value: object) -> tuple[str, int]:
    """``host`` or ``host:port``; an IPv6 address is in brackets."""
    if found := re.fullmatch(r"\[([0-9A-Fa-f:.]+)\](?:(:)(.*))?", text(value)):
        host, colon, port = found[1], found[2] or "", found[3] or ""
    else:
        host, colon, port = text(value).partition(":")
    if not (is_address(host) if found else is_word("domain name", host)):
        refuse("not a host name or IP address; one of IPv6 is written in brackets")
    if colon and not (_PORT.fullmatch(port) and int(port) <= 65535):
        refuse("not a port")
    return host, int(port) if port else 22


def _split(value: str) -> SplitResult:
    try:
        parts = urlsplit(value)
        port = parts.port
    except ValueError:
        refuse("not a URL")
    if parts.scheme not in ("http", "https"):
        refuse("not an http or https URL")
    if parts.username is not None or parts.password is not None:
        refuse("credentials do not belong into a URL in settings")
    # urlsplit drops line breaks and tabs silently: they must not reach a file or a request.
    if not parts.hostname or port == 0 or any(c.isspace() or not c.isprintable() for c in value):
        refuse("not a URL with a host")
    if not re.fullmatch(r"[\w.:\[\]-]+", parts.netloc):
        refuse("not a host name or an IP address")
    if '"' in value or "\\" in value:  # apt's configuration has no escape for a quote
        refuse("a quote or a backslash: write %22 or %5C")
    return parts
