"""Backend URLs: keep their password out of output, and set the options that self-hosted servers need."""

from __future__ import annotations

from collections.abc import MutableMapping
from urllib.parse import parse_qsl, unquote, urlencode, urlsplit, urlunsplit

from proxmox_swarm.common.errors import CommandError

URL = "PULUMI_BACKEND_URL"
#: Read by Pulumi's PostgreSQL client where the address has no password.
PASSWORD = "PGPASSWORD"  # noqa: S105 - a name
#: Pulumi knows the first alone, everything else of PostgreSQL's takes both.
_POSTGRES = ("postgres://", "postgresql://")
#: For a store that is not AWS's: no search for credentials at a cloud's metadata address, which holds up each command for
#: seconds, and no warning for each answer without a checksum (measured with 3.259.0 and rclone).
_OWN_S3 = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_RESPONSE_CHECKSUM_VALIDATION": "when_required"}


def prepare(environment: MutableMapping[str, str]) -> None:
    """Add the variables that the configured backend needs. Raises CommandError for an invalid URL.

    Pulumi prints the whole address when a database does not answer, so the password is taken out of it.
    """
    url = environment.get(URL, "")
    if url.startswith(_POSTGRES):
        environment[URL], password = without_password(url)
        if password:
            environment[PASSWORD] = password
    elif url.startswith("file://") and "metadata=" not in url:
        # Else a kill at the wrong moment leaves an empty file, and the CLI then reads no stack at all.
        environment[URL] = f"{url}{'&' if '?' in url else '?'}metadata=skip"
    elif url.startswith("s3://") and "endpoint=" in url:
        for name, value in _OWN_S3.items():
            environment.setdefault(name, value)


def without_password(url: str) -> tuple[str, str]:
    """Split a URL into a printable URL and its password, which may be empty. Raises CommandError."""
    if not url.startswith(_POSTGRES):
        return url, ""
    try:
        parts = urlsplit(url)
        readable = parts.port is None or parts.port > 0
    except ValueError:
        readable = False
    if not readable or "@" in parts.path + parts.fragment:
        raise CommandError(
            f"the address of the PostgreSQL backend cannot be read. Write {URL}=postgres://USER@HOST/DATABASE, "
            f"and the password as {PASSWORD}"
        )
    user, at, host = parts.netloc.rpartition("@")
    name, _, password = user.partition(":")
    query = parse_qsl(parts.query, keep_blank_values=True)
    password = dict(query).get("password") or unquote(password)
    kept = urlencode([(key, value) for key, value in query if key != "password"], safe="/:")
    return urlunsplit(parts._replace(scheme="postgres", netloc=f"{name}{at}{host}", query=kept)), password
