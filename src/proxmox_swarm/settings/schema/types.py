"""The value types of the settings, and :func:`key`, which declares a setting."""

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
        """The type of an optional key, None if omitted. Pydantic sees only the inner type, so it rejects ``null``."""

        def __class_getitem__(cls, kind: Any) -> Any:
            return kind


class Keys(BaseModel):
    """A mapping of settings: camelCase keys, exact types, no unknown keys."""

    model_config = ConfigDict(strict=True, extra="forbid", frozen=True, alias_generator=to_camel)

    def plain(self) -> dict[str, Any]:
        """Return all fields by name, as JSON values."""
        return self.model_dump(mode="json", warnings=False)  # the declared types exclude None; see Maybe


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
    """Declare a settings key, with the texts for error messages and for the reference.

    ``doc`` describes the key in full sentences. ``accepted`` describes the valid values in error messages, and
    ``example`` is a valid value as YAML. ``otherwise`` describes the default if its value alone is not clear.
    ``called`` is the key's name if that is not the field's name in camelCase. ``limits`` are pydantic constraints (ge,
    le, min_length, max_length).

    A default of None means "not set". Such a field is a ``Maybe``, unless :mod:`proxmox_swarm.settings.resolve` derives
    its value from other keys.
    """
    extra = {"accepted": accepted, "example": example, "otherwise": otherwise}
    options: dict[str, Any] = {"description": doc, "json_schema_extra": extra, "alias": called, **limits}
    return Field(default=default() if callable(default) else default, **options)


def _matching(kind: str) -> AfterValidator:
    return AfterValidator(partial(values.word, kind))


HostName = Annotated[str, AfterValidator(values.host_name)]
Name = Annotated[str, _matching("valid name")]
SwarmId = Annotated[str, _matching("swarm ID")]
StackName = Annotated[str, _matching("stack name")]
Datastore = Annotated[str, _matching("Proxmox VE storage name")]
Interface = Annotated[str, _matching("network interface name")]
ResourcePool = Annotated[str, _matching("Proxmox VE resource pool name")]
HaGroup = Annotated[str, _matching("Proxmox VE HA group name")]
DeviceMapping = Annotated[str, _matching("Proxmox VE resource mapping name")]
RegistryHost = Annotated[str, _matching("registry host name")]
Domain = Annotated[str, _matching("domain name")]
EngineVersion = Annotated[str, AfterValidator(values.engine_version)]
Undeclared = Annotated[str, AfterValidator(values.undeclared)]
Schedule = Annotated[str, AfterValidator(values.schedule)]
Level = Annotated[str, AfterValidator(values.level)]
User = Annotated[str, AfterValidator(values.user)]
LoginUser = Annotated[str, _matching("user name")]
Group = Annotated[str, AfterValidator(values.group)]
Dn = Annotated[str, AfterValidator(values.distinguished_name)]
Sha512 = Annotated[str, AfterValidator(values.sha512)]
Mount = Annotated[str, AfterValidator(values.mount)]
CephUser = Annotated[str, _matching("Ceph user name")]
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
Variable = Annotated[str, _matching("environment variable")]
KernelParameters = dict[
    Annotated[str, _matching("kernel parameter")], Annotated[str, BeforeValidator(values.kernel_value)]
]
KernelModule = Annotated[str, _matching("kernel module")]
UpdateWindow = Annotated[Window, PlainValidator(window)]
CpuType = Annotated[str, _matching("Proxmox VE CPU type")]
Disk = Annotated[str, _matching("Proxmox VE disk name")]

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
    "a mapping of label name to text. A name consists of letters, digits, `.`, `_` and `-`, and must not start with "
    "com.docker., io.docker., org.dockerproject. or proxmox-swarm. Quote values that look like a "
    "number, boolean or date"
)
DATASTORE = "the name of a Proxmox VE storage: at least 2 characters, starting with a letter"
DURATION = "a whole number with a unit (`90s`, `5m`, `2h`, `90d`), or a combination (`1h30m`)"
