"""The view of the swarm's own object: its settings, its root CA and its join tokens."""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.swarm.engine.view import Json, SwarmObject

_SECOND = 1_000_000_000

#: Each numeric setting's section and key in the spec, and the factor to the engine's unit (nanoseconds for durations).
SETTINGS = {
    "election_tick": ("Raft", "ElectionTick", 1),
    "heartbeat_tick": ("Raft", "HeartbeatTick", 1),
    "snapshot_interval": ("Raft", "SnapshotInterval", 1),
    "keep_old_snapshots": ("Raft", "KeepOldSnapshots", 1),
    "task_history": ("Orchestration", "TaskHistoryRetentionLimit", 1),
    "certificate_expiry": ("CAConfig", "NodeCertExpiry", _SECOND),
    "dispatcher_heartbeat": ("Dispatcher", "HeartbeatPeriod", _SECOND),
}


class SwarmInfo(SwarmObject):
    """The swarm object (``GET /swarm``). The ``with_`` methods return a copy with the spec for an update."""

    @property
    def address_pool(self) -> tuple[str, ...]:
        """The address ranges from which overlay networks get their subnets."""
        return tuple(self._list("DefaultAddrPool"))

    @property
    def subnet_size(self) -> int:
        """The prefix length of the subnets from the address pool, or 0 if the swarm does not report it."""
        return self._number("SubnetSize")

    @property
    def data_path_port(self) -> int:
        """The UDP port for overlay traffic."""
        return self._number("DataPathPort") or 4789

    @property
    def autolock(self) -> bool:
        """Whether a manager needs the unlock key after a restart."""
        return self._flag("Spec", "EncryptionConfig", "AutoLockManagers")

    @property
    def root_ca(self) -> str:
        """The root CA's certificate in PEM format. It changes at the end of a rotation."""
        return self._text("TLSInfo", "TrustRoot")

    @property
    def issuer_key(self) -> str:
        """The public key of the CA that issues node certificates. It changes at the start of a rotation."""
        return self._text("TLSInfo", "CertIssuerPublicKey")

    @property
    def is_rotating_ca(self) -> bool:
        """Whether a rotation of the root CA is in progress."""
        return self._flag("RootRotationInProgress")

    @property
    def ca_rotations(self) -> int:
        """The counter whose change starts a rotation of the root CA."""
        return self._number("Spec", "CAConfig", "ForceRotate")

    @property
    def join_tokens(self) -> Mapping[str, str]:
        """Both join tokens, under the engine's names for the roles."""
        return self._object("JoinTokens")

    def join_token(self, role: str) -> str:
        """Return the join token for managers or for workers."""
        return self.join_tokens["Manager" if role == "manager" else "Worker"]

    def setting(self, name: str) -> float:
        """Return one of the SETTINGS, or 0 if it is not set. Durations are in seconds."""
        section, key, unit = SETTINGS[name]
        value = self._number("Spec", section, key)
        return value // unit if value % unit == 0 else value / unit

    def with_setting(self, name: str, value: int) -> SwarmInfo:
        """Return a copy with one of the SETTINGS changed."""
        section, key, unit = SETTINGS[name]
        return self._with_value(section, key, value * unit)

    def with_autolock(self, *, enabled: bool) -> SwarmInfo:
        """Return a copy with autolock on or off."""
        return self._with_value("EncryptionConfig", "AutoLockManagers", enabled)

    def with_ca_rotation(self) -> SwarmInfo:
        """Return a copy that requests a new root CA."""
        return self._with_value("CAConfig", "ForceRotate", self.ca_rotations + 1)

    def with_labels(self, labels: Mapping[str, str]) -> SwarmInfo:
        """Return a copy with only these labels."""
        return self._with_section("Labels", dict(labels))

    def _with_value(self, section: str, key: str, value: object) -> SwarmInfo:
        return self._with_section(section, {**self._object("Spec", section), key: value})

    def _with_section(self, section: str, content: Json) -> SwarmInfo:
        return SwarmInfo({**self.raw, "Spec": {**self.raw_spec, section: content}})
