"""Builds and signs certificate revocation lists (RFC 5280, section 5)."""

import re
from collections.abc import Iterable, Sequence

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from ...common.records import record_class
from . import der, signature_algorithms
from .aia import distribution_points
from .authorities import Issuer
from .keypairs import PrivateKey
from .lenient_der import CRL_ISSUER_FIELD, OriginalName, load_crl, with_fields
from .pem import encode
from .signature_algorithms import Algorithm
from .x509_extensions import Extensions, extension_list

REASONS = {
    1: x509.ReasonFlags.key_compromise, 3: x509.ReasonFlags.affiliation_changed, 4: x509.ReasonFlags.superseded,
    5: x509.ReasonFlags.cessation_of_operation, 9: x509.ReasonFlags.privilege_withdrawn,
}  # fmt: skip
"""Reasons for revoking a certificate by their codes (RFC 5280, section 5.3.1). 0 means unspecified, and is left out."""

INDEX_NAME = re.compile(rf"[0-9a-f-]+\.[0-9]{{1,10}}(?:\.[{''.join(map(str, REASONS))}])?")
"""The last segment of ``Revocation.index_key``. Listing does not authenticate names, so one may be damaged."""

_ENTRIES_PER_CHUNK = 1000
"""The builder holds the GIL while it encodes a CRL: 72 ms for 100,000 entries. Larger CRLs are encoded in chunks."""

_BACKDATE_SECONDS = 30
"""CRLs are backdated by this many seconds, like certificates. A client with a slow clock would reject a CRL that is not
yet valid, and with it every certificate."""


@record_class(frozen=True, slots=True)
class CrlContents:
    """The contents of a CRL.

    Times are in seconds since the epoch. ``base`` is the number of the base CRL for a delta CRL, or -1 for a complete
    CRL. ``deltas`` are the URLs of delta CRLs, and ``extensions`` are additional CRL extensions.
    """

    number: int
    built_at: float
    next_update: float
    entries: Sequence[x509.RevokedCertificate]
    base: int = -1
    deltas: Sequence[str] = ()
    extensions: Extensions = ()


def sign(contents: CrlContents, issuer: Issuer, key: PrivateKey, algorithm: Algorithm) -> bytes:
    """Build and sign a CRL, and return it in DER. Call this in a thread, because large CRLs take long."""
    extensions: list[tuple[x509.ExtensionType, bool]] = [
        (x509.AuthorityKeyIdentifier(issuer.key_identifier, None, None), False),
        (x509.CRLNumber(contents.number), False),
    ]
    if contents.base >= 0:
        extensions.append((x509.DeltaCRLIndicator(contents.base), True))
    elif contents.deltas:
        extensions.append((x509.FreshestCRL(distribution_points(contents.deltas)), False))

    def chunk_builder(start: int, crl_extensions: Extensions) -> x509.CertificateRevocationListBuilder:
        return x509.CertificateRevocationListBuilder(
            issuer_name=issuer.subject,
            last_update=der.utc_datetime(contents.built_at - _BACKDATE_SECONDS),
            next_update=der.utc_datetime(contents.next_update),
            extensions=extension_list(crl_extensions),
            revoked_certificates=list(contents.entries[start : start + _ENTRIES_PER_CHUNK]),
        )

    first_chunk = signature_algorithms.sign(chunk_builder(0, [*extensions, *contents.extensions]), key, algorithm)
    if isinstance(issuer.subject, OriginalName):
        content = with_fields(der.signed_content(first_chunk), {CRL_ISSUER_FIELD: issuer.subject.public_bytes()})
        first_chunk = signature_algorithms.sign_amended(first_chunk, content, key, algorithm)
    if len(contents.entries) <= _ENTRIES_PER_CHUNK:
        return first_chunk
    # The builder encodes entries only as part of a signed CRL. So each chunk becomes a CRL of its own, signed with a
    # throwaway key, because the issuer's key may be slow or external. The entries of all chunks then replace those of
    # ``first_chunk``, which has the right signature algorithm, and the result is signed again.
    throwaway_key = Ed25519PrivateKey.generate()
    chunks = (
        signature_algorithms.sign(
            chunk_builder(start, extensions), throwaway_key, signature_algorithms.algorithm(throwaway_key)
        )
        for start in range(0, len(contents.entries), _ENTRIES_PER_CHUNK)
    )
    return signature_algorithms.sign_amended(first_chunk, der.tbs_with_entries(first_chunk, chunks), key, algorithm)


def revoked_certificate(serial: int, revoked_at: float, extensions: Extensions = ()) -> x509.RevokedCertificate:
    """Build a CRL entry. ``revoked_at`` is in seconds since the epoch; a time before 1950 becomes 1950.

    The builder's constructor, unlike its setters, accepts the serial numbers of nonconforming certificates, such as 0.
    """
    date = max(der.utc_datetime(revoked_at), der.EARLIEST_UTC_TIME)
    return x509.RevokedCertificateBuilder(serial, date, extension_list(extensions)).build()


def build_entry(name: str) -> x509.RevokedCertificate:
    """Build the CRL entry for a stored revocation. ``name`` is the last segment of ``Revocation.index_key``."""
    serial, time, *reason = name.split(".")
    extensions = [(x509.CRLReason(REASONS[int(code)]), False) for code in reason]
    return revoked_certificate(_parse_serial(serial), int(time), extensions)


def revocations_missing_from(base_crl: bytes, names: Iterable[str]) -> list[str]:
    """Return the revocations in ``names`` (see ``build_entry``) that ``base_crl`` lacks."""
    listed_serials = {revoked.serial_number for revoked in load_crl(base_crl)}
    return [name for name in names if _parse_serial(name.split(".")[0]) not in listed_serials]


def _parse_serial(serial: str) -> int:
    return int(serial.replace("-", ""), 16)


def pem(der: bytes) -> str:
    """Convert a CRL to PEM, without a line break at the end, as in responses."""
    return encode(der, "X509 CRL")
