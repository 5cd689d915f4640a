"""The base provider of ``Secret`` and ``Config``. A change replaces the resource, and creates the new version first.

Pulumi creates the new version, updates the services, and then deletes the old version.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Generic, NotRequired, cast

from pulumi.dynamic import CheckFailure, CheckResult, CreateResult, DiffResult, ReadResult, UpdateResult

from proxmox_swarm.common.effects import Effect, Impact, Topic
from proxmox_swarm.providers.base import provider_run, takeover
from proxmox_swarm.providers.base.inputs import Props, S, Workload, announce, say, swarm_of
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.workarounds.wire_values import is_unknown
from proxmox_swarm.swarm.objects.versioned_names import engine_name

if TYPE_CHECKING:
    from proxmox_swarm.swarm.engine.managers import Swarm
    from proxmox_swarm.swarm.objects.secrets_configs import Kind


class Inputs(Workload[S], Generic[S]):
    """The shared inputs. ``keep`` is the number of old versions to keep. ``labels`` apply only to a new version."""

    version: S
    labels: dict[str, str]
    templating: NotRequired[str | None]
    keep: NotRequired[int]


State = Inputs[str]


class SecretOrConfigProvider(Provider[State]):
    """The base provider of secrets and configs. The content is stored only in the inputs, never in an output."""

    delete_before_replace = False
    kept_logins = ("managers",)

    kind: ClassVar[Kind]
    #: The names of the inputs with the object's name and content, and the engine's size limit in bytes (swarmkit,
    #: MaxSecretSize and MaxConfigSize).
    name: ClassVar[str]
    content: ClassVar[str]
    limit: ClassVar[int]

    def encoded(self, content: str) -> str:
        """Return the content in base64."""
        raise NotImplementedError

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Refuse in the preview a size that Docker Engine would reject, and record that this version is declared."""
        if not is_unknown(news.get("version")):
            version = self._declare_version(news)
            if takeover.is_new(self.kind, self._name(news), olds):
                takeover.look_up(news, partial(self._announce_takeover, self._name(news), version))
        content = news.get(self.content)
        if is_unknown(content):
            return CheckResult({**news}, [])
        size = len(self.encoded(str(content or "")).rstrip("=")) * 3 // 4
        return CheckResult({**news}, [CheckFailure("", reason) for reason in self.objections(self._name(news), size)])

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare, and record that the object is in the state."""
        provider_run.current.compared.add((self.kind, self._name(olds)))
        return super().on_diff(_id, olds, news)

    @classmethod
    def objections(cls, name: str, size: int) -> list[str]:
        """Return the reasons why Docker Engine would reject content of ``size`` bytes."""
        if 0 < size < cls.limit:
            return []
        problem = "is too large for Docker Engine" if size else "is empty"
        return [f"{name} {problem}: its content must have 1 to {cls.limit - 1} bytes."]

    def on_create(self, props: State) -> CreateResult:
        """Create this version, unless it exists already."""
        return CreateResult(self._declare_version(props), self._put(props))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Return the recorded outputs, unless the swarm reports that this version no longer exists."""
        from proxmox_swarm.swarm.objects import secrets_configs

        exists = secrets_configs.exists(swarm_of(props).for_refresh(), self.kind, id_)
        return ReadResult(None if exists is False else id_, dict(props))

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Create the same version if the swarm has changed, and remove old versions if ``keep`` has decreased."""
        outs = self._put(news)
        if news["keep"] < olds["keep"]:
            self._remove_old_versions(news)
        return UpdateResult(outs)

    def on_delete(self, _id: str, props: State) -> None:
        """Remove undeclared versions beyond ``keep``. If no version is declared, remove all."""
        self._remove_old_versions(props)

    def _announce_takeover(self, name: str, version: str, swarm: Swarm) -> None:
        from proxmox_swarm.swarm.objects import secrets_configs

        if secrets_configs.exists(swarm, self.kind, version):
            text = "taken over: the swarm already has this version"
            announce(Effect(self.kind.removesuffix("s"), name, Impact.CHANGE, text, Topic.TAKEOVER))

    def _name(self, props: Props) -> str:
        return str(props[self.name])

    def _remove_old_versions(self, props: State) -> None:
        from proxmox_swarm.swarm.objects import secrets_configs

        name = self._name(props)
        declared = provider_run.current.declared.versions.get((self.kind, name), {}).copy()
        remaining = secrets_configs.collect(
            swarm_of(props), self.kind, name, besides=declared, keep=max(declared.values(), default=0)
        )
        for version, reason in remaining.items():
            say(name, f"{version} is kept until the next change: {reason}")

    def _declare_version(self, props: State) -> str:
        name = engine_name(self._name(props), props["version"])
        provider_run.current.declared.versions.setdefault((self.kind, self._name(props)), {})[name] = props["keep"]
        return name

    def _put(self, props: State) -> dict[str, Any]:
        from proxmox_swarm.swarm.objects import secrets_configs

        version = secrets_configs.SecretOrConfig(
            kind=self.kind,
            name=self._name(props),
            engine_name=engine_name(self._name(props), props["version"]),
            data=self.encoded(cast(Props, props)[self.content]),
            labels=dict(props["labels"]),
            templating=props.get("templating") or "",
        )
        secrets_configs.put(swarm_of(props), version)
        return {key: value for key, value in props.items() if key != self.content}
