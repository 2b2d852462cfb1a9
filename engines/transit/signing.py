"""Signing and verification with RSA (RFC 8017), ECDSA (FIPS 186-5) and Ed25519 (RFC 8032)."""

import re
from functools import lru_cache
from typing import Any

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ec import ECDSA, EllipticCurve, EllipticCurvePrivateKey
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey as EcPublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.padding import MGF1, PSS, PKCS1v15
from cryptography.hazmat.primitives.asymmetric.utils import (
    NoDigestInfo,
    Prehashed,
    decode_dss_signature,
    encode_dss_signature,
)
from pybase64 import b64encode_as_string

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.formats.base64text import decode, decode_unpadded, encode_urlsafe
from ..external_keys import ExternalPrivateKey, digest
from .named_key import PrivateKey, PublicKey

HASHES: dict[str, hashes.HashAlgorithm] = {
    "sha1": hashes.SHA1(),  # noqa: S303  # Vault has it; policies keep it out by the path
    "sha2-224": hashes.SHA224(), "sha2-256": hashes.SHA256(), "sha2-384": hashes.SHA384(), "sha2-512": hashes.SHA512(),
    "sha3-224": hashes.SHA3_224(), "sha3-256": hashes.SHA3_256(), "sha3-384": hashes.SHA3_384(),
    "sha3-512": hashes.SHA3_512(),
}  # fmt: skip
NO_HASH = "none"

_SALT = re.compile(r"[+-]?[0-9]{1,9}")
_SALT_LENGTH_AUTO, _SALT_LENGTH_EQUALS_HASH = 0, -1
_PKCS1_OVERHEAD = 11  # bytes of a block that cannot hold data (RFC 8017 section 9.2)


class _Digest(hashes.HashAlgorithm):
    """A digest of any length from an unknown hash function. ECDSA uses as much of it as it can (FIPS 186-5 section
    6.4)."""

    name = "digest"
    digest_size = 0
    block_size = None

    def __init__(self, size: int) -> None:
        self.digest_size = size


@record_class(frozen=True, slots=True)
class Scheme:
    """The parameters of a signature. Call ``check`` before the other methods.

    hash       None: the data is padded without naming a hash function (RSA with PKCS #1 v1.5 only)
    prehashed  the data is already a digest
    algorithm  for RSA: ``pss`` or ``pkcs1v15``
    salt       for PSS, in bytes; 0: as many as fit, and any number in verification; -1: as many as the hash has
    jws        the signature is encoded as in JSON Web Signatures (RFC 7518): base64url, with r and s concatenated

    For Ed25519 keys, only ``jws`` has an effect: they always sign the whole data.
    """

    hash: hashes.HashAlgorithm | None
    prehashed: bool
    algorithm: str
    salt: int
    jws: bool

    def check(self, family: str) -> None:
        """Raise InvalidRequest if keys of this family do not support these parameters."""
        if self.hash is None and family != "ed25519" and not (self.prehashed and self.algorithm == "pkcs1v15"):
            raise InvalidRequest("hash_algorithm=none requires both prehashed=true and signature_algorithm=pkcs1v15")

    def sign(self, key: PrivateKey, data: bytes) -> bytes:
        """Sign ``data``. Raises InvalidRequest if the key does not support the parameters."""
        if isinstance(key, Ed25519PrivateKey):
            return key.sign(data)
        if isinstance(key, ExternalPrivateKey):
            return self._sign_with_external_key(key, data)
        if isinstance(key, EllipticCurvePrivateKey):
            if self.prehashed and not data:
                raise InvalidRequest("ecdsa: hash cannot be empty")
            signature = key.sign(data, self._ecdsa_algorithm(data))
            return _der_to_jws(signature, key.curve) if self.jws else signature
        size = key.key_size // 8
        if problem := self._rsa_input_error(data, size):
            raise InvalidRequest(problem)
        return key.sign(data, *self._rsa_padding_and_hash(size, PSS.MAX_LENGTH))

    def verify(self, key: PublicKey, signature: bytes, data: bytes) -> None:
        """Verify ``signature`` over ``data``.

        Raises InvalidSignature if it is wrong, and InvalidRequest if it is malformed or the key does not support the
        parameters.
        """
        if isinstance(key, Ed25519PublicKey):
            key.verify(signature, data)
        elif isinstance(key, EcPublicKey):
            if self.prehashed and not data:
                raise InvalidSignature
            signature = _jws_to_der(signature, key.curve) if self.jws else _require_der_signature(signature)
            key.verify(signature, data, self._ecdsa_algorithm(data))
        else:
            size = key.key_size // 8
            padding = self._rsa_padding_and_hash(size, PSS.AUTO)
            if self._rsa_input_error(data, size):
                raise InvalidSignature
            key.verify(signature, data, *padding)

    def encode_signature(self, signature: bytes) -> str:
        """Encode a signature as base64, or as base64url for JWS."""
        return encode_urlsafe(signature) if self.jws else b64encode_as_string(signature)

    def decode_signature(self, text: str) -> bytes:
        """Decode a signature from base64, or from base64url for JWS. Raises InvalidRequest if it is malformed."""
        problem = "invalid base64 signature value"
        if not self.jws:
            return decode(text, problem)
        if "+" in text or "/" in text:
            raise InvalidRequest(problem)
        return decode_unpadded(text.translate(_FROM_URL), problem)

    def _sign_with_external_key(self, key: ExternalPrivateKey, data: bytes) -> bytes:
        """Sign with an external key. These support fewer parameters."""
        if self.hash is None:
            raise InvalidRequest("signing with an external key requires a hash algorithm")
        if self.prehashed and len(data) != self.hash.digest_size:
            raise InvalidRequest(
                f"with an external key, prehashed input must have the length of a {self.hash.name} digest"
            )
        hashed = data if self.prehashed else digest(data, self.hash)
        if isinstance(key, EllipticCurvePrivateKey):
            signature = key.sign_digest(hashed, self.hash, "")
            return _der_to_jws(signature, key.curve) if self.jws else signature
        if self.algorithm == "pkcs1v15":
            return key.sign_digest(hashed, self.hash, "pkcs1v15")
        if self.algorithm != "pss":
            raise InvalidRequest(f"unsupported rsa signature algorithm {self.algorithm[:64]}")
        if self.salt not in (_SALT_LENGTH_AUTO, _SALT_LENGTH_EQUALS_HASH, self.hash.digest_size):
            raise InvalidRequest("external keys require a salt as long as the hash: use salt_length=hash")
        return key.sign_digest(hashed, self.hash, "pss")

    def _ecdsa_algorithm(self, data: bytes) -> ECDSA:
        """Return the ECDSA algorithm with which to sign or verify ``data``. If the scheme is prehashed or has no hash,
        ``data`` is treated as a digest of any length.
        """
        if self.prehashed or self.hash is None:
            return ECDSA(Prehashed(_Digest(len(data))))
        return ECDSA(self.hash)

    def _rsa_input_error(self, data: bytes, size: int) -> str:
        """Return why an RSA key of ``size`` bytes cannot sign ``data``, or an empty string if it can."""
        if self.hash is None:
            return "crypto/rsa: message too long for RSA key size" if len(data) > size - _PKCS1_OVERHEAD else ""
        if self.prehashed and len(data) != self.hash.digest_size:
            return (
                f"crypto/rsa: input must be hashed {'message' if self.algorithm == 'pkcs1v15' else 'with given hash'}"
            )
        return ""

    def _rsa_padding_and_hash(self, size: int, salt: Any) -> tuple[Any, Any]:
        """Return the padding and hash for an RSA key of ``size`` bytes. ``salt`` is the PSS salt length to use for
        auto.
        """
        if self.algorithm not in ("pss", "pkcs1v15"):
            raise InvalidRequest(f"unsupported rsa signature algorithm {self.algorithm[:64]}")
        pkcs1v15 = self.algorithm == "pkcs1v15"
        if self.hash is None:
            return PKCS1v15(), NoDigestInfo()
        hashed = Prehashed(self.hash) if self.prehashed else self.hash
        if pkcs1v15:
            return PKCS1v15(), hashed
        if self.salt > size - self.hash.digest_size - 2:
            raise InvalidRequest(f"requested salt length {self.salt} is invalid")
        if self.salt != _SALT_LENGTH_AUTO:
            salt = self.hash.digest_size if self.salt == _SALT_LENGTH_EQUALS_HASH else self.salt
        return PSS(MGF1(self.hash), salt), hashed


_FROM_URL = str.maketrans("-_", "+/")


@lru_cache(256)
def parse_scheme(hash_name: str, algorithm: str, marshaling: str, salt_length: str, prehashed: bool) -> Scheme:
    """Parse the parameters of a request. Raises InvalidRequest."""
    if marshaling not in ("asn1", "jws"):
        raise InvalidRequest(f'invalid marshaling type "{marshaling[:64]}"')
    salt = {"auto": _SALT_LENGTH_AUTO, "hash": _SALT_LENGTH_EQUALS_HASH}.get(salt_length.lower())
    if salt is None:
        if not _SALT.fullmatch(salt_length):
            raise InvalidRequest(f"salt length neither 'auto', 'hash', nor an int: {salt_length[:64]}")
        salt = int(salt_length)
        if salt < _SALT_LENGTH_EQUALS_HASH:
            raise InvalidRequest(f"salt length is invalid: {salt}")
    if hash_name not in HASHES and hash_name != NO_HASH:
        raise InvalidRequest(f'invalid hash algorithm "{hash_name[:64]}"')
    return Scheme(HASHES.get(hash_name), prehashed, algorithm or "pss", salt, marshaling == "jws")


def _der_to_jws(signature: bytes, curve: EllipticCurve) -> bytes:
    """Convert an ECDSA signature from DER to the JWS form, in which r and s are concatenated."""
    size = (curve.key_size + 7) // 8
    return b"".join(number.to_bytes(size) for number in decode_dss_signature(signature))


def _jws_to_der(signature: bytes, curve: EllipticCurve) -> bytes:
    """Convert an ECDSA signature from the JWS form to DER. Raises InvalidSignature if its length is wrong."""
    size = (curve.key_size + 7) // 8
    if len(signature) != 2 * size:
        raise InvalidSignature
    return encode_dss_signature(int.from_bytes(signature[:size]), int.from_bytes(signature[size:]))


def _require_der_signature(signature: bytes) -> bytes:
    """Return ``signature`` unchanged. Raises InvalidRequest unless it is a well-formed DER ECDSA signature."""
    try:
        decode_dss_signature(signature)
    except ValueError:
        raise InvalidRequest("supplied signature is invalid") from None
    return signature
