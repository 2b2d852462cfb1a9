"""A named key with its versions and settings, as an immutable value.

The whole key is stored as one JSON text. Each version is a list
``[material, public, hmac_key, created, convergent, certificates, kdf]``, with bytes in base64. For a key outside the
server, ``external`` follows.
"""

import base64
import hmac
import re
from collections.abc import Mapping
from dataclasses import field, replace
from functools import cached_property
from typing import Annotated, Any, Self, cast

import orjson
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey, EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_der_private_key,
    load_der_public_key,
)
from pybase64 import b64encode_as_string

from ...common.clock import parse_rfc3339
from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.external_keys import ExternalKey
from ...framework.params import Field
from ...framework.stored_record import check_known, from_stored, stored_fields, to_stored
from ...framework.wire import SECONDS
from ..external_keys import private_key
from .keytypes import EXTERNAL, KEY_TYPES, KeyType, type_of_public_key

PrivateKey = RSAPrivateKey | EllipticCurvePrivateKey | Ed25519PrivateKey
PublicKey = RSAPublicKey | EllipticCurvePublicKey | Ed25519PublicKey

BAD_CONTEXT = "failed to base64-decode context"

CONVERGENT = 3
"""How new versions of convergent keys compute nonces: HMAC-SHA256 of the plaintext, with a derived key."""

HKDF_SHA256, COUNTER_HMAC = "hkdf_sha256", "hmac-sha256-counter"
"""The key derivation functions. OpenBao uses the second for imported keys."""


@record_class(frozen=True)
class Version:
    """One version of a key.

    material      the symmetric key, or the private key as PKCS #8 DER; empty for public-only and external keys
    hmac_key      the key for HMACs
    created       the creation time in RFC 3339
    public_bytes  the SubjectPublicKeyInfo (RFC 5280) of a public-only or external key in DER, else empty
    convergent    for convergent keys, the version of the nonce derivation (``CONVERGENT``)
    certificates  the certificate chain in DER, leaf first
    kdf           for derived keys, the key derivation function
    external      the reference to an external key, see ``System.external_key``
    outside       that key, or the error from resolving it; not stored, see ``external.resolve_external_keys``
    """

    type: KeyType
    material: bytes = field(repr=False)
    hmac_key: bytes = field(repr=False)
    created: str
    public_bytes: bytes = b""
    convergent: int = 0
    certificates: tuple[bytes, ...] = ()
    kdf: str = HKDF_SHA256
    external: str = ""
    outside: ExternalKey | InvalidRequest | None = field(default=None, compare=False, repr=False)

    @cached_property
    def cache(self) -> dict[bytes, Any]:
        """A cache of objects made from this version, such as ciphers, by context."""
        return {}

    @cached_property
    def private(self) -> PrivateKey:
        """The private key of a pair. Raises InvalidRequest if there is none."""
        if self.external:
            if not self.public_bytes:
                raise InvalidRequest(f'external key "{self.external}" is symmetric, so it does not sign')
            return private_key(self.external_key, self.public)
        if not self.material:
            raise InvalidRequest("this version of the key has no private key")
        # The key was checked when it was created or imported. A check takes a tenth of a second for RSA.
        return cast(PrivateKey, load_der_private_key(self.material, None, unsafe_skip_rsa_key_validation=True))

    @property
    def external_key(self) -> ExternalKey:
        """The resolved external key. Raises InvalidRequest if it cannot be used."""
        if self.outside is None or isinstance(self.outside, InvalidRequest):
            raise self.outside or InvalidRequest(f'external key "{self.external}" does not support this operation')
        return self.outside

    @cached_property
    def public(self) -> PublicKey:
        """The public key of a pair."""
        if self.public_bytes:
            return cast(PublicKey, load_der_public_key(self.public_bytes))
        return self.private.public_key()

    @cached_property
    def public_text(self) -> str:
        """The public key for display: base64 of the 32 bytes for Ed25519, else PEM."""
        return public_text(self.public)

    @cached_property
    def _secret(self) -> bytes:
        """The secret from which keys are derived."""
        if isinstance(pair := self.type.family and self.private, Ed25519PrivateKey):
            return pair.private_bytes_raw() + pair.public_key().public_bytes_raw()
        return self.material

    def derive(self, context: bytes, length: int) -> bytes:
        """Derive ``length`` bytes for ``context``. This is HKDF-SHA256 (RFC 5869) without salt, or the first block of
        HMAC-SHA256 in counter mode (NIST SP 800-108). In the latter, the counter starts at 0 and the encoded length is
        always 256 bits.
        """
        if self.kdf == COUNTER_HMAC:
            return hmac.digest(self._secret, bytes(4) + context + (256).to_bytes(4, "big"), "sha256")[:length]
        return HKDF(hashes.SHA256(), length, None, context).derive(self._secret)

    @property
    def with_other_kdf(self) -> Version:
        """A copy of this version that uses the other key derivation function."""
        return replace(self, kdf=HKDF_SHA256 if self.kdf == COUNTER_HMAC else COUNTER_HMAC)

    def derive_signing_key(self, context: bytes) -> Ed25519PrivateKey:
        """Derive the Ed25519 private key for ``context``."""
        return Ed25519PrivateKey.from_private_bytes(self.derive(context, 32))

    def dump(self) -> list[Any]:
        """Return the key version as the JSON-compatible list that is stored. It includes the key material."""
        return [
            *map(_base64, (self.material, self.public_bytes, self.hmac_key)),
            self.created, self.convergent, [*map(_base64, self.certificates)], self.kdf,
            *([self.external] if self.external else []),
        ]  # fmt: skip

    @classmethod
    def load(cls, type_: KeyType, stored: list[Any]) -> Self:
        """Create a key version from the list that ``dump`` returned."""
        material, public, hmac_key = map(base64.b64decode, stored[:3])
        created, convergent, certificates, kdf, *optional = stored[3:]
        external = optional[0] if optional else ""
        for unknown_field in optional[1:]:  # as in ``from_stored``
            check_known(unknown_field)
        chain = tuple(map(base64.b64decode, certificates))
        if external and public:
            type_ = type_of_public_key(load_der_public_key(public))
        return cls(type_, material, hmac_key, created, public, convergent, chain, kdf, external)

    def describe(self, context: bytes = b"", *, derived: bool = False) -> Any:
        """Return this version's entry in the response data of its key. ``context`` selects the derived public key."""
        if self.external:
            return self.external
        if not self.type.family:
            return int(parse_rfc3339(self.created))
        public = "" if derived else self.public_text
        if derived and context:
            public = public_text(self.derive_signing_key(context).public_key())
        chain = "".join(
            x509.load_der_x509_certificate(der).public_bytes(Encoding.PEM).decode() for der in self.certificates
        )
        return {
            "certificate_chain": chain.rstrip("\n"), "creation_time": self.created, "name": self.type.label,
            "public_key": public,
        }  # fmt: skip


@record_class(frozen=True)
class Key:
    """A named key.

    ``versions`` starts at ``min_available_version`` (at 1 if that is 0). With ``min_encryption_version`` 0, the latest
    version encrypts, unless a request selects another. ``rotates`` is the time of the scheduled rotation, in seconds
    since the epoch, or 0. ``backup_info`` and ``restore_info`` hold the time and the latest version of the last backup,
    and of the restore from which the key comes.
    """

    name: str
    type: KeyType
    versions: Mapping[int, Version]
    latest_version: int = 1
    min_decryption_version: Annotated[int, Field("Minimum key version that can be used to decrypt and verify.")] = 1
    min_encryption_version: Annotated[int, Field(
        "Minimum key version that can be used to encrypt and sign. 0 means the latest version.",
    )] = 0  # fmt: skip
    min_available_version: int = 0
    key_size: int = 0
    auto_rotate_period: Annotated[
        int, Field("Automatic rotation period, at least one hour. 0 disables automatic rotation.", SECONDS)
    ] = 0
    derived: bool = False
    convergent_encryption: bool = False
    exportable: Annotated[bool, Field("Allow the key to be exported. Cannot be disabled again.")] = False
    allow_plaintext_backup: Annotated[bool, Field("Allow plaintext backups. Cannot be disabled again.")] = False
    deletion_allowed: Annotated[bool, Field("Allow the key to be deleted.")] = False
    soft_deleted: bool = False
    imported_key: bool = False
    allow_rotation: bool = False  # for imported keys
    rotates: float = 0.0
    backup_info: Mapping[str, Any] | None = None
    restore_info: Mapping[str, Any] | None = None

    @property
    def latest(self) -> Version:
        return self.versions[self.latest_version]

    def changed(self, **changes: Any) -> Key:
        """Return a copy with some fields changed."""
        copy = object.__new__(Key)
        copy.__dict__.update({name: self.__dict__[name] for name in _FIELDS}, **changes)
        return copy

    @property
    def next_rotation(self) -> float:
        """The time of the next automatic rotation, in seconds since the epoch; 0 for never."""
        return parse_rfc3339(self.latest.created) + self.auto_rotate_period if self.auto_rotate_period else 0.0

    def with_version(self, version: Version, *, imported: bool = False) -> Key:
        """Return a copy with ``version`` added as the latest. ``imported`` becomes the key's ``imported_key`` flag."""
        number = self.latest_version + 1
        version = replace(version, kdf=self.latest.kdf)
        versions = {**self.versions, number: version}
        size = len(version.material) if self.key_size else 0
        return self.changed(versions=versions, latest_version=number, imported_key=imported, key_size=size)

    def select_version(self, requested: int, purpose: str) -> int:
        """Return the version number for new ciphertexts or signatures: ``requested``, or the latest if that is 0.

        Raises InvalidRequest, with ``purpose`` in the message, if that version may not be used.
        """
        if not requested:
            return self.latest_version
        if requested > self.latest_version:
            raise InvalidRequest(f"requested version for {purpose} is higher than the latest key version")
        if requested < 0:
            raise InvalidRequest(f"requested version for {purpose} is negative")
        if requested < self.min_encryption_version or requested < self.min_available_version:
            raise InvalidRequest(f"requested version for {purpose} is less than the minimum encryption key version")
        if requested < self.min_decryption_version:  # nobody could decrypt or verify the result
            raise InvalidRequest("no such key version")
        return requested

    def split_versioned(self, text: str, kind: str) -> tuple[int, str]:
        """Split a ``vault:vN:...`` ciphertext, signature or MAC into its key version and payload.

        Raises InvalidRequest, with ``kind`` in the message, if it is malformed or its version may not be used.
        """
        if text[:7] != "vault:v":
            raise InvalidRequest(f"invalid {kind}: no prefix")
        digits, colon, rest = text[7:].partition(":")
        if not colon:
            raise InvalidRequest(f"invalid {kind}: wrong number of fields")
        if not _VERSION_PATTERN.fullmatch(digits):
            raise InvalidRequest(f"invalid {kind}: version number could not be decoded")
        number = int(digits)
        if not number and kind == "ciphertext":
            number = 1  # ciphertexts from before keys had versions say version 0
        if number > self.latest_version:
            raise InvalidRequest(f"invalid {kind}: version is too new")
        if number < self.min_decryption_version:
            raise InvalidRequest("ciphertext or signature version is disallowed by policy (too old)")
        return number, rest

    def check_usable(self, role: str = "") -> None:
        """Raise InvalidRequest if the key is soft-deleted. ``role`` identifies the key if a request uses several."""
        if self.soft_deleted:
            raise InvalidRequest(f"{role and f'for {role} key: '}refusing to use soft-deleted key")

    def encode(self) -> bytes:
        """Serialize the key's settings and all its versions, including key material, as JSON for storage."""
        versions = {str(number): version.dump() for number, version in self.versions.items()}
        return to_stored({**stored_fields(self), "type": self.type.name, "versions": versions})

    @classmethod
    def decode(cls, raw: bytes) -> Key:
        """Restore a key and its versions from the stored JSON that ``encode`` produced."""
        stored: dict[str, Any] = orjson.loads(raw)
        type_ = stored["type"] = EXTERNAL if stored["type"] == EXTERNAL.name else KEY_TYPES[stored["type"]]
        stored["versions"] = {int(n): Version.load(type_, version) for n, version in stored["versions"].items()}
        return from_stored(cls, stored)

    def describe(self, context: bytes = b"") -> dict[str, Any]:
        """Return the response data for the key, without secrets. Versions that are too old to decrypt are omitted."""
        data: dict[str, Any] = {name: self.__dict__[name] for name in _DESCRIBED_FIELDS}
        data |= {
            "type": self.type.name,
            "supports_decryption": self.type.encrypts,
            "supports_derivation": self.type.derives,
            "supports_encryption": self.type.encrypts,
            "supports_signing": self.type.signs,
        }
        if self.type.name == "hmac":
            data["key_size"] = self.key_size
        else:
            data["keys"] = {
                str(number): version.describe(context, derived=self.derived)
                for number, version in self.versions.items()
                if number >= self.min_decryption_version
            }
        if self.derived:
            data |= {"kdf": self.latest.kdf, "convergent_encryption": self.convergent_encryption}
            if self.latest.kdf == COUNTER_HMAC:
                data["kdf_mode"] = COUNTER_HMAC
            if self.convergent_encryption:
                data["convergent_encryption_version"] = -1  # each version has its own
        if self.imported_key:
            data["imported_key_allow_rotation"] = self.allow_rotation
        for name in ("backup_info", "restore_info"):
            if self.__dict__[name]:
                data[name] = self.__dict__[name]
        return data


_VERSION_PATTERN = re.compile(r"-?[0-9]{1,9}")
_FIELDS = tuple(Key.__dataclass_fields__)
_DESCRIBED_FIELDS = (
    "name", "latest_version", "min_decryption_version", "min_encryption_version", "min_available_version",
    "auto_rotate_period", "derived", "exportable", "allow_plaintext_backup", "deletion_allowed", "soft_deleted",
    "imported_key",
)  # fmt: skip


def encode_versioned(number: int, raw: bytes) -> str:
    """Encode a ciphertext or MAC for the API as ``vault:vN:`` and base64. ``Key.split_versioned`` reverses this."""
    return f"vault:v{number}:{b64encode_as_string(raw)}"


def public_text(key: PublicKey) -> str:
    """Encode a public key for responses: the 32 raw bytes in base64 for Ed25519, and PEM otherwise."""
    if isinstance(key, Ed25519PublicKey):
        return _base64(key.public_bytes_raw())
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def _base64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
