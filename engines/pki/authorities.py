"""All issuers and keys of a mount as one value, with the defaults and the chains of issuers.

There are few of them, and nearly every request needs some, so they are stored together.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field, replace
from functools import cached_property
from typing import Any, TypeVar, cast

import orjson
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.hashes import Hash, HashAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_der_private_key,
    load_der_public_key,
)

from ...framework.clock import rfc3339
from ...framework.errors import InvalidRequest
from ...framework.records import dataclass
from ...framework.stored_record import from_stored, stored_fields, to_stored
from . import pem
from .aia import Urls
from .der import public_key_bits
from .keypairs import PrivateKey, PublicKey, kind, pkcs8

CRL_SIGNING, ISSUING = "crl-signing", "issuing-certificates"
USAGES = (CRL_SIGNING, ISSUING, "ocsp-signing", "read-only")
DEFAULT = "default"

E = TypeVar("E", bound=x509.ExtensionType)


class UnknownReference(InvalidRequest):
    """There is no issuer or key with this name or id."""

    status = 404


@dataclass(frozen=True)
class Key:
    """A private key of the mount.

    pkcs8      PKCS #8 in DER; empty if the key is outside the server
    external   reference to a key outside the server, see ``System.external_key``
    known      SubjectPublicKeyInfo of such a key in DER
    """

    id: str
    name: str
    pkcs8: bytes = field(repr=False)
    external: str = ""
    known: bytes = b""

    @cached_property
    def private(self) -> PrivateKey:
        """The key itself. See ``Issuing.private_key`` for keys that may be outside the server."""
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
        return kind(self.public)[0]


@dataclass(frozen=True)
class Issuer:
    """A CA certificate and its settings.

    key_id    id of its private key in this mount; empty: no key, the issuer only completes chains
    urls      URLs of this issuer; None: the URLs of the mount apply
    revoked   time of revocation in seconds since the epoch; 0: not revoked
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
        return x509.load_der_x509_certificate(self.der)

    @cached_property
    def subject(self) -> x509.Name:
        return self.certificate.subject

    @cached_property
    def pem(self) -> str:
        """The certificate in PEM, without a line break at the end, as in responses."""
        return pem.encode(self.der)

    @cached_property
    def serial(self) -> str:
        return serial_text(self.certificate.serial_number)

    @cached_property
    def spki(self) -> bytes:
        return spki(cast(PublicKey, self.certificate.public_key()))

    @cached_property
    def key_type(self) -> str:
        return kind(cast(PublicKey, self.certificate.public_key()))[0]

    @cached_property
    def key_identifier(self) -> bytes:
        """The subject key identifier. Certificates from this issuer refer to it."""
        return subject_key_identifier(self.certificate)

    @cached_property
    def authority(self) -> str:
        """Id for the subject and key. Issuers with the same id (certificates of the same CA) share a CRL."""
        return authority_id(self.certificate.subject, self.key_identifier)

    @cached_property
    def _hashes(self) -> dict[str, tuple[bytes, bytes]]:
        return {}

    def hashes(self, algorithm: HashAlgorithm) -> tuple[bytes, bytes]:
        """Return the hashes of subject and key that identify the issuer in OCSP requests (RFC 6960, section 4.1.1)."""
        known = self._hashes.get(algorithm.name)
        if known is None:
            key = public_key_bits(self.spki)
            known = _digest(algorithm, self.certificate.subject.public_bytes()), _digest(algorithm, key)
            self._hashes[algorithm.name] = known
        return known

    @cached_property
    def self_signed(self) -> bool:
        return self.certificate.issuer == self.certificate.subject and issued(self.certificate, self.certificate)

    def revoked_at(self, time: float) -> Issuer:
        """Return the issuer as it is after its revocation: it issues nothing any more."""
        return replace(self, revoked=time, usage=tuple(each for each in self.usage if each != ISSUING))

    @cached_property
    def constraints(self) -> x509.NameConstraints | None:
        """The names for which certificates below this one are valid. None: no limit."""
        return self._extension(x509.NameConstraints)

    @cached_property
    def may_sign_crls(self) -> bool:
        """Whether clients accept CRLs that are signed with this certificate (RFC 5280, section 4.2.1.3)."""
        usage = self._extension(x509.KeyUsage)
        return usage is None or usage.crl_sign

    def _extension(self, kind: type[E]) -> E | None:
        try:
            return self.certificate.extensions.get_extension_for_class(kind).value
        except (x509.ExtensionNotFound, ValueError):
            return None

    @cached_property
    def ends(self) -> float:
        return self.certificate.not_valid_after_utc.timestamp()


@dataclass(frozen=True)
class Authorities:
    """All issuers and keys of a mount, by id. ``follows``: each new issuer with a key becomes the default. ``changed``:
    time of the last change, in seconds since the epoch; 0: unknown."""

    issuers: Mapping[str, Issuer] = field(default_factory=dict)
    keys: Mapping[str, Key] = field(default_factory=dict)
    default_issuer: str = ""
    default_key: str = ""
    follows: bool = False
    changed: float = 0.0

    def issuer(self, ref: str) -> Issuer | None:
        """Find an issuer. ``ref``: its id, its name, or ``default``."""
        if ref == DEFAULT:
            return self.issuers.get(self.default_issuer)
        return self.issuers.get(ref) or next((each for each in self.issuers.values() if each.name == ref != ""), None)

    def need_issuer(self, ref: str) -> Issuer:
        """Like ``issuer``, but raise UnknownReference if there is none, or InvalidRequest if there is no default."""
        found = self.issuer(ref)
        if found is None:
            if ref == DEFAULT:
                raise InvalidRequest("no default issuer currently configured")
            raise UnknownReference(f"unable to find PKI issuer for reference: {ref[:128]}")
        return found

    def key(self, ref: str) -> Key | None:
        """Find a key. ``ref``: its id, its name, or ``default``."""
        if ref == DEFAULT:
            return self.keys.get(self.default_key)
        return self.keys.get(ref) or next((each for each in self.keys.values() if each.name == ref != ""), None)

    def identifier(self, key: Key) -> bytes:
        """Return the subject key identifier of the issuers with this key, to which certificates below them refer; empty
        if there are none."""
        return next((each.key_identifier for each in self.issuers.values() if each.key_id == key.id), b"")

    def subjects(self, key: Key) -> list[x509.Name]:
        """Return the names of the issuers with this key."""
        return [each.certificate.subject for each in self.issuers.values() if each.key_id == key.id]

    def need_key(self, ref: str) -> Key:
        """Like ``key``, but raise UnknownReference if there is none, or InvalidRequest if there is no default."""
        found = self.key(ref)
        if found is None:
            if ref == DEFAULT:
                raise InvalidRequest("no default key currently configured")
            raise UnknownReference(f"unable to find PKI key for reference: {ref[:128]}")
        return found

    @property
    def issuer_names(self) -> dict[str, str]:
        """Ids by name."""
        return {each.name: each.id for each in self.issuers.values() if each.name}

    @property
    def key_names(self) -> dict[str, str]:
        """Ids by name."""
        return {each.name: each.id for each in self.keys.values() if each.name}

    def signer(self, ref: str, now: float) -> tuple[Issuer, Key]:
        """Return an issuer that may sign certificates ``now``, and its key. Raises InvalidRequest."""
        try:
            issuer = self.need_issuer(ref)
        except InvalidRequest as error:
            raise InvalidRequest(f"could not fetch the CA certificate (was one set?): {error}") from None
        if ISSUING not in issuer.usage:
            raise InvalidRequest(
                f"error fetching CA certificate: issuer does not have the required usage {ISSUING}: it has"
                f" {','.join(issuer.usage)}"
            )
        if issuer.key_id not in self.keys:
            raise InvalidRequest("this issuer has no private key in this mount: it cannot sign")
        if issuer.ends <= now:
            raise InvalidRequest(
                f"the certificate of the issuer {issuer.name or issuer.id} expired at {rfc3339(issuer.ends)}: clients"
                " would refuse what it signs. Renew it, or choose another issuer"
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
        known = self._chains.get(issuer.id)
        if known is None:
            if issuer.manual_chain:
                known = tuple(self.issuers[each] for each in issuer.manual_chain if each in self.issuers)
            else:
                known = (issuer, *self.parents(issuer))
            self._chains[issuer.id] = known
        return known

    def parents(self, issuer: Issuer) -> tuple[Issuer, ...]:
        """Return the issuers above ``issuer`` in this mount, nearest first, whatever its ``manual_chain`` says."""
        known = self._parents.get(issuer.id)
        if known is None:
            known = self._parents[issuer.id] = tuple(self._above(issuer))[1:]
        return known

    def _above(self, issuer: Issuer) -> Iterator[Issuer]:
        seen, found = {issuer.id}, [issuer]
        for each in found:  # the loop appends to this list
            yield each
            # The issuers above a root are its cross-signed variants, which have the same key.
            parents = [
                other
                for other in self.issuers.values()
                if other.id not in seen
                and not (each.self_signed and other.self_signed)
                and issued(other.certificate, each.certificate)
            ]
            parents.sort(key=lambda parent: not parent.self_signed)
            seen |= {parent.id for parent in parents}
            found += parents

    def with_key(self, key: Key) -> Authorities:
        """Return a copy with ``key`` added or replaced (by id)."""
        return self.with_all([key], [])

    def with_issuer(self, issuer: Issuer) -> Authorities:
        """Return a copy with ``issuer`` added or replaced (by id)."""
        return self.with_all([], [issuer])

    def with_all(self, new_keys: Sequence[Key], new_issuers: Sequence[Issuer]) -> Authorities:
        """Return a copy with these keys and issuers added or replaced (by id). Issuers without a key are linked to
        theirs, if the mount has it, and can sign from now on. Without a default issuer, the first one that can becomes
        it."""
        keys = {**self.keys, **{each.id: each for each in new_keys}}
        issuers = {**self.issuers, **{each.id: each for each in new_issuers}}
        if lacking := [each for each in issuers.values() if not each.key_id]:
            ids = {each.spki: each.id for each in keys.values()}
            issuers |= {each.id: replace(each, key_id=ids[each.spki]) for each in lacking if each.spki in ids}
        before = {id_ for id_, each in self.issuers.items() if each.key_id}
        able = [id_ for id_, each in issuers.items() if each.key_id and id_ not in before]  # since this change
        latest = [id_ for id_ in able if id_ not in self.issuers]
        default = latest[-1] if self.follows and latest else self.default_issuer or next(iter(able), "")
        return replace(
            self,
            keys=keys,
            issuers=issuers,
            default_key=self.default_key or next((each.id for each in new_keys), ""),
            default_issuer=default,
        )

    def without_issuer(self, issuer: Issuer) -> Authorities:
        left = {id_: each for id_, each in self.issuers.items() if id_ != issuer.id}
        default = "" if self.default_issuer == issuer.id else self.default_issuer
        return replace(self, issuers=left, default_issuer=default)

    def without_key(self, key: Key) -> Authorities:
        left = {id_: each for id_, each in self.keys.items() if id_ != key.id}
        return replace(self, keys=left, default_key="" if self.default_key == key.id else self.default_key)

    def encode(self) -> bytes:
        issuers = [{**stored_fields(each), "der": _text(each.der)} for each in self.issuers.values()]
        keys = [
            {**stored_fields(each), "pkcs8": _text(each.pkcs8), "known": _text(each.known)}
            for each in self.keys.values()
        ]
        return to_stored({**stored_fields(self), "issuers": issuers, "keys": keys})

    @classmethod
    def decode(cls, raw: bytes) -> Authorities:
        stored: dict[str, Any] = orjson.loads(raw)
        issuers = [
            from_stored(Issuer, {
                **each, "der": base64.b64decode(each["der"]), "usage": tuple(each["usage"]),
                "manual_chain": tuple(each["manual_chain"]), "urls": each["urls"] and Urls.load(each["urls"]),
            })
            for each in stored.pop("issuers")
        ]  # fmt: skip
        keys = [
            from_stored(
                Key,
                {**each, "pkcs8": base64.b64decode(each["pkcs8"]), "known": base64.b64decode(each.get("known", ""))},
            )
            for each in stored.pop("keys")
        ]
        found = {"issuers": {each.id: each for each in issuers}, "keys": {each.id: each for each in keys}}
        return from_stored(cls, stored | found)


def without_crls(usage: Sequence[str]) -> tuple[str, ...]:
    """Return ``usage`` without the permission to sign CRLs."""
    return tuple(each for each in usage if each != CRL_SIGNING)


def _text(raw: bytes) -> str:
    return base64.b64encode(raw).decode()


def new_key(id_: str, name: str, private: PrivateKey) -> Key:
    return Key(id_, name, pkcs8(private))


def issued(parent: x509.Certificate, child: x509.Certificate) -> bool:
    """Check whether ``parent`` issued ``child``: the issuer's name matches, and the signature is valid."""
    if parent.subject != child.issuer:
        return False
    try:
        child.verify_directly_issued_by(parent)
    except (InvalidSignature, ValueError, TypeError, UnsupportedAlgorithm):
        return False
    return True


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
    except (x509.ExtensionNotFound, ValueError):
        return key_identifier(spki(cast(PublicKey, certificate.public_key())))


def authority_id(name: x509.Name, key_identifier: bytes) -> str:
    """Return the id of the CA with this name and key. A certificate alone is enough to get the id of its issuer."""
    return hashlib.sha256(name.public_bytes() + key_identifier).hexdigest()[:32]


def serial_text(number: int) -> str:
    """Format a serial number as in the API: ``"1f:02:..."``."""
    return number.to_bytes((number.bit_length() + 7) // 8 or 1, "big").hex(":")
