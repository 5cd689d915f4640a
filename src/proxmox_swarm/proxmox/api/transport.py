"""HTTPS to Proxmox VE: which certificates are accepted, and how long an answer may take."""

from __future__ import annotations

import ssl
from typing import Any

import requests
import urllib3
from requests.adapters import HTTPAdapter
from urllib3.util import create_urllib3_context

CONNECT_TIMEOUT = 5.0
#: A host lists its storages only after it has tried each, for up to ten seconds. pveproxy gives up after thirty.
ANSWER_TIMEOUT = 35.0
#: For the requests that only show whether a host is there. A refusal takes three seconds.
PROBE_TIMEOUT = 8.0


class Session(requests.Session):
    """A session that trusts the authorities in ``verify``, or only the certificate with this ``fingerprint``."""

    def __init__(self, verify: str | bool, fingerprint: str | None = None) -> None:
        super().__init__()
        self.verify = False if fingerprint else verify
        self.trust_env = fingerprint is None
        if not self.verify:
            urllib3.disable_warnings(urllib3.exceptions.InsecureRequestWarning)
        self.mount("https://", _Adapter(bool(self.verify), fingerprint))

    def request(self, method: str | bytes, url: str | bytes, *arguments: Any, **options: Any) -> requests.Response:
        """Send a request, with this session's trust and timeouts."""
        options.setdefault("verify", self.verify)  # or REQUESTS_CA_BUNDLE would replace it
        is_probe = str(url).endswith("/version")
        options.setdefault("timeout", (CONNECT_TIMEOUT, PROBE_TIMEOUT if is_probe else ANSWER_TIMEOUT))
        return super().request(method, url, *arguments, **options)


class _Adapter(HTTPAdapter):
    def __init__(self, verified: bool, fingerprint: str | None) -> None:
        super().__init__()
        context = create_urllib3_context(cert_reqs=ssl.CERT_REQUIRED if verified else ssl.CERT_NONE)
        # The authority of a cluster founded before pve-cluster 9.1.2 has no keyUsage and is never renewed. The strict
        # checks, the default from Python 3.13 on, refuse it. The chain and the name are verified without them.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._tls = {"ssl_context": context, "assert_fingerprint": fingerprint}

    def build_connection_pool_key_attributes(self, *arguments: Any, **options: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*arguments, **options)
        return host, {**pool, **self._tls}
