"""A swarm CA whose key a test has, so that it can issue an expired node certificate."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID


class Authority:
    """A test root CA that issues certificates in swarmkit's format."""

    def __init__(self) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "swarm-ca")])
        now = datetime.now(UTC)
        self._certificate = self._sign(self._name, self._key.public_key(), now, now + timedelta(days=7300), ca=True)

    def _sign(
        self, subject: x509.Name, key: ec.EllipticCurvePublicKey, begin: datetime, end: datetime, *, ca: bool
    ) -> x509.Certificate:
        return (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._name)
            .public_key(key)
            .serial_number(x509.random_serial_number())
            .not_valid_before(begin)
            .not_valid_after(end)
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
            .sign(self._key, hashes.SHA256())
        )

    def pem(self) -> str:
        return self._certificate.public_bytes(serialization.Encoding.PEM).decode()

    def key_pem(self) -> str:
        key_format = (serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return self._key.private_bytes(serialization.Encoding.PEM, *key_format).decode()

    def expired(self, cluster_id: str, node_id: str, key_file: str) -> str:
        """Return a worker certificate for the key in ``key_file`` that expired a day ago."""
        subject = x509.Name(
            [
                x509.NameAttribute(NameOID.ORGANIZATION_NAME, cluster_id),
                x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, "swarm-worker"),
                x509.NameAttribute(NameOID.COMMON_NAME, node_id),
            ]
        )
        body = "\n".join(line for line in key_file.splitlines() if line and ": " not in line)
        key = serialization.load_pem_private_key(body.encode(), password=None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)
        now = datetime.now(UTC)
        certificate = self._sign(subject, key.public_key(), now - timedelta(days=91), now - timedelta(days=1), ca=False)
        return certificate.public_bytes(serialization.Encoding.PEM).decode()
