"""Mutual TLS between nodes: the cluster's own certificate authority (CA), and the TLS contexts that use it.

The CA is created when the server is initialized, and is stored behind the barrier. An unsealed node issues its own
certificate and renews it long before it expires. The CA itself does not expire (RFC 5280 section 4.1.2.5), since
nothing outside the cluster has a reason to trust it. A node's ID is the only DNS name in its certificate.

Nodes ignore the dates of each other's certificates, because a wrong clock must not split the cluster. Only the
certificate in ``peer.json`` expires, since its key is on disk.

Rotation replaces the CA with a new one of the same name. The old CA cross-signs the new key (RFC 4210 section 4.4, "new
with old"). Nodes send that certificate along with their own, so that nodes that know only the old CA trust them. Nodes
that know the new CA still trust the old one. So the nodes need not switch at the same time.
"""

import asyncio
import secrets
import ssl
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Self

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from ...common.errors import StoreError
from ...common.records import record_class
from ...common.trust import load_certificate_chain
from ...framework.tls.certificates import certificate, common_name, key_pem, new_key

CA_KEY = "core/raft/authority"
"""The storage key of the cluster's CA."""
CERT_TTL_SECONDS = 24 * 3600.0
"""Seconds for which a node's certificate is valid."""
CA_OVERLAP_SECONDS = CERT_TTL_SECONDS + 3600.0
"""The minimum time for which the previous CA stays trusted, so that the node certificates it issued can expire."""
RENEW_BEFORE_SECONDS = CERT_TTL_SECONDS / 3
"""Seconds before its expiry at which a node's certificate is renewed."""
MAX_CLOCK_SKEW = timedelta(hours=1)
"""How far certificates are backdated. A node that joins with a larger clock skew logs a warning."""
_X509_V_FLAG_NO_CHECK_TIME = 0x200000  # the ssl module has no name for this flag of OpenSSL
_LOCKDOWN_LABEL = b"Created by a lockdown\n"  # PEM parsers skip such text (RFC 7468 section 2)
_NO_EXPIRY = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551


@record_class(frozen=True, slots=True)
class Credentials:
    """A node's TLS key and certificate, and the CA certificates that it trusts. The validity bounds are Unix times."""

    key: ec.EllipticCurvePrivateKey
    certificate: bytes  # PEM
    ca_pem: bytes  # PEM
    not_before: float
    not_after: float

    @classmethod
    def from_pem(cls, key: ec.EllipticCurvePrivateKey, certificate: bytes, ca_pem: bytes) -> Self:
        """Build credentials from a key and PEM certificates. Raises ValueError if ``certificate`` is not for
        ``key``.
        """
        parsed = x509.load_pem_x509_certificate(certificate)
        if parsed.public_key() != key.public_key():
            raise ValueError("the certificate does not match the key")
        valid = parsed.not_valid_before_utc.timestamp(), parsed.not_valid_after_utc.timestamp()
        return cls(key, certificate, ca_pem, *valid)


@record_class(slots=True)
class ClusterCa:
    """The cluster's certificate authority.

    After a rotation, ``_previous`` is the old CA certificate for as long as it is trusted, and ``_cross_signed`` is the
    certificate that the old CA issued for this CA's key.
    """

    _key: ec.EllipticCurvePrivateKey
    _certificate: x509.Certificate
    _cross_signed: x509.Certificate | None = None
    _previous: x509.Certificate | None = None
    is_from_lockdown: bool = False  # so the key of the previous CA has leaked

    @classmethod
    def generate(cls, now: float) -> Self:
        key = new_key()
        name = common_name(f"Caveau cluster {secrets.token_hex(4)}")
        return cls(key, _build_ca_certificate(name, key, key, now))

    @classmethod
    def derive(cls, root_key: bytes, now: float) -> Self:
        """Create a CA whose key is derived from the root key, so that all nodes with that root key trust it without
        coordination.
        """
        material = HKDF(hashes.SHA256(), 48, None, b"certificate authority of the cluster").derive(root_key)
        key = ec.derive_private_key(int.from_bytes(material) % (_P256_ORDER - 1) + 1, ec.SECP256R1())
        return cls(key, _build_ca_certificate(common_name("Caveau cluster"), key, key, now))

    def create_successor(self, now: float) -> Self:
        """Create the next CA, cross-signed by this one so that nodes that trust this one also trust it."""
        key, name = new_key(), self._certificate.subject
        return type(self)(
            key,
            _build_ca_certificate(name, key, key, now),
            _build_ca_certificate(name, key, self._key, now),
            self._certificate,
        )

    def without_previous(self) -> Self:
        """Return this CA without the previous one, which ends the trust in it."""
        return type(self)(self._key, self._certificate, is_from_lockdown=self.is_from_lockdown)

    def dump(self) -> bytes:
        """Serialize the private key and the certificates as PEM."""
        label = _LOCKDOWN_LABEL if self.is_from_lockdown else b""
        return label + key_pem(self._key) + _pem(self._certificate, self._cross_signed, self._previous)

    @classmethod
    def load(cls, raw: bytes) -> Self:
        """Load the CA from its private key and certificates in PEM. Raises StoreError if the key is not an EC key."""
        key = serialization.load_pem_private_key(raw, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise StoreError("the cluster CA has an unsupported key type")
        own, *others = x509.load_pem_x509_certificates(raw)
        cross_signed, previous = others or (None, None)
        return cls(key, own, cross_signed, previous, raw.startswith(_LOCKDOWN_LABEL))

    @property
    def pem(self) -> bytes:
        """The trust bundle: this CA's certificate, and the previous one while it is still trusted."""
        return _pem(self._certificate, self._previous)

    @property
    def has_previous(self) -> bool:
        return self._previous is not None

    @property
    def not_before(self) -> float:
        """The Unix time from which this CA is valid."""
        return self._certificate.not_valid_before_utc.timestamp()

    @property
    def created_at(self) -> float:
        """The Unix time at which this CA was created."""
        return self.not_before + MAX_CLOCK_SKEW.total_seconds()

    def describe(self) -> dict[str, str]:
        """Return the SHA-256 fingerprints of this CA and, if it is still trusted, the previous one."""
        fingerprints = {"fingerprint": self._certificate.fingerprint(hashes.SHA256()).hex()}
        if self._previous is not None:
            fingerprints["previous_fingerprint"] = self._previous.fingerprint(hashes.SHA256()).hex()
        return fingerprints

    def issue(
        self,
        node: str,
        key: ec.EllipticCurvePublicKey,
        now: float,
        ttl: float = CERT_TTL_SECONDS,
        admission: str = "",
        disk_id: str = "",
    ) -> bytes:
        """Issue a node certificate that is valid for ``ttl`` seconds from the Unix time ``now``.

        Returns PEM, followed by the cross-signed CA certificate if there is one. For ``admission``, see
        ``get_admission_id``.
        """
        attributes = [x509.NameAttribute(NameOID.COMMON_NAME, node)]
        if admission:
            attributes.append(x509.NameAttribute(NameOID.SERIAL_NUMBER, admission))
        if disk_id:
            attributes.append(x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, disk_id))
        name = x509.Name(attributes)
        not_after = datetime.fromtimestamp(now + ttl, UTC)
        names = x509.SubjectAlternativeName([x509.DNSName(node)])
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        issued = certificate(
            name, self._certificate.subject, key, self._key, _not_before(now), not_after, names, purposes
        )
        return _pem(issued, self._cross_signed)

    def issue_credentials(self, node: str, now: float, disk_id: str = "") -> Credentials:
        key = new_key()
        return Credentials.from_pem(key, self.issue(node, key.public_key(), now, disk_id=disk_id), self.pem)

    def has_issued(self, der: bytes) -> bool:
        """Return whether a certificate is from this CA, rather than from the previous one."""
        try:
            x509.load_der_x509_certificate(der).verify_directly_issued_by(self._certificate)
        except ValueError, InvalidSignature:
            return False
        return True


class TlsContexts:
    """The server and client TLS contexts of the cluster port.

    Each new certificate gets new contexts, because OpenSSL may be using the old ones in another thread.
    """

    def __init__(self, protocols: Iterable[str]) -> None:
        """Create contexts without a certificate. ``protocols`` are the ALPN names that this node supports."""
        self.credentials: Credentials | None = None
        self._protocols = tuple(protocols)
        self.server, self._clients = self._create_contexts()

    def client(self, protocol: str) -> ssl.SSLContext:
        """Return the client context that negotiates the ALPN ``protocol``."""
        return self._clients[protocol]

    async def set_credentials(self, credentials: Credentials) -> None:
        self.server, self._clients = await asyncio.to_thread(self._load_contexts, credentials)
        self.credentials = credentials

    def _create_contexts(self) -> tuple[ssl.SSLContext, dict[str, ssl.SSLContext]]:
        clients = {name: _create_context(ssl.PROTOCOL_TLS_CLIENT) for name in self._protocols}
        for name, context in clients.items():
            context.set_alpn_protocols([name])
        return _create_context(ssl.PROTOCOL_TLS_SERVER), clients

    def _load_contexts(self, credentials: Credentials) -> tuple[ssl.SSLContext, dict[str, ssl.SSLContext]]:
        server, clients = self._create_contexts()
        password = secrets.token_urlsafe(32)  # OpenSSL reads keys from files, so the key is encrypted there
        key = key_pem(credentials.key, serialization.BestAvailableEncryption(password.encode()))
        for context in (server, *clients.values()):
            context.load_verify_locations(cadata=credentials.ca_pem.decode())
            load_certificate_chain(context, key + credentials.certificate, password)
        return server, clients


def peer_certificate(transport: asyncio.BaseTransport) -> bytes:
    """Return the peer's certificate as DER. The connection must still be open."""
    der: bytes = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
    return der


def get_admission_id(certificate: Mapping[str, Any]) -> str:
    """Return the admission ID (see ``MemberRecord``) in a certificate from ``SSLSocket.getpeercert``, or "" if it has
    none.

    The ID is stored as the subject's serial number.
    """
    subject = dict(pair for part in certificate.get("subject", ()) for pair in part)
    return str(subject.get("serialNumber", ""))


def is_expired_peer_certificate(certificate: Mapping[str, Any], now: float) -> bool:
    """Return whether a certificate from ``SSLSocket.getpeercert`` is that of a ``peer.json``, and has expired."""
    not_before, not_after = (ssl.cert_time_to_seconds(certificate[name]) for name in ("notBefore", "notAfter"))
    return not_after - not_before > 2 * CERT_TTL_SECONDS and not_after <= now


def _pem(*certificates: x509.Certificate | None) -> bytes:
    return b"".join(cert.public_bytes(serialization.Encoding.PEM) for cert in certificates if cert is not None)


def _build_ca_certificate(
    name: x509.Name, key: ec.EllipticCurvePrivateKey, signer: ec.EllipticCurvePrivateKey, now: float
) -> x509.Certificate:
    return certificate(name, name, key.public_key(), signer, _not_before(now), _NO_EXPIRY)


def _not_before(now: float) -> datetime:
    """Return the start of a certificate's validity, backdated to allow for clock skew."""
    return datetime.fromtimestamp(now, UTC) - MAX_CLOCK_SKEW


def _create_context(side: int) -> ssl.SSLContext:
    """Create a TLS 1.3 context that requires a peer certificate."""
    context = ssl.SSLContext(side)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # peers are identified by their certificates, not by their addresses
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= _X509_V_FLAG_NO_CHECK_TIME
    return context
