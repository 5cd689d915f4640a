"""Build an image on a host, and copy an image between hosts."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence

from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.common.text import printable
from proxmox_swarm.host import files
from proxmox_swarm.host.script import run_with_data
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.target import Target

LOG_LINES = 30
#: A shorter word of a secret is not redacted by itself, because that would make the log unreadable.
_MIN_WORD = 6


def build(
    host: Target,
    image: str,
    context: bytes,
    *,
    dockerfile: str,
    options: Sequence[str],
    secrets: Mapping[str, bytes],
    logins: Mapping[str, str],
    timeout: float,
) -> None:
    """Build an image. ``logins`` has ``user:password`` by server. Raises HostError, with the end of the builder's log."""
    args = {
        "image": image,
        "dockerfile": dockerfile,
        "options": [*options, f"--label={files.BUILT_LABEL}=true"],
        "secrets": {name: base64.b64encode(value).decode() for name, value in secrets.items()},
        "auths": {server: {"auth": base64.b64encode(login.encode()).decode()} for server, login in logins.items()},
        "timeout": timeout,
    }
    what, connection = f"building {image}", Connection(host)
    _protect_from_pruning(connection)
    result, _ = run_with_data(connection, "image_build", args, context, what=what, timeout=2 * timeout + 60)
    if result["code"]:
        log = result["log"]
        for text in (value.decode(errors="replace").strip() for value in secrets.values()):
            words = (word for word in text.replace("=", " ").split() if len(word) >= _MIN_WORD)
            for hidden in filter(None, (text, *words)):
                log = log.replace(hidden, "[secret]")
        lines = [printable(line[:300]) for line in log.splitlines() if line.strip()][-LOG_LINES:]
        late = result["code"] == 124  # the status of `timeout`
        cause = f"the build took more than the stack's timeout of {timeout:.0f} s" if late else "the build failed"
        hint = "No service of this stack was changed."
        raise CommandFailed(what, target=str(host), cause="\n".join([cause, *lines]), hint=hint)


def copy(image: str, source: Target, target: Target) -> None:
    """Stream an image through this computer, because nodes cannot log in to each other. Raises HostError."""
    from proxmox_swarm.host.ssh.pipe import pipe

    _protect_from_pruning(Connection(target))
    sent, received = pipe(
        (source, Connection(source).command(["docker", "save", image], sudo=True)),
        (target, Connection(target).command(["docker", "load", "--quiet"], sudo=True)),
        b"",
        lambda _: None,
    )
    if sent[0] or received[0]:
        raise CommandFailed(
            f"loading {image} from {source.node}",
            target=str(target),
            cause=(sent[1] + received[2]).decode(errors="replace"),
            hint="Check the free disk space on both nodes, then run this again.",
        )


def _protect_from_pruning(connection: Connection) -> None:
    if connection.read_file(files.PRUNE_SERVICE) == files.PRUNE_ALL_TEXT.encode():
        connection.write_file(files.PRUNE_SERVICE, files.PRUNE_TEXT.encode())
        connection.check(["systemctl", "daemon-reload"], sudo=True, timeout=60)
