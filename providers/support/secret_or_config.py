"""What ``Secret`` and ``Config`` share: a change replaces them, the new one first, so that services can go over to it.

The order is Pulumi's: the new version is made, the services are updated, the old version is deleted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Generic, NotRequired, cast

from pulumi.dynamic import CheckFailure, CheckResult, CreateResult, ReadResult, UpdateResult

from proxmox_swarm.providers.support.base import Props, Provider, S, Workload, say, swarm_of
from proxmox_swarm.providers.workarounds import declared_now
from proxmox_swarm.providers.workarounds.wire_values import is_unknown
from proxmox_swarm.swarm.objects.versioned_names import engine_name

if TYPE_CHECKING:
    from proxmox_swarm.swarm.objects.secrets_configs import Kind


class Inputs(Workload[S], Generic[S]):
    """``keep`` is how many old versions stay. ``labels`` are set when a version is created, and are not compared."""

    version: S
    labels: dict[str, str]
    templating: NotRequired[str | None]
    keep: NotRequired[int]


State = Inputs[str]


class SecretOrConfigProvider(Provider[State]):
    """Base of both. The content stays among the inputs, where Pulumi keeps it; no output holds it."""

    delete_before_replace = False

    kind: ClassVar[Kind]
    #: The inputs with its name and its content, and the bytes that the engine takes (swarmkit, MaxSecretSize, MaxConfigSize).
    name: ClassVar[str]
    content: ClassVar[str]
    limit: ClassVar[int]

    def encoded(self, content: str) -> str:
        """The content in base64."""
        raise NotImplementedError

    def check(self, _olds: State, news: State) -> CheckResult:
        """Refuse, in preview, what the engine would; and remember that this version is wanted."""
        if not is_unknown(news.get("version")):
            self._want(news)
        content = news.get(self.content)
        if is_unknown(content):
            return CheckResult({**news}, [])
        size = len(self.encoded(str(content or "")).rstrip("=")) * 3 // 4
        return CheckResult({**news}, [CheckFailure("", reason) for reason in self.objections(self._name(news), size)])

    @classmethod
    def objections(cls, name: str, size: int) -> list[str]:
        """Why the engine would refuse a content of so many bytes."""
        if 0 < size < cls.limit:
            return []
        what = "more than the engine takes" if size else "no content"
        return [f"{name} has {what}: declare 1 to {cls.limit - 1} bytes."]

    def create(self, props: State) -> CreateResult:
        """Make this version, or find it made."""
        return CreateResult(self._want(props), self._put(props))

    def read(self, id_: str, props: State) -> ReadResult:
        """What was recorded, unless the swarm says that it has no such version any more."""
        from proxmox_swarm.swarm.objects import secrets_configs

        there = secrets_configs.exists(swarm_of(props), self.kind, id_)
        return ReadResult(None if there is False else id_, dict(props))

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Have the same version in another swarm, or fewer old ones."""
        outs = self._put(news)
        if news["keep"] < olds["keep"]:
            self._collect(news)
        return UpdateResult(outs)

    def delete(self, _id: str, props: State) -> None:
        """Remove undeclared versions beyond ``keep``. If no version is declared, remove all."""
        self._collect(props)

    def _name(self, props: Props) -> str:
        return str(props[self.name])

    def _collect(self, props: State) -> None:
        from proxmox_swarm.swarm.objects import secrets_configs

        name = self._name(props)
        wanted = declared_now.run.versions.get((self.kind, name), {}).copy()
        left = secrets_configs.collect(
            swarm_of(props), self.kind, name, besides=wanted, keep=max(wanted.values(), default=0)
        )
        for version, reason in left.items():
            say(name, f"{version} is left until the next change: {reason}")

    def _want(self, props: State) -> str:
        name = engine_name(self._name(props), props["version"])
        declared_now.run.versions.setdefault((self.kind, self._name(props)), {})[name] = props["keep"]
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
