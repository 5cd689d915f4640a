"""Find the changes to values that a database's image reads only when it starts without data.

Source: docker-entrypoint.sh of docker-library/postgres, docker-library/mysql, docker-library/mongo and
MariaDB/mariadb-docker. A database is recognized by the place of its data, so images that are based on those count too.
"""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.fields import UNKNOWN
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.compose.project_files import Content
from proxmox_swarm.settings.errors import is_placeholder
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


@dataclass(frozen=True)
class _Value:
    """A variable's value. ``content`` is the text, or the versioned name of the secret or config that is its ``origin``."""

    variable: str = field(compare=False)
    origin: str
    content: str = field(repr=False)

    @property
    def in_shell(self) -> str:
        """The shell word that reads the value in the container, so that no message or argument has it."""
        return f'"$(cat "${self.variable}")"' if self.variable.endswith("_FILE") else f'"${self.variable}"'

    @property
    def is_known(self) -> bool:
        """Whether this preview knows the value."""
        return UNKNOWN not in self.content and not is_placeholder(self.content)


_Values = Mapping[str, _Value]


def _postgres(_setting: str, values: _Values) -> str:
    # The image trusts its socket. Without a terminal, \password reads standard input, and sends only a hash.
    user = values["USER"].in_shell if values["USER"].variable else "postgres"
    return (
        f'p={values["PASSWORD"].in_shell}; printf "%s\\n" "$p" "$p" | setsid psql -U {user} -d postgres -c "\\password" '
        "&& echo changed"
    )


def _mysql(setting: str, values: _Values) -> str:
    quoted = f'p=$(printf %s {values[setting].in_shell} | sed "s/[\\\\\\"]/\\\\\\\\&/g")'
    ask, root = 'read -rsp "Former password: " MYSQL_PWD', values.get("ROOT_PASSWORD")
    if setting == "ROOT_PASSWORD":
        host = values["ROOT_HOST"].in_shell if "ROOT_HOST" in values else "%"
        login, user, sql = (
            ask,
            "root",
            f'"ALTER USER IF EXISTS root@\\"%s\\" IDENTIFIED BY \\"%s\\";" localhost "$p" {host}',
        )
    elif root and "RANDOM_ROOT_PASSWORD" not in values:
        login, user = f"MYSQL_PWD={root.in_shell}", "root"
        sql = f'"ALTER USER \\"%s\\" IDENTIFIED BY \\"%s\\"" {values["USER"].in_shell}'
    else:  # The user changes its own password. Only MariaDB needs PASSWORD(), and only it reads these comments.
        login, user, sql = ask, values["USER"].in_shell, '"SET PASSWORD = /*M! PASSWORD( */ \\"%s\\" /*M! ) */"'
    client = "$(command -v mariadb || echo mysql)"
    return f'{login}; export MYSQL_PWD; {quoted}; printf {sql} "$p" | {client} -u {user} && echo changed'


def _mongo(_setting: str, values: _Values) -> str:
    return (
        f"U={values['ROOT_USERNAME'].in_shell} P={values['ROOT_PASSWORD'].in_shell} mongosh admin --quiet --eval "
        '"db.auth(process.env.U, passwordPrompt()); db.changeUserPassword(process.env.U, process.env.P)"'
    )


@dataclass(frozen=True)
class _Engine:
    """The conventions of an official image. A setting is a variable's name without its prefix and without ``_FILE``."""

    #: The prefixes of its variables, with the one that has precedence first.
    prefixes: tuple[str, ...]
    folders: tuple[str, ...]
    #: The words in an image's name that show that a mount above ``folders`` has the data.
    images: tuple[str, ...]
    #: The setting with the user of each password, or "" if the user is fixed.
    passwords: Mapping[str, str]
    names: tuple[str, ...]
    #: The shell script that gives the database the container's value of a password.
    script: Callable[[str, _Values], str]


_POSTGRES = _Engine(
    ("POSTGRES_",),
    ("/var/lib/postgresql", "/home/postgres/pgdata"),
    ("postg", "timescale", "pgvect"),
    {"PASSWORD": "USER"},
    ("USER", "DB"),
    _postgres,
)
_MYSQL = _Engine(
    ("MARIADB_", "MYSQL_"),
    ("/var/lib/mysql",),
    ("mariadb", "mysql", "percona"),
    {"ROOT_PASSWORD": "", "PASSWORD": "USER"},
    ("USER", "DATABASE"),
    _mysql,
)
_MONGO = _Engine(
    ("MONGO_INITDB_",), ("/data/db",), ("mongo",), {"ROOT_PASSWORD": "ROOT_USERNAME"}, ("ROOT_USERNAME",), _mongo
)
_ENGINES = (_POSTGRES, _MYSQL, _MONGO)


@dataclass(frozen=True)
class _Database:
    """A service, read as a server of one engine."""

    engine: _Engine
    spec: ServiceSpec

    @cached_property
    def env(self) -> dict[str, str]:
        return dict(entry.partition("=")[::2] for entry in self.spec.template.env)

    @cached_property
    def data(self) -> set[str]:
        """The keys of the mounts that keep the engine's data from one task to the next."""
        own = self.env.get("PGDATA") if self.engine is _POSTGRES else None
        is_named = any(word in self.spec.image for word in self.engine.images)
        return {
            mount.key
            for mount in mounts.of_service(self.spec)
            if not (mount.read_only or mount.per_task or mount.place() is mounts.Place.TEMPORARY)
            for folder in ([own] if own else self.engine.folders)
            if mounts.is_within(mount.target, folder) or ((is_named or own) and mounts.is_within(folder, mount.target))
        }

    @cached_property
    def values(self) -> dict[str, _Value]:
        """The value of each setting. A default has no variable."""
        found: dict[str, _Value] = {}
        for prefix in self.engine.prefixes:
            for variable, text in self.env.items():
                if variable.startswith(prefix) and text:
                    found.setdefault(variable.removeprefix(prefix).removesuffix("_FILE"), self._value(variable, text))
        if self.engine is _POSTGRES:
            user = found.setdefault("USER", _Value("", "", "postgres"))
            found.setdefault("DB", _Value("", user.origin, user.content))
        return found

    def _value(self, variable: str, text: str) -> _Value:
        if not variable.endswith("_FILE"):
            return _Value(variable, "", text)
        for kind, name, _, file in self.spec.template.references:
            if posixpath.join("/run/secrets" if kind == "secret" else "/", file) == posixpath.normpath(text):
                return _Value(variable, f"{kind} {name.rpartition('-')[0]}", name)
        return _Value(variable, f"file {text}", text)


def is_database(spec: ServiceSpec) -> bool:
    """Return whether a service stores the data of a database that this module knows."""
    return any(_Database(engine, spec).data for engine in _ENGINES)


def examine(
    spec: ServiceSpec, deployed: Collection[ServiceSpec], configs: Mapping[str, Content], stack: str = ""
) -> Iterator[Finding]:
    """Warn about the values that differ from those of the deployed service with the same data.

    Args:
        spec: The declared service, with the versioned names of its secrets and configs.
        deployed: The deployed services. A renamed service is found by its data.
        configs: The configs of the service's Docker stack.
        stack: The cluster's Pulumi stack, for the command.
    """
    for new in (_Database(engine, spec) for engine in _ENGINES):
        users = [old for other in deployed if new.data & (old := _Database(new.engine, other)).data] if new.data else []
        if users:
            old = next((one for one in users if one.spec.name == spec.name), users[0])
            yield from _changes(old.values, new, stack, passwords=not _sets_passwords(spec, configs))


def _sets_passwords(spec: ServiceSpec, configs: Mapping[str, Content]) -> bool:
    """Return whether the server runs SQL at each start. The shipped stack `storage` sets its passwords that way."""
    mounted = [name for kind, name, *_ in spec.template.references if kind == "config"]
    scripts: Iterable[bytes] = (one.data for name, one in configs.items() if any(m.startswith(name) for m in mounted))
    return any(b"--init-file" in script and b"ALTER USER" in script for script in scripts)


def _changes(old: _Values, new: _Database, stack: str, *, passwords: bool) -> Iterator[Finding]:
    engine, service = new.engine, new.spec.name
    changed = {setting: value for setting, value in new.values.items() if value != old.get(setting)}

    def is_certain(setting: str) -> bool:
        value = changed[setting]
        return value.is_known and value.origin == old.get(setting, value).origin

    def subject(setting: str) -> str:
        variable = changed[setting].variable or old[setting].variable
        return (
            f"{service}: {variable} {'changes' if is_certain(setting) else 'may change'}, but the image reads it only "
            "when it starts without data"
        )

    for setting in (name for name in engine.names if name in changed):
        if changed[setting].variable or old[setting].variable:
            yield Finding.note(
                f"{subject(setting)}, so nothing is created or renamed. Restore the value, or make the change in the "
                "database yourself"
            )
    for setting, user in engine.passwords.items() if passwords else ():
        has_user = not user or (user in new.values and not (user in changed and is_certain(user)))
        if setting in changed and has_user:
            shell = hints.command(stack, "shell", service) if stack else f"{hints.program()} shell {service}"
            script = engine.script(setting, new.values)
            yield Finding.note(
                f"{subject(setting)}, so the database keeps its former password and refuses the new one. Keep the former "
                f"password at hand, and see {manual.page('secrets#change-a-database-password')}. As soon as {service} has "
                f"restarted, run this, and deploy again if a service failed: {shell} -- bash -c {shlex.quote(script)}"
            )
