"""The types that settings are made of, and :func:`key`, by which each of them is declared."""

from __future__ import annotations

from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import TYPE_CHECKING, Annotated, Any, TypeAlias, TypeVar

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, PlainValidator
from pydantic.alias_generators import to_camel
from pydantic_core import PydanticUndefined

from proxmox_swarm.settings.checks import network, values
from proxmox_swarm.settings.checks.ssh_key import host_key, ssh_public_key
from proxmox_swarm.settings.checks.window import Window, window

if TYPE_CHECKING:
    Type = TypeVar("Type")
    Maybe: TypeAlias = Type | None
else:

    class Maybe:
        """A key that may be left out and is None then. To pydantic it is the type alone, so that ``null`` is refused."""

        def __class_getitem__(cls, kind: Any) -> Any:
            return kind


class Keys(BaseModel):
    """A mapping of settings: camelCase keys, exact types, no unknown keys."""

    model_config = ConfigDict(strict=True, extra="forbid", frozen=True, alias_generator=to_camel)

    def plain(self) -> dict[str, Any]:
        """All fields by name, as JSON has them."""
        return self.model_dump(mode="json", warnings=False)  # the types know nothing of None, see Maybe


def key(
    doc: str,
    accepted: str,
    *,
    default: Any = PydanticUndefined,
    example: str,
    otherwise: str = "",
    called: str | None = None,
    **limits: int,
) -> Any:
    """Declare one key: this is the only place where it has to be named, besides those that act on it.

    ``doc`` says what it does, ``accepted`` what may stand there (used in errors and in the reference), ``example`` is
    YAML, ``otherwise`` describes the default where the value alone would not tell, ``called`` is the key as it is written
    where that is not the field's name in camelCase, ``limits`` are pydantic's (ge, le, min_length, max_length).

    A default of None means "not written". The field is a ``Maybe`` then, unless :mod:`proxmox_swarm.settings.resolve` fills
    it in from other keys.
    """
    extra = {"accepted": accepted, "example": example, "otherwise": otherwise}
    options: dict[str, Any] = {"description": doc, "json_schema_extra": extra, "alias": called, **limits}
    return Field(default=default() if callable(default) else default, **options)


def _word(kind: str) -> AfterValidator:
    return AfterValidator(partial(values.word, kind))


HostName = Annotated[str, AfterValidator(values.host_name)]
Name = Annotated[str, _word("usable name")]
SwarmId = Annotated[str, _word("swarm id")]
StackName = Annotated[str, _word("name of a stack")]
Datastore = Annotated[str, _word("name of a Proxmox VE storage")]
Interface = Annotated[str, _word("name of a network interface")]
ResourcePool = Annotated[str, _word("name of a Proxmox VE resource pool")]
HaGroup = Annotated[str, _word("name of an HA group of Proxmox VE")]
DeviceMapping = Annotated[str, _word("name of a Proxmox VE resource mapping")]
RegistryHost = Annotated[str, _word("registry's host name")]
Domain = Annotated[str, _word("domain name")]
EngineVersion = Annotated[str, AfterValidator(values.engine_version)]
Undeclared = Annotated[str, AfterValidator(values.undeclared)]
Schedule = Annotated[str, AfterValidator(values.schedule)]
Level = Annotated[str, AfterValidator(values.level)]
User = Annotated[str, AfterValidator(values.user)]
LoginUser = Annotated[str, _word("user name")]
Group = Annotated[str, AfterValidator(values.group)]
Dn = Annotated[str, AfterValidator(values.distinguished_name)]
Sha512 = Annotated[str, AfterValidator(values.sha512)]
Mount = Annotated[str, AfterValidator(values.mount)]
CephUser = Annotated[str, _word("name of a Ceph user")]
MountOptions = Annotated[str, AfterValidator(values.mount_options)]
Memory = Annotated[
    float, BeforeValidator(partial(values.gib, values.IMPLAUSIBLE_MEMORY)), AfterValidator(values.memory)
]
BootSize = Annotated[int, BeforeValidator(partial(values.gib, values.IMPLAUSIBLE_BOOT))]
DataSize = Annotated[int, BeforeValidator(partial(values.gib, values.IMPLAUSIBLE_DATA))]
Deadline = Annotated[int, BeforeValidator(partial(values.duration, "1s", "1d"))]
CertificateExpiry = Annotated[int, BeforeValidator(partial(values.duration, "1h", "3650d"))]
Heartbeat = Annotated[int, BeforeValidator(partial(values.duration, "1s", "1h"))]
Labels = dict[Annotated[str, AfterValidator(values.label_name)], Annotated[str, AfterValidator(values.label_value)]]
SshKey = Annotated[str, AfterValidator(ssh_public_key)]
HostKey = Annotated[str, AfterValidator(host_key)]
Variable = Annotated[str, _word("environment variable")]
KernelParameters = dict[Annotated[str, _word("kernel parameter")], Annotated[str, BeforeValidator(values.kernel_value)]]
KernelModule = Annotated[str, _word("kernel module")]
UpdateWindow = Annotated[Window, PlainValidator(window)]
CpuType = Annotated[str, _word("CPU type of Proxmox VE")]
Disk = Annotated[str, _word("name of a disk in Proxmox VE")]

Subnets = Annotated[list[IPv4Network], PlainValidator(network.subnets)]
NodeSubnet = Annotated[IPv4Network, PlainValidator(network.node_subnet)]
Address4 = Annotated[IPv4Address, PlainValidator(network.ipv4)]
Address = Annotated[str, AfterValidator(network.ip)]
HostAddress = Annotated[str, AfterValidator(network.host_address)]
HostPart = Annotated[int | dict[str, int | IPv4Address], PlainValidator(network.host_part)]
Mac = Annotated[str, AfterValidator(network.mac)]
Url = Annotated[str, AfterValidator(network.url)]
RepositoryUrl = Annotated[str, AfterValidator(network.repository_url)]
SigningKey = Annotated[str, AfterValidator(values.signing_key)]
Endpoint = Annotated[str, AfterValidator(network.endpoint)]
Port = Annotated[str, PlainValidator(network.port)]
Source = Annotated[str, PlainValidator(network.source)]
MountSource = Annotated[str, AfterValidator(network.mount_source)]
LdapUri = Annotated[str, AfterValidator(network.ldap_uri)]
SshAddress = Annotated[tuple[str, int], PlainValidator(network.ssh_address)]

LABELS = (
    "a mapping of label to text; a label is letters, digits, `.`, `_`, `-` and does not begin with com.docker., io.docker., "
    "org.dockerproject. or proxmox-swarm.; its value is text, in quotes where YAML would read something else"
)
DATASTORE = "the name of a Proxmox VE storage, 2 characters or more, a letter first"
DURATION = "a whole number with a unit, `90s`, `5m`, `2h`, `90d`, or several, `1h30m`"
