"""A certificate authority for the nodes of a test cluster."""

import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID


class CertificateAuthority:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._certificate = self._issue("ca", self._key, x509.BasicConstraints(ca=True, path_length=0))

    def _issue(
        self, name: str, key: ec.EllipticCurvePrivateKey, constraints: x509.BasicConstraints
    ) -> x509.Certificate:
        now = datetime.now(UTC)
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        issuer = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "ca")])
        certificate = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(issuer)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - timedelta(minutes=1))
            .not_valid_after(now + timedelta(hours=1))
            .add_extension(constraints, critical=True)
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
            .sign(self._key, hashes.SHA256())
        )
        (self._directory / f"{name}.pem").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
        return certificate

    def contexts(self, node: str) -> tuple[ssl.SSLContext, ssl.SSLContext]:
        """Issue a certificate for ``node``, and return its client and server contexts."""
        key = ec.generate_private_key(ec.SECP256R1())
        self._issue(node, key, x509.BasicConstraints(ca=False, path_length=None))
        (self._directory / f"{node}.key").write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        return contexts(self._directory, node)


def contexts(directory: Path, node: str) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Return the client and server contexts for the certificate of ``node`` in the CA's directory."""
    ssl_contexts = []
    for side in (ssl.PROTOCOL_TLS_CLIENT, ssl.PROTOCOL_TLS_SERVER):
        context = ssl.SSLContext(side)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(directory / "ca.pem")
        context.load_cert_chain(directory / f"{node}.pem", directory / f"{node}.key")
        ssl_contexts.append(context)
    return ssl_contexts[0], ssl_contexts[1]
