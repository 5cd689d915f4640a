"""The newest dated Debian cloud image, with the digest that is published beside it."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import requests
import typer
import yaml

from proxmox_swarm.cli.commands.options import say
from proxmox_swarm.cli.setup.answers import Answers
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError

FOLDER = "https://cloud.debian.org/images/cloud/trixie/"
TIMEOUT = 15.0
#: Virtual size of Debian's image for clouds, in GiB.
SIZE = 3


def choose(given: Answers) -> Any:
    """Settings of ``proxmox.image``: the answer, the lab's own, the newest, or what a person types. Raises CommandError."""
    if image := given.given("image"):
        return image
    if hints.in_lab():
        from proxmox_swarm.lab import Lab

        return yaml.safe_load(Lab().paths.settings.read_text())["proxmox"]["image"]
    try:
        return newest()
    except CommandError:
        if not given.person:
            raise
        say(f"{FOLDER} cannot be read from here. Name a cloud image that the hosts can download")
    return {
        "url": typer.prompt("Its URL", value_proc=_matching(r"https?://\S+", "an http or https URL")),
        "sha512": typer.prompt(
            "Its SHA-512", value_proc=_matching("[0-9a-fA-F]{128}", "128 hexadecimal digits")
        ).lower(),
        "size": int(typer.prompt("Its virtual size in GiB", str(SIZE), value_proc=_matching(r"[1-9]\d*", "a number"))),
    }


def _matching(pattern: str, wanted: str) -> Callable[[str], str]:
    def check(answer: str) -> str:
        if not re.fullmatch(pattern, answer.strip()):
            raise typer.BadParameter(f"that is not {wanted}")
        return answer.strip()

    return check


def newest(folder: str = FOLDER) -> dict[str, Any]:
    """Settings of ``proxmox.image``. Raises CommandError."""
    try:
        dated = re.findall(r'href="(\d{8}-\d+)/"', _read(folder))
        if not dated:
            raise ValueError("no dated folder")
        last = max(dated)
        found = re.search(
            r"^(?P<digest>[0-9a-f]{128})\s+\*?(?P<name>\S*genericcloud-amd64\S*\.qcow2)$",
            _read(f"{folder}{last}/SHA512SUMS"),
            re.MULTILINE,
        )
        if not found:
            raise ValueError(f"no image in {last}")
    except (requests.RequestException, ValueError) as error:
        raise CommandError(
            f"{folder} named no cloud image: {error}. Choose one, and give `image: {{url: …, sha512: …, size: …}}` in a "
            "file for --answers"
        ) from None
    return {"url": f"{folder}{last}/{found['name']}", "sha512": found["digest"], "size": SIZE}


def _read(url: str) -> str:
    answer = requests.get(url, timeout=TIMEOUT)
    answer.raise_for_status()
    return answer.text
