"""CAs outside of the server, which choose their own serial numbers and key identifiers."""

from dataclasses import dataclass, field
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.name import _ASN1Type

_BEGIN, _END = datetime(2000, 1, 1, tzinfo=UTC), datetime(2100, 1, 1, tzinfo=UTC)


def new_key():
    return ec.generate_private_key(ec.SECP256R1())


def pem(certificate) -> str:
    return certificate.public_bytes(Encoding.PEM).decode()


@dataclass(frozen=True)
class ExternalCa:
    """``printable`` encodes the name as a PrintableString instead of a UTF8String."""

    common_name: str = "External"
    key: ec.EllipticCurvePrivateKey = field(default_factory=new_key, repr=False)
    printable: bool = field(default=False, compare=False)

    @property
    def name(self):
        kind = _ASN1Type.PrintableString if self.printable else _ASN1Type.UTF8String
        return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, self.common_name, kind)])

    @property
    def key_pem(self) -> str:
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()

    @property
    def usual_key_id(self) -> bytes:
        return x509.SubjectKeyIdentifier.from_public_key(self.key.public_key()).digest

    def root(self, key_id: bytes):
        return self.sign(x509.random_serial_number(), None, ca=self, ca_key_id=key_id)

    def bundle(self, key_id: bytes) -> str:
        """Return a new self-signed certificate and the private key in PEM."""
        return pem(self.root(key_id)) + self.key_pem

    def sign(self, serial: int, key_id: bytes | None, *, expires=_END, ca=None, ca_key_id=b""):
        """Sign a leaf certificate, or one for ``ca``. ``key_id`` is its authority key identifier, if it has one."""
        subject = ca or ExternalCa("leaf")
        builder = x509.CertificateBuilder(self.name, subject.name, subject.key.public_key(), serial, _BEGIN, expires)
        builder = builder.add_extension(x509.BasicConstraints(ca is not None, None), True)
        if ca is not None:
            builder = builder.add_extension(x509.SubjectKeyIdentifier(ca_key_id), False)
        if key_id is not None:
            builder = builder.add_extension(x509.AuthorityKeyIdentifier(key_id, None, None), False)
        return builder.sign(self.key, hashes.SHA256())
