"""How nodes recognize each other: the cluster's own certificate authority, and the TLS contexts that use it.

The authority is created when the server is initialised, and stored behind the barrier. An unsealed node issues its own
certificate, and renews it long before it expires. The authority itself does not expire (RFC 5280 section 4.1.2.5),
since nobody outside the cluster has a reason to trust it. A node's id is the only DNS name in its certificate.

An authority is replaced by a new one with the same name. The old one also signs a certificate for the new one's key
(RFC 4210 section 4.4, "new with old"). Nodes send it along with their own, so that nodes that know only the old
authority trust them. Nodes that know the new authority still trust the old one. So they need not switch all at once.
"""

from __future__ import annotations

import asyncio
import secrets
import ssl
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from ...framework.certificates import certificate, common_name, key_pem, new_key
from ...framework.errors import StoreError
from ...framework.records import dataclass
from ...framework.trust import present

LIFE = 24 * 3600.0
"""Seconds for which a node's certificate is valid."""
OVERLAP = LIFE + 3600.0
"""Minimum seconds for which the previous authority stays trusted: until its certificates with ``LIFE`` expire."""
RENEWED = LIFE / 3
"""Seconds before its expiry at which a node's certificate is renewed."""
SKEW = timedelta(hours=1)
"""Allowed difference between the clocks of two nodes."""
_NEVER = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551


@dataclass(frozen=True, slots=True)
class Credentials:
    """``authority``: whom the node trusts. ``begins`` and ``ends`` are in seconds since the epoch."""

    key: ec.EllipticCurvePrivateKey
    certificate: bytes  # PEM
    authority: bytes  # PEM
    begins: float
    ends: float

    @classmethod
    def of(cls, key: ec.EllipticCurvePrivateKey, certificate: bytes, authority: bytes) -> Self:
        """Raises ValueError if ``certificate`` is not a certificate for ``key``."""
        read = x509.load_pem_x509_certificate(certificate)
        if read.public_key() != key.public_key():
            raise ValueError("the certificate is of another key")
        valid = read.not_valid_before_utc.timestamp(), read.not_valid_after_utc.timestamp()
        return cls(key, certificate, authority, *valid)


@dataclass(slots=True)
class Authority:
    """The cluster's certificate authority. ``_before``: the previous one, while it is trusted. ``_signed``: this
    authority's key, signed by that one."""

    _key: ec.EllipticCurvePrivateKey
    _certificate: x509.Certificate
    _signed: x509.Certificate | None = None
    _before: x509.Certificate | None = None

    @classmethod
    def make(cls, now: float) -> Self:
        key = new_key()
        name = common_name(f"Caveau cluster {secrets.token_hex(4)}")
        return cls(key, _ca(name, key, key, now))

    @classmethod
    def derive(cls, root_key: bytes, now: float) -> Self:
        """Create an authority whose key is derived from the root key. All nodes with this root key trust it before they
        have agreed on one."""
        material = HKDF(hashes.SHA256(), 48, None, b"certificate authority of the cluster").derive(root_key)
        key = ec.derive_private_key(int.from_bytes(material) % (_P256_ORDER - 1) + 1, ec.SECP256R1())
        return cls(key, _ca(common_name("Caveau cluster"), key, key, now))

    def successor(self, now: float) -> Self:
        """Create a new authority, which is trusted by everyone who trusts this one."""
        key, name = new_key(), self._certificate.subject
        return type(self)(key, _ca(name, key, key, now), _ca(name, key, self._key, now), self._certificate)

    def alone(self) -> Self:
        return type(self)(self._key, self._certificate)

    def dump(self) -> bytes:
        return key_pem(self._key) + _pem(self._certificate, self._signed, self._before)

    @classmethod
    def load(cls, raw: bytes) -> Self:
        key = serialization.load_pem_private_key(raw, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise StoreError("the key of the cluster's certificate authority is of another kind")
        return cls(key, *x509.load_pem_x509_certificates(raw))

    @property
    def pem(self) -> bytes:
        return _pem(self._certificate, self._before)

    @property
    def follows(self) -> bool:
        return self._before is not None

    @property
    def begins(self) -> float:
        """From when on this authority is valid, in seconds since the epoch."""
        return self._certificate.not_valid_before_utc.timestamp()

    @property
    def since(self) -> float:
        """When this authority was created, in seconds since the epoch."""
        return self.begins + SKEW.total_seconds()

    def describe(self) -> dict[str, str]:
        told = {"fingerprint": self._certificate.fingerprint(hashes.SHA256()).hex()}
        if self._before is not None:
            told["previous_fingerprint"] = self._before.fingerprint(hashes.SHA256()).hex()
        return told

    def issue(
        self, node: str, key: ec.EllipticCurvePublicKey, now: float, life: float = LIFE, admission: str = ""
    ) -> bytes:
        """Issue a certificate for a node. Returns PEM, which includes the certificate that the previous authority has
        signed for this one, if any. ``now``: seconds since the epoch; ``admission``: see ``admission_of``."""
        attributes = [x509.NameAttribute(NameOID.COMMON_NAME, node)]
        if admission:
            attributes.append(x509.NameAttribute(NameOID.SERIAL_NUMBER, admission))
        name = x509.Name(attributes)
        ends = datetime.fromtimestamp(now + life, UTC)
        names = x509.SubjectAlternativeName([x509.DNSName(node)])
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        issued = certificate(name, self._certificate.subject, key, self._key, _begin(now), ends, names, purposes)
        return _pem(issued, self._signed)

    def credentials(self, node: str, now: float) -> Credentials:
        key = new_key()
        return Credentials.of(key, self.issue(node, key.public_key(), now), self.pem)


class TlsContexts:
    """Each new certificate gets new contexts, since OpenSSL may be using the old ones in another thread."""

    def __init__(self, protocols: Iterable[str]) -> None:
        """``protocols``: ALPN names of the protocols that this node supports."""
        self.credentials: Credentials | None = None
        self._protocols = tuple(protocols)
        self.server, self._clients = self._contexts()

    def client(self, protocol: str) -> ssl.SSLContext:
        return self._clients[protocol]

    async def use(self, credentials: Credentials) -> None:
        self.server, self._clients = await asyncio.to_thread(self._loaded, credentials)
        self.credentials = credentials

    def _contexts(self) -> tuple[ssl.SSLContext, dict[str, ssl.SSLContext]]:
        clients = {name: _context(ssl.PROTOCOL_TLS_CLIENT) for name in self._protocols}
        for name, context in clients.items():
            context.set_alpn_protocols([name])
        return _context(ssl.PROTOCOL_TLS_SERVER), clients

    def _loaded(self, credentials: Credentials) -> tuple[ssl.SSLContext, dict[str, ssl.SSLContext]]:
        server, clients = self._contexts()
        password = secrets.token_urlsafe(32)  # OpenSSL reads keys from files, so the key is encrypted there
        key = key_pem(credentials.key, serialization.BestAvailableEncryption(password.encode()))
        for context in (server, *clients.values()):
            context.load_verify_locations(cadata=credentials.authority.decode())
            present(context, key + credentials.certificate, password)
        return server, clients


def admission_of(certificate: Mapping[str, Any]) -> str:
    """Return the id of the admission for which this certificate was issued: the serial number in its subject, in the
    form of ``SSLSocket.getpeercert``. Empty if it has none."""
    subject = dict(pair for part in certificate.get("subject", ()) for pair in part)
    return str(subject.get("serialNumber", ""))


def _pem(*certificates: x509.Certificate | None) -> bytes:
    return b"".join(each.public_bytes(serialization.Encoding.PEM) for each in certificates if each is not None)


def _ca(
    name: x509.Name, key: ec.EllipticCurvePrivateKey, signer: ec.EllipticCurvePrivateKey, now: float
) -> x509.Certificate:
    return certificate(name, name, key.public_key(), signer, _begin(now), _NEVER)


def _begin(now: float) -> datetime:
    return datetime.fromtimestamp(now, UTC) - SKEW


def _context(side: int) -> ssl.SSLContext:
    context = ssl.SSLContext(side)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # peers are identified by their certificates, not by their addresses
    context.verify_mode = ssl.CERT_REQUIRED
    return context
