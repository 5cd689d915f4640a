"""Generate a Compose project from a seed: files, override files, includes, base services and env files."""

from __future__ import annotations

import json
import random
from dataclasses import dataclass

VARIABLES = ["A", "B", "C", "EMPTY"]
TEXTS = ["x", "s3cret", "a b", "é", "#", " #c", "a:b", "=", "-", "'", '"', "\\", "\\n", "}", "?", "1", "{{ a }}"]
EXPRESSIONS = ["${A}", "$B ", "$A-x", "$$", "$$A", "$ ", "${EMPTY}", "${A:?a-b}", "${C:-c}", "${UNSET-a:-b}"]
WORDS = [
    "run",
    "--color",
    "#fff",
    "'a b'",
    '"a\\nb"',
    '"a\\"b"',
    "a\\ b",
    "''",
    "$$HOME",
    "`a b`",
    "$$(a b)",
    "a#b",
    "\n",
]
PORTS = [
    *("53:53/tcp", "53:53/udp", "53", 54, "80:80", "81:80", "${PORT}:82", "90-92:190-192", "91:191", "300-301"),
    *("0.0.0.0:83:83", ":84", {"target": 80, "published": "80", "mode": "host"}, {"target": 85, "name": "web"}),
    {"target": 53, "published": "53", "protocol": "udp"},
]
MOUNTS = [
    *("one:/data", "two:/data:ro", "two:/more/", "one:/copy:nocopy", "/anonymous", "/srv/a:/data", "/srv/b:/b:ro,z"),
    *("/srv/c:/c:rshared", "./data:/data", "./db/files:/files", "${FOLDER}:/var", "${UNSET:-./other}:/other"),
    *("./site:/site:ro", "./site/index:/index:ro", {"type": "volume", "source": "two", "target": "/more"}),
    {"type": "bind", "source": "site", "target": "/site", "read_only": True},
    {"type": "tmpfs", "target": "/cache", "tmpfs": {"size": "1m", "mode": 448}},
]


@dataclass
class Tagged:
    tag: str
    value: object


def as_yaml(value, indent=""):
    """Write one value on each line, so that the line of a warning identifies a key."""
    if isinstance(value, Tagged):
        return f" {value.tag}{as_yaml(value.value, indent)}"
    if isinstance(value, dict) and value:
        return "".join(f"\n{indent}{key}:{as_yaml(item, indent + '  ')}" for key, item in value.items())
    if isinstance(value, list) and value:
        return "".join(f"\n{indent}-{as_yaml(item, indent + '  ')}" for item in value)
    return f" {json.dumps(value, ensure_ascii=False)}"


class Generator(random.Random):
    def chance(self, percent):
        return self.randrange(100) < percent

    def some(self, choices, most=3):
        return self.sample(choices, self.randint(1, min(most, len(choices))))

    def text(self, depth=0):
        def part():
            if depth < 2 and self.chance(15):
                name, operator = self.choice([*VARIABLES, "UNSET"]), self.choice([":-", "-", ":+", "+"])
                return f"${{{name}{operator}{self.text(depth + 1)}}}"
            return self.choice(EXPRESSIONS if self.chance(30) else TEXTS)

        return "".join(part() for _ in range(self.randint(0, 3)))

    def definition(self, name, text):
        quote = self.choice(["", "", "'", '"'])
        if quote:
            text = text.replace("\\", "\\\\").replace(quote, f"\\{quote}") + ("\nsecond" if self.chance(10) else "")
        start = self.choice(["{}="] * 12 + ["export {}=", "{} = ", "{}: ", "  {}="]).format(name)
        return f"{start}{quote}{text if quote else text.lstrip(chr(34) + chr(39) + ' ')}{quote}" + self.choice(
            ["", "", "", " # note", " "]
        )

    def lines(self, lines):
        return self.choice(["\n", "\n", "\r\n", "\n\n# comment\n"]).join([*lines, ""])

    def pairs(self, names, *, tags):
        values = {name: self.text() if self.chance(85) else self.choice([None, 7, True]) for name in self.some(names)}
        if self.chance(50):
            return [name if value is None else f"{name}={value}" for name, value in values.items()]
        return {name: Tagged("!reset", None) if tags and self.chance(5) else value for name, value in values.items()}

    def command(self):
        if self.chance(40):
            return [self.text() for _ in range(self.randint(0, 3))] if self.chance(90) else None
        return " ".join(self.some(WORDS, 4)) + (self.choice([" && b", " 2>&1", ";"]) if self.chance(5) else "")

    def mapping(self, **choices):
        return {key: self.choice(choices[key]) for key in self.some(list(choices))}

    def service(self, name, *, tags):
        env_files = ["a.env", "b.env", {"path": "raw.env", "format": "raw"}, {"path": "no.env", "required": False}]
        rare_ports = ["127.0.0.1:5432:5432", "[::1]:5433:5432", "8000-8002:86", "80:8080"] if self.chance(10) else []
        files = ["one", "two", {"source": "one", "target": "/a"}, {"source": "two", "target": "/a", "uid": "7"}]
        networks = [None, {}, {"aliases": ["a"]}, {"aliases": ["b"]}]
        common = {
            "environment": lambda: self.pairs([*VARIABLES, "PW", "URL"], tags=tags),
            "env_file": lambda: self.some(env_files) if self.chance(70) else "a.env",
            "ports": lambda: self.some(PORTS + rare_ports),
            "volumes": lambda: self.some(MOUNTS),
            "command": self.command,
        }
        others = {
            "entrypoint": self.command,
            "labels": lambda: self.pairs(["a", "b.c", "d-e"], tags=tags),
            "sysctls": lambda: self.choice([{"net.a": 1}, ["net.a=2", "net.b=3"]]),
            "read_only": lambda: self.choice([True, False, "${YES}"]),
            "init": lambda: self.chance(50),
            "tty": lambda: self.chance(50),
            "user": lambda: self.choice(["", "1000", "${PORT}:0"]),
            "working_dir": lambda: self.choice(["", "/a", "/b"]),
            "hostname": lambda: self.choice(["h1", "h2"]),
            "cap_add": lambda: self.some(["NET_ADMIN", "SYS_TIME"]),
            "group_add": lambda: self.some(["audio", "44"]),
            "dns": lambda: self.choice(["192.0.2.1", ["192.0.2.2", "192.0.2.1"]]),
            "extra_hosts": lambda: self.choice([{"a": "192.0.2.1"}, ["a=192.0.2.2", "b:192.0.2.3"], {"c": ["::1"]}]),
            "tmpfs": lambda: self.choice(["/run", ["/run", "/t:size=2m,mode=1770"], ["/t:size=3m"]]),
            "shm_size": lambda: self.choice(["1gb", "256M", 1000000]),
            "security_opt": lambda: ["no-new-privileges:true"],
            "expose": lambda: [80],
            "restart": lambda: self.choice(["always", "no", "on-failure:2", "${UNSET:-unless-stopped}"]),
            "stop_grace_period": lambda: self.choice(["5s", "1m30s"]),
            "secrets": lambda: self.some(files),
            "configs": lambda: self.some(files),
            "networks": lambda: self.choice([self.some(["one", "two"]), self.mapping(one=networks, default=networks)]),
            "ulimits": lambda: self.mapping(nofile=[9, {"soft": 1, "hard": "${PORT}"}], memlock=[-1]),
            "logging": lambda: self.mapping(driver=["local", "syslog"], options=[{"a": "1"}, {"b": "2"}]),
            "healthcheck": lambda: self.mapping(
                test=["true", ["CMD", "a"], ["CMD-SHELL", "b $$C"]],
                retries=[1, 5],
                interval=["7s"],
                disable=[True, False],
            ),
            "mem_limit": lambda: self.choice(["64m", "1g"]),
            "deploy": lambda: self.mapping(
                replicas=[0, 1, "${ONE}"],
                labels=[self.pairs(["a", "b"], tags=tags)],
                placement=[{"constraints": self.some(["node.role == manager", "node.labels.a == b"])}],
            ),
        }
        if name in ("web", "db"):
            others["container_name"] = lambda: f"the-{name}"
            others["profiles"] = lambda: self.some(["debug", "other"], 1)
        body = {key: make() for key, make in (common | others).items() if self.chance(50 if key in common else 15)}
        if self.chance(3):
            body["network_mode"] = self.choice(["host", "host", "bridge", "none"])
        for key, value in body.items():
            if tags and isinstance(value, dict | list) and self.chance(12) and "Tagged" not in repr(value):
                body[key] = Tagged(self.choice(["!reset", "!override"]), value)
        return body

    def file(self, bases, *, first):
        """`bases` maps each service to what it may extend."""
        services = {}
        for name, choices in bases.items():
            extends = {"extends": self.choice(choices)} if choices and self.chance(50 if first else 15) else {}
            image = {"image": self.choice(["a:1", "b:${TAG:-1}"])} if first or self.chance(20) else {}
            services[name] = image | extends | self.service(name, tags=bool(extends) or not first)
        objects = {
            "volumes": {
                name: self.choice([None, {"name": f"v-{name}"}, {"labels": ["a=b"]}]) for name in ("one", "two")
            },
            "networks": {
                name: self.choice([None, {"driver": "bridge"}, {"internal": True}, {"name": f"n-{name}"}])
                for name in ("one", "two")
            },
            "secrets": {"one": {"file": "site/index"}, "two": {"file": "./a.env"}},
            "configs": {"one": {"file": "site/index"}, "two": {"content": f"c{self.text()}"}},
        }
        return {"services": services, **{kind: found for kind, found in objects.items() if first or self.chance(25)}}

    def folder(self, path):
        files = {"site/index": f"in {path}", "raw.env": self.lines([f"PW={self.text()}", "A"])}
        for name in ("a.env", "b.env"):
            names = self.some([*VARIABLES, "PW", "URL"])
            files[name] = self.lines([self.definition(name, self.text()) for name in names] + ["B"] * self.chance(10))
        lines = [self.definition(name, f"v{self.choice(TEXTS)}") for name in "AB"]
        lines += ["EMPTY=", "PORT=8080", "YES=true", "ONE=1", "FOLDER=./var"]
        optional = [self.definition("C", self.text()), f"TAG={len(path)}", "COMPOSE_PROFILES=debug, x"]
        files[".env"] = self.lines(lines + self.some(optional))
        return {path + name: text for name, text in files.items()}

    def project(self):
        """Return the text of each file by its path."""
        base = {"file": "lib/base.yaml", "service": "base"}
        main = self.file({"web": [base, "app"], "app": [base]}, first=True)
        trees = {"compose.yaml": main, "lib/base.yaml": self.file({"base": ["root"], "root": []}, first=True)}
        if self.chance(60):
            trees["compose.override.yaml"] = self.file(
                {name: [base] for name in self.some(["web", "app"])}, first=False
            )
        if self.chance(40):
            trees["part/compose.yaml"] = self.file({"db": []}, first=True)
            trees["part/more.yaml"] = self.file({"db": []}, first=False)
            entries = [
                "part/compose.yaml",
                {"path": ["part/compose.yaml", "${UNSET:-part}/more.yaml"]},
                {"path": "part/compose.yaml", "env_file": "lib/.env"},
                {"path": "part/compose.yaml", "project_directory": "lib"},
            ]
            main["include"] = self.some(entries, 2 if self.chance(20) else 1)
            if self.chance(30):
                main["services"]["db"] = self.service("db", tags=True)
        files = {path: as_yaml(tree).lstrip() + "\n" for path, tree in trees.items()}
        return files | self.folder("") | self.folder("lib/") | self.folder("part/")


def write(seed, folder):
    for name, text in Generator(seed).project().items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())
