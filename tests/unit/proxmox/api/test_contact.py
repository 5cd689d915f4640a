"""The endpoint checks of `doctor`: a self-signed certificate, clock skew and an offline host."""

from __future__ import annotations

import datetime
import http.server
import ipaddress
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from email.utils import formatdate
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from proxmox_swarm.proxmox.api.contact import check_endpoint
from tests import golden

PEM = serialization.Encoding.PEM


def certificate(file: Path, address: str, first: int, last: int) -> Path:
    """A self-signed certificate, valid from ``first`` to ``last`` in days from now, with its key."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "pve1")])
    signed = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now + datetime.timedelta(first))
        .not_valid_after(now + datetime.timedelta(last))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))]), critical=False)
        .sign(key, hashes.SHA256())
    )
    private = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    file.write_bytes(private + signed.public_bytes(PEM))
    return file


@contextmanager
def host(pem: Path, ahead: float = 0) -> Iterator[str]:
    """An API on loopback whose clock is ``ahead`` seconds fast: without a login it answers 401, with the time."""

    class Api(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(401, "No ticket")
            self.send_header("Date", formatdate(datetime.datetime.now().timestamp() + ahead, usegmt=True))
            self.send_header("Content-Length", "0")
            self.end_headers()

    class Server(http.server.ThreadingHTTPServer):
        def handle_error(self, request: object, client_address: object) -> None:
            """Ignore the disconnects of clients that do not trust the certificate."""

    server = Server(("127.0.0.1", 0), Api)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pem)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}).start()
    try:
        yield f"https://127.0.0.1:{server.server_port}"
    finally:
        server.shutdown()
        server.server_close()


@pytest.mark.parametrize(
    ("address", "days", "ahead", "trusted", "problem", "fix"),
    [
        ("127.0.0.1", (-1, 1), 0, True, "", ""),
        ("127.0.0.1", (-1, 1), -720, True, "12", "timedatectl"),
        ("127.0.0.1", (-1, 1), 7200, True, "120", "chrony"),
        ("127.0.0.1", (-1, 1), 0, False, "self-signed", "update-ca-certificates"),
        ("127.0.0.1", (-9, -1), 0, True, "has expired", "pvecm updatecerts"),
        ("127.0.0.1", (1, 9), 0, True, "not yet valid", "timedatectl"),
        ("127.0.0.9", (-1, 1), 0, True, "not valid for '127.0.0.1'", "proxmox.endpoints"),
    ],
)
def test_certificate_and_clock_problems_are_reported_with_a_fix(
    address: str, days: tuple[int, int], ahead: int, trusted: bool, problem: str, fix: str,
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch,
) -> None:  # fmt: skip
    pem = certificate(tmp_path / "pve1.pem", address, *days)
    other = certificate(tmp_path / "other.pem", address, -1, 1)
    monkeypatch.setenv("SSL_CERT_FILE", str(pem if trusted else other))
    with host(pem, ahead) as endpoint:
        found = list(check_endpoint(endpoint))
    names = [f"API at {endpoint}", "clock of 127.0.0.1"]
    assert [finding.what for finding in found] == (names if trusted and not (ahead == 0 and problem) else names[:1])
    last = found[-1]
    assert (problem in last.problem and fix in last.fix) if problem else not last.problem, found
    if ahead:
        golden.check(last.problem)


def test_an_unreachable_endpoint_and_a_missing_ca_bundle_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as closed:
        endpoint = f"https://127.0.0.1:{closed.getsockname()[1]}"
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    (found,) = check_endpoint(endpoint)
    assert "unreachable: " in found.problem and "refused" in found.problem
    golden.check(found.fix, "127.0.0.1", "systemctl restart pveproxy")
    monkeypatch.setenv("SSL_CERT_FILE", "/no/such/bundle.pem")
    (found,) = check_endpoint(endpoint)
    assert "/no/such/bundle.pem" in found.problem
    golden.check(found.fix, "SSL_CERT_FILE")
