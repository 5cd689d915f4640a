"""Which certificate authorities HTTPS requests trust."""

from __future__ import annotations

import os


def ca_bundle(insecure: bool = False) -> str | bool:
    """The value for requests' ``verify``: the file that Pulumi's providers also read, else the default authorities."""
    if insecure:
        return False
    return os.environ.get("SSL_CERT_FILE") or os.environ.get("REQUESTS_CA_BUNDLE") or True
