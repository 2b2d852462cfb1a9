"""All issuers and keys of a mount as one value, with the defaults and the chains of issuers.

There are few of them, and nearly every request needs some, so they are stored together.
"""

import base64
import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field, replace
from functools import cached_property, lru_cache
from typing import Any, cast

import orjson
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA1, Hash, HashAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_der_private_key,
    load_der_public_key,
)

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.stored_record import from_stored, stored_fields, to_stored
from . import pem
from .aia import Urls
from .der import public_key_bits
from .keypairs import PrivateKey, PublicKey, key_type_and_bits, pkcs8, reject_pss_key
from .lenient_der import PARSE_ERRORS, load_certificate
from .signature_algorithms import is_signed_by

CRL_SIGNING, ISSUING = "crl-signing", "issuing-certificates"
USAGES = (CRL_SIGNING, ISSUING, "ocsp-signing", "read-only")
DEFAULT = "default"


class UnknownReference(InvalidRequest):
    """There is no issuer or key with this name or id."""

    status = 404


@record_class(frozen=True)
class Key:
    """A private key of the mount.

    ``pkcs8`` is the key as PKCS #8 DER, or empty for an external key. For an external key, ``external`` is its
    reference (see ``System.external_key``) and ``known`` is its SubjectPublicKeyInfo in DER.
    """

    id: str
    name: str
    pkcs8: bytes = field(repr=False)
    external: str = ""
    known: bytes = b""

    @cached_property
    def private(self) -> PrivateKey:
        """The parsed private key. Use ``IssuanceBase.private_key`` if the key may be external."""
        # The key was checked when it was generated or imported. For RSA, the check takes a tenth of a second.
        return cast(PrivateKey, load_der_private_key(self.pkcs8, None, unsafe_skip_rsa_key_validation=True))

    @cached_property
    def public(self) -> PublicKey:
        return cast(PublicKey, load_der_public_key(self.known)) if self.external else self.private.public_key()

    @cached_property
    def spki(self) -> bytes:
        return spki(self.public)

    @property
    def type(self) -> str:
        return key_type_and_bits(self.public)[0]


@record_class(frozen=True)
class Issuer:
    """A CA certificate and its settings.

    ``key_id`` is the ID of its private key in this mount; without one, the issuer only completes chains. If ``urls`` is
    None, the mount's URLs apply. ``revoked`` is the revocation time in seconds since the epoch, or 0.
    """

    id: str
    name: str
    der: bytes
    key_id: str = ""
    leaf_not_after_behavior: str = "err"
    manual_chain: tuple[str, ...] = ()
    usage: tuple[str, ...] = USAGES
    revocation_signature_algorithm: str = ""
    urls: Urls | None = None
    revoked: float = 0.0

    @cached_property
    def certificate(self) -> x509.Certificate:
        return load_certificate(self.der)

    @cached_property
    def subject(self) -> x509.Name:
        return self.certificate.subject

    @cached_property
    def pem(self) -> str:
        """The certificate in PEM, without a line break at the end, as in responses."""
        return pem.encode(self.der)

    @cached_property
    def serial(self) -> str:
        return format_serial(self.certificate.serial_number)

    @cached_property
    def spki(self) -> bytes:
        return spki(cast(PublicKey, self.certificate.public_key()))

    @cached_property
    def key_type(self) -> str:
        return key_type_and_bits(cast(PublicKey, self.certificate.public_key()))[0]

    @cached_property
    def key_identifier(self) -> bytes:
        """The subject key identifier. Certificates from this issuer refer to it."""
        return subject_key_identifier(self.certificate)

    @cached_property
    def ca(self) -> tuple[x509.Name, bytes]:
        """The name and the public key, which identify a CA. A renewed or cross-signed CA has several issuers."""
        return self.subject, self.spki

    @cached_property
    def authority(self) -> str:
        """The ID of the name and the key identifier, by which clients choose a CRL. It does not identify the CA."""
        return authority_id(self.certificate.subject, self.key_identifier)

    def has_issued(self, certificate: x509.Certificate) -> bool:
        """Return whether the CA of this issuer has signed ``certificate``."""
        # The names may be encoded differently by another tool, which many clients ignore.
        return certificate.issuer == self.subject and _has_signed_certificate(self.certificate, certificate)

    def has_signed(self, signed: x509.Certificate | x509.CertificateRevocationList, content: bytes) -> bool:
        """Return whether the signature in ``signed`` is that of this issuer's key over ``content``."""
        return _has_signed(self.certificate, signed, content)

    @cached_property
    def _hashes(self) -> dict[str, tuple[bytes, bytes]]:
        return {}

    def ocsp_hashes(self, algorithm: HashAlgorithm) -> tuple[bytes, bytes]:
        """Return the hashes of subject and key that identify the issuer in OCSP requests (RFC 6960, section 4.1.1)."""
        hashes = self._hashes.get(algorithm.name)
        if hashes is None:
            key = public_key_bits(self.spki)
            hashes = _digest(algorithm, self.certificate.subject.public_bytes()), _digest(algorithm, key)
            self._hashes[algorithm.name] = hashes
        return hashes

    @cached_property
    def self_signed(self) -> bool:
        """Whether the certificate names itself as its issuer and is signed by its own key."""
        return self.certificate.issuer == self.certificate.subject and is_issued_by_parent(
            self.certificate, self.certificate
        )

    def as_revoked(self, time: float) -> Issuer:
        """Return a copy that is marked as revoked at ``time`` and may no longer issue certificates."""
        return replace(self, revoked=time, usage=tuple(usage for usage in self.usage if usage != ISSUING))

    @cached_property
    def constraints(self) -> x509.NameConstraints | None:
        """The certificate's name constraints extension, or None if it has none."""
        return self._extension(x509.NameConstraints)

    @cached_property
    def may_sign_crls(self) -> bool:
        """Whether clients accept CRLs that are signed with this certificate (RFC 5280, section 4.2.1.3)."""
        usage = self._extension(x509.KeyUsage)
        return usage is None or usage.crl_sign

    def _extension[E: x509.ExtensionType](self, kind: type[E]) -> E | None:
        """Return the value of the certificate's extension of the type ``kind``, or None if it is absent or
        malformed.
        """
        try:
            return self.certificate.extensions.get_extension_for_class(kind).value
        except x509.ExtensionNotFound, ValueError:
            return None

    @cached_property
    def expires_at(self) -> float:
        return self.certificate.not_valid_after_utc.timestamp()


@record_class(frozen=True)
class Authorities:
    """All issuers and keys of a mount, by ID.

    If ``follows`` is set, each new issuer with a key becomes the default. ``changed`` is the time of the last change in
    seconds since the epoch, or 0 if unknown.
    """

    issuers: Mapping[str, Issuer] = field(default_factory=dict)
    keys: Mapping[str, Key] = field(default_factory=dict)
    default_issuer: str = ""
    default_key: str = ""
    follows: bool = False
    changed: float = 0.0

    def issuer(self, ref: str) -> Issuer | None:
        """Return the issuer with the ID or name ``ref`` (or ``default``), or None."""
        if ref == DEFAULT:
            return self.issuers.get(self.default_issuer)
        return self.issuers.get(ref) or next(
            (issuer for issuer in self.issuers.values() if issuer.name == ref != ""), None
        )

    def issuers_of_authority(self, authority: str) -> list[Issuer]:
        return [issuer for issuer in self.issuers.values() if issuer.authority == authority]

    def issuers_of_ca(self, issuer: Issuer) -> list[Issuer]:
        """Return all issuers with the name and the key of ``issuer``."""
        return [other for other in self.issuers.values() if other.ca == issuer.ca]

    def issuers_of_certificate(self, certificate: x509.Certificate) -> list[Issuer]:
        """Return all issuers of the CA that has signed ``certificate``."""
        signer = next((issuer for issuer in self.issuers.values() if issuer.has_issued(certificate)), None)
        return self.issuers_of_ca(signer) if signer else []

    def require_issuer(self, ref: str, no_default: type[InvalidRequest] = UnknownReference) -> Issuer:
        """Like ``issuer``, but raise UnknownReference if there is none, or ``no_default`` if there is no default."""
        issuer = self.issuer(ref)
        if issuer is None:
            if ref == DEFAULT:
                raise no_default("no default issuer currently configured")
            raise UnknownReference(f"unable to find PKI issuer for reference: {ref[:128]}")
        return issuer

    def key(self, ref: str) -> Key | None:
        """Return the key with the ID or name ``ref`` (or ``default``), or None."""
        if ref == DEFAULT:
            return self.keys.get(self.default_key)
        return self.keys.get(ref) or next((key for key in self.keys.values() if key.name == ref != ""), None)

    def identifier(self, key: Key) -> bytes:
        """Return the subject key identifier of the issuers with this key, to which certificates below them refer; empty
        if there are none."""
        return next((issuer.key_identifier for issuer in self.issuers.values() if issuer.key_id == key.id), b"")

    def subjects(self, key: Key) -> list[x509.Name]:
        """Return the names of the issuers with this key."""
        return [issuer.certificate.subject for issuer in self.issuers.values() if issuer.key_id == key.id]

    def require_key(self, ref: str, no_default: type[InvalidRequest] = UnknownReference) -> Key:
        """Like ``key``, but raise UnknownReference if there is none, or ``no_default`` if there is no default."""
        key = self.key(ref)
        if key is None:
            if ref == DEFAULT:
                raise no_default("no default key currently configured")
            raise UnknownReference(f"unable to find PKI key for reference: {ref[:128]}")
        return key

    @property
    def issuer_names(self) -> dict[str, str]:
        """A mapping from issuer name to issuer ID, for the issuers that have a name."""
        return {issuer.name: issuer.id for issuer in self.issuers.values() if issuer.name}

    @property
    def key_names(self) -> dict[str, str]:
        """A mapping from key name to key ID, for the keys that have a name."""
        return {key.name: key.id for key in self.keys.values() if key.name}

    def signer(self, ref: str, now: float) -> tuple[Issuer, Key]:
        """Return an issuer that may sign certificates ``now``, and its key. Raises InvalidRequest."""
        try:
            issuer = self.require_issuer(ref)
        except InvalidRequest as error:
            raise InvalidRequest(f"could not fetch the CA certificate (was one set?): {error}") from None
        if ISSUING not in issuer.usage:
            raise InvalidRequest(
                f"error fetching CA certificate: issuer does not have the required usage {ISSUING}: it has"
                f" {','.join(issuer.usage)}"
            )
        if issuer.key_id not in self.keys:
            raise InvalidRequest("this issuer has no private key in this mount: it cannot sign")
        if issuer.expires_at <= now:
            raise InvalidRequest(
                f"the certificate of the issuer {issuer.name or issuer.id} expired at "
                f"{rfc3339(issuer.expires_at)}: clients would reject the certificates it signs. Renew "
                "it, or choose another issuer"
            )
        return issuer, self.keys[issuer.key_id]

    @cached_property
    def _chains(self) -> dict[str, tuple[Issuer, ...]]:
        return {}

    @cached_property
    def _parents(self) -> dict[str, tuple[Issuer, ...]]:
        return {}

    def chain(self, issuer: Issuer) -> tuple[Issuer, ...]:
        """Return ``issuer`` and the issuers above it in this mount, nearest first, including cross-signed ones."""
        chain = self._chains.get(issuer.id)
        if chain is None:
            if issuer.manual_chain:
                chain = tuple(self.issuers[issuer_id] for issuer_id in issuer.manual_chain if issuer_id in self.issuers)
            else:
                chain = (issuer, *self.parents(issuer))
            self._chains[issuer.id] = chain
        return chain

    def parents(self, issuer: Issuer) -> tuple[Issuer, ...]:
        """Return the issuers above ``issuer`` in this mount, nearest first, whatever its ``manual_chain`` says."""
        parents = self._parents.get(issuer.id)
        if parents is None:
            parents = self._parents[issuer.id] = tuple(self._walk_ancestors(issuer))[1:]
        return parents

    def _walk_ancestors(self, issuer: Issuer) -> Iterator[Issuer]:
        """Yield ``issuer`` and then its ancestors in this mount, breadth first."""
        seen, queue = {issuer.id}, [issuer]
        for current in queue:  # the loop appends to this list
            yield current
            # The issuers above a root are its cross-signed variants, which have the same key.
            parents = [
                other
                for other in self.issuers.values()
                if other.id not in seen
                and not (current.self_signed and other.self_signed)
                and is_issued_by_parent(other.certificate, current.certificate)
            ]
            parents.sort(key=lambda parent: not parent.self_signed)
            seen |= {parent.id for parent in parents}
            queue += parents

    def with_key(self, key: Key) -> Authorities:
        """Return a copy with ``key`` added or replaced (by id)."""
        return self.with_all([key], [])

    def with_issuer(self, issuer: Issuer) -> Authorities:
        """Return a copy with ``issuer`` added or replaced (by id)."""
        return self.with_all([], [issuer])

    def with_all(self, new_keys: Sequence[Key], new_issuers: Sequence[Issuer]) -> Authorities:
        """Return a copy with these keys and issuers added or replaced (by ID).

        Issuers without a key are linked to a matching key, if the mount has one. If there is no default issuer, the
        first issuer that gains a key becomes the default. Raises InvalidRequest if an issuer could not use its key.
        """
        keys = {**self.keys, **{item.id: item for item in new_keys}}
        issuers = {**self.issuers, **{item.id: item for item in new_issuers}}
        if keyless := [item for item in issuers.values() if not item.key_id]:
            ids = {item.spki: item.id for item in keys.values()}
            issuers |= {item.id: replace(item, key_id=ids[item.spki]) for item in keyless if item.spki in ids}
        old_signers = {id_ for id_, item in self.issuers.items() if item.key_id}
        # Issuers that gained a key in this change.
        new_signers = [id_ for id_, item in issuers.items() if item.key_id and id_ not in old_signers]
        for id_ in new_signers:  # Without a private key, such an issuer only completes chains, which works.
            reject_pss_key(issuers[id_].certificate)
        latest = [id_ for id_ in new_signers if id_ not in self.issuers]
        default = latest[-1] if self.follows and latest else self.default_issuer or next(iter(new_signers), "")
        return replace(
            self,
            keys=keys,
            issuers=issuers,
            default_key=self.default_key or next((item.id for item in new_keys), ""),
            default_issuer=default,
        )

    def without_issuer(self, issuer: Issuer) -> Authorities:
        """Return a copy without ``issuer``. If it was the default issuer, the copy has no default."""
        remaining = {id_: other for id_, other in self.issuers.items() if id_ != issuer.id}
        default = "" if self.default_issuer == issuer.id else self.default_issuer
        return replace(self, issuers=remaining, default_issuer=default)

    def without_key(self, key: Key) -> Authorities:
        """Return a copy without ``key``. If it was the default key, the copy has no default."""
        remaining = {id_: other for id_, other in self.keys.items() if id_ != key.id}
        return replace(self, keys=remaining, default_key="" if self.default_key == key.id else self.default_key)

    def encode(self) -> bytes:
        """Serialize the issuers, keys (including private keys) and defaults as JSON for storage."""
        issuers = [{**stored_fields(issuer), "der": _base64(issuer.der)} for issuer in self.issuers.values()]
        keys = [
            {**stored_fields(key), "pkcs8": _base64(key.pkcs8), "known": _base64(key.known)}
            for key in self.keys.values()
        ]
        return to_stored({**stored_fields(self), "issuers": issuers, "keys": keys})

    @classmethod
    def decode(cls, raw: bytes) -> Authorities:
        """Restore the issuers, keys and defaults from the stored JSON that ``encode`` produced."""
        stored: dict[str, Any] = orjson.loads(raw)
        issuers = [
            from_stored(Issuer, {
                **item, "der": base64.b64decode(item["der"]), "usage": tuple(item["usage"]),
                "manual_chain": tuple(item["manual_chain"]), "urls": item["urls"] and Urls.load(item["urls"]),
            })
            for item in stored.pop("issuers")
        ]  # fmt: skip
        keys = [
            from_stored(
                Key,
                {**item, "pkcs8": base64.b64decode(item["pkcs8"]), "known": base64.b64decode(item.get("known", ""))},
            )
            for item in stored.pop("keys")
        ]
        by_id = {"issuers": {item.id: item for item in issuers}, "keys": {item.id: item for item in keys}}
        return from_stored(cls, stored | by_id)


def without_crl_signing(usage: Sequence[str]) -> tuple[str, ...]:
    """Return ``usage`` without the permission to sign CRLs."""
    return tuple(name for name in usage if name != CRL_SIGNING)


def _base64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()


def new_key(id_: str, name: str, private: PrivateKey) -> Key:
    return Key(id_, name, pkcs8(private))


def is_issued_by_parent(parent: x509.Certificate, child: x509.Certificate) -> bool:
    """Return whether ``parent`` issued ``child``: the issuer name matches and the signature is valid."""
    return parent.subject.public_bytes() == child.issuer.public_bytes() and _has_signed(
        parent, child, child.tbs_certificate_bytes
    )


@lru_cache(8)
def _has_signed_certificate(signer: x509.Certificate, certificate: x509.Certificate) -> bool:
    """Several steps of a revocation need this result. Certificates are equal only if their signatures are, too."""
    return _has_signed(signer, certificate, certificate.tbs_certificate_bytes)


def _has_signed(
    signer: x509.Certificate, signed: x509.Certificate | x509.CertificateRevocationList, content: bytes
) -> bool:
    try:
        is_weak = isinstance(signed.signature_hash_algorithm, SHA1)  # A collision could forge a certificate.
        return not is_weak and is_signed_by(cast(PublicKey, signer.public_key()), signed, content)
    except PARSE_ERRORS:
        return False


def spki(key: PublicKey) -> bytes:
    """Return the SubjectPublicKeyInfo (RFC 5280) of ``key`` in DER."""
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def key_identifier(key: bytes) -> bytes:
    """Compute the key identifier of a SubjectPublicKeyInfo with method 1 of RFC 5280, section 4.2.1.2."""
    return hashlib.sha1(public_key_bits(key), usedforsecurity=False).digest()


def _digest(algorithm: HashAlgorithm, data: bytes) -> bytes:
    digest = Hash(algorithm)
    digest.update(data)
    return digest.finalize()


def subject_key_identifier(certificate: x509.Certificate) -> bytes:
    """Return the subject key identifier from the extension, or compute it from the key (RFC 5280, section 4.2.1.2)."""
    try:
        return certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    except x509.ExtensionNotFound, ValueError:
        return key_identifier(spki(cast(PublicKey, certificate.public_key())))


def authority_id(name: x509.Name, key_identifier: bytes) -> str:
    return hashlib.sha256(name.public_bytes() + key_identifier).hexdigest()[:32]


def claimed_authority(certificate: x509.Certificate) -> str:
    """Return the ``authority_id`` of the name and the key identifier that a certificate states for its issuer."""
    try:
        key_id = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except x509.ExtensionNotFound, ValueError:
        key_id = None
    if key_id is None and certificate.issuer == certificate.subject:
        key_id = subject_key_identifier(certificate)
    return authority_id(certificate.issuer, key_id or b"")


def format_serial(number: int) -> str:
    """Format a serial number as in the API: ``"1f:02:..."``."""
    return number.to_bytes((number.bit_length() + 7) // 8 or 1, "big").hex(":")
