"""Backend URLs: keep their password out of output, and set the options that self-hosted servers need."""

from __future__ import annotations

import json
from collections.abc import Mapping, MutableMapping
from contextlib import suppress
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlencode, urlsplit, urlunsplit

from proxmox_swarm.common.errors import CommandError

URL = "PULUMI_BACKEND_URL"
#: Pulumi's PostgreSQL client reads this variable if the URL has no password.
PASSWORD = "PGPASSWORD"  # noqa: S105 - a variable name
#: Pulumi accepts only the first scheme. Other PostgreSQL tools accept both.
_POSTGRES = ("postgres://", "postgresql://")
#: Variables for S3 servers other than AWS. They disable the credential lookup at the cloud metadata address, which
#: delays each command by seconds, and a warning for each response without a checksum (measured with 3.259.0 and rclone).
_SELF_HOSTED_S3 = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_RESPONSE_CHECKSUM_VALIDATION": "when_required"}
#: Pulumi uploads the whole state at every step. Only a variable turns compression on: Pulumi.yaml and the URL cannot.
GZIP = "PULUMI_DIY_BACKEND_GZIP"
#: The variables with which a user has chosen the compression, including their former names.
_COMPRESSION = (GZIP, "PULUMI_DIY_BACKEND_ZSTD", "PULUMI_SELF_MANAGED_STATE_GZIP", "PULUMI_SELF_MANAGED_STATE_ZSTD")
#: Saves one request at each start of the CLI: the search for stacks in the layout from before Pulumi 3.61.
_NO_LEGACY_SEARCH = "PULUMI_DIY_BACKEND_NO_LEGACY_WARNING"


def configured(project: Path, environment: Mapping[str, str]) -> str:
    """Return the URL that Pulumi uses, from the environment, Pulumi.yaml or the last login, or "" if there is none."""
    if url := environment.get(URL):
        return url
    from proxmox_swarm.runner.stack_settings import top_level  # see early_export

    with suppress(CommandError, OSError, AttributeError):  # Pulumi reports an invalid file
        if url := (top_level(project / "Pulumi.yaml").get("backend") or {}).get("url"):
            return str(url)
    home = environment.get("PULUMI_CREDENTIALS_PATH") or environment.get("PULUMI_HOME") or Path.home() / ".pulumi"
    with suppress(OSError, ValueError, AttributeError):
        return str(json.loads(Path(home, "credentials.json").read_text()).get("current") or "")
    return ""


def prepare(environment: MutableMapping[str, str]) -> None:
    """Add the variables that the configured backend needs. Raises CommandError for an invalid URL.

    The password is moved out of the URL, because Pulumi prints the whole URL when the database is unreachable.
    """
    url = environment.get(URL, "")
    if url.startswith(_POSTGRES):
        environment[URL], password = without_password(url)
        if password:
            environment[PASSWORD] = password
    elif url.startswith("file://") and "metadata=" not in url:
        # Without this option, a kill at the wrong moment leaves an empty file, and the CLI then cannot read any stack.
        environment[URL] = f"{url}{'&' if '?' in url else '?'}metadata=skip"
    url = configured(Path.cwd(), environment)
    if url and not url.startswith(("file://", "http://", "https://")):
        environment.setdefault(_NO_LEGACY_SEARCH, "true")
        if not any(environment.get(name) for name in _COMPRESSION):
            environment[GZIP] = "true"
    if url.startswith("s3://") and "endpoint=" in url:
        for name, value in _SELF_HOSTED_S3.items():
            environment.setdefault(name, value)


def without_password(url: str) -> tuple[str, str]:
    """Split a URL into a printable URL and its password, which may be empty. Raises CommandError."""
    if not url.startswith(_POSTGRES):
        return url, ""
    try:
        parts = urlsplit(url)
        is_valid = parts.port is None or parts.port > 0
    except ValueError:
        is_valid = False
    if not is_valid or "@" in parts.path + parts.fragment:
        raise CommandError(
            f"the URL of the PostgreSQL backend is invalid. Set {URL}=postgres://USER@HOST/DATABASE, "
            f"and put the password in {PASSWORD}"
        )
    user, at, host = parts.netloc.rpartition("@")
    name, _, password = user.partition(":")
    query = parse_qsl(parts.query, keep_blank_values=True)
    password = dict(query).get("password") or unquote(password)
    public_query = urlencode([(key, value) for key, value in query if key != "password"], safe="/:")
    return urlunsplit(parts._replace(scheme="postgres", netloc=f"{name}{at}{host}", query=public_query)), password
