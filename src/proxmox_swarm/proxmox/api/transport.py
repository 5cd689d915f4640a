"""HTTPS sessions for Proxmox VE: certificate verification and timeouts."""

from __future__ import annotations

import ssl
import time
from typing import Any
from urllib.parse import urlsplit

import requests
import urllib3
from requests.adapters import HTTPAdapter
from urllib3.util import create_urllib3_context

from proxmox_swarm.common import outage

CONNECT_TIMEOUT = 5.0
#: A host probes each storage for up to ten seconds before it lists them. pveproxy times out after thirty.
ANSWER_TIMEOUT = 35.0
#: The timeout for requests that only test whether a host is reachable. A rejected login takes three seconds.
PROBE_TIMEOUT = 8.0
_INTERRUPTIONS = (requests.ConnectionError, requests.Timeout, requests.exceptions.ChunkedEncodingError)


class Session(requests.Session):
    """A session that trusts the CAs in ``verify``, or only the certificate with this ``fingerprint``."""

    def __init__(self, verify: str | bool, fingerprint: str | None = None) -> None:
        super().__init__()
        self.verify = False if fingerprint else verify
        self.trust_env = fingerprint is None
        if not self.verify:
            urllib3.disable_warnings(urllib3.exceptions.InsecureRequestWarning)
        self.mount("https://", _Adapter(bool(self.verify), fingerprint))

    def request(self, method: str | bytes, url: str | bytes, *arguments: Any, **options: Any) -> requests.Response:
        """Send a request with this session's certificate verification and timeouts. A read outlasts an outage."""
        options.setdefault("verify", self.verify)  # otherwise REQUESTS_CA_BUNDLE would override it
        is_probe = str(url).endswith("/version")
        options.setdefault("timeout", (CONNECT_TIMEOUT, PROBE_TIMEOUT if is_probe else ANSWER_TIMEOUT))
        endpoint, attempt = endpoint_of(str(url)), 0
        while True:
            started, attempt = time.monotonic(), attempt + 1
            try:
                response = super().request(method, url, *arguments, **options)
            except _INTERRUPTIONS as error:
                is_safe = method == "GET" or isinstance(error, requests.ConnectTimeout)
                if not is_safe or attempt == outage.ATTEMPTS or isinstance(error, requests.exceptions.SSLError):
                    raise
                outage.LINK.expect([endpoint])
                check = outage.LINK.check().result()
                # A probe of another host times out while that host is down.
                was_brief = endpoint in check.accepting and not (is_probe and isinstance(error, requests.ReadTimeout))
                if not (check.was_down_since(started) or (was_brief and attempt == 1)):
                    raise
            else:
                outage.LINK.responded(endpoint)
                return response


def endpoint_of(url: str) -> outage.Endpoint:
    """Return the host and the port of an API URL."""
    parts = urlsplit(url)
    return parts.hostname or "", parts.port or 8006


class _Adapter(HTTPAdapter):
    def __init__(self, verified: bool, fingerprint: str | None) -> None:
        super().__init__()
        context = create_urllib3_context(cert_reqs=ssl.CERT_REQUIRED if verified else ssl.CERT_NONE)
        # The CA of a cluster created before pve-cluster 9.1.2 has no keyUsage and is never renewed. The strict checks,
        # which are the default since Python 3.13, reject it. The chain and the host name are still verified.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._tls = {"ssl_context": context, "assert_fingerprint": fingerprint}

    def build_connection_pool_key_attributes(self, *arguments: Any, **options: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*arguments, **options)
        return host, {**pool, **self._tls}
