"""Signed messages, in the form of JWS that ACME uses (RFC 8555 section 6.2), and the keys that sign them."""

import hashlib
import re
from collections.abc import Collection, Mapping
from typing import Any, cast

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from pybase64 import urlsafe_b64decode

from ....common.records import record_class
from ....framework.formats.base64text import encode_urlsafe
from ....framework.formats.jsontext import dumps, loads
from ....framework.formats.web_tokens import Jws, key_from_jwk
from .problems import BadPublicKey, BadSignatureAlgorithm, Problem, TooLarge, Unauthorized

_ALGORITHMS = {
    "ES256": "P-256", "ES384": "P-384", "ES512": "P-521", "EdDSA": "Ed25519", "RS256": "RSA", "RS384": "RSA",
    "RS512": "RSA", "PS256": "RSA", "PS384": "RSA", "PS512": "RSA",
}  # fmt: skip
"""The kind of key that each algorithm needs. ``none`` and HMAC are missing: with them, anyone could sign."""
_MACS = ("HS256", "HS384", "HS512")
_MAX_MESSAGE_LENGTH = 256 << 10  # characters
_THUMBPRINT_MEMBERS = {"EC": ("crv", "kty", "x", "y"), "OKP": ("crv", "kty", "x"), "RSA": ("e", "kty", "n")}
"""The members of a public key that its thumbprint is computed from, by type of key (RFC 7638 section 3.2)."""
_BASE64URL = re.compile(r"[A-Za-z0-9_-]*")
_RSA_BITS = range(2048, 8193)
_NOT_AN_OBJECT = "malformed request: expected a JSON object"

Jwk = Mapping[str, str]


@record_class(frozen=True, slots=True)
class Message:
    """A flattened JWS that has not been verified yet."""

    jws: Jws

    @property
    def protected(self) -> Mapping[str, Any]:
        """The decoded protected header of the JWS, which cannot be trusted until the signature is verified."""
        return self.jws.header

    @property
    def payload(self) -> bytes:
        """The payload, which is empty in a POST-as-GET request."""
        return self.jws.payload

    @classmethod
    def parse(cls, document: Any) -> Message:
        """Parse a flattened JWS, without verifying it; raises Problem."""
        if not isinstance(document, dict):
            raise Problem("the request must be a JSON object with protected, payload and signature")
        for name in ("protected", "payload", "signature"):
            if not isinstance(document.get(name), str):
                raise Problem(f"missing required field '{name}'")
        if document.keys() & {"header", "signatures"}:
            raise Problem("unprotected headers and multiple signatures are not allowed")
        segments = [document[name] for name in ("protected", "payload", "signature")]
        if sum(map(len, segments)) > _MAX_MESSAGE_LENGTH:
            raise TooLarge(f"the request must be at most {_MAX_MESSAGE_LENGTH >> 10} KiB")
        for segment in segments:
            decode(segment)  # PyJWT allows padding, which RFC 8555 section 6.1 forbids
        try:
            return cls(Jws.parse(".".join(segments)))  # PyJWT reads only the compact serialization
        except ValueError:
            raise Problem(_NOT_AN_OBJECT) from None

    def verify(self, jwk: Jwk) -> None:
        """Raise Unauthorized unless ``jwk``, a result of ``public_jwk``, is the key that signed the message."""
        name = self._require_algorithm(_ALGORITHMS)
        if _ALGORITHMS[name] != jwk.get("crv", jwk["kty"]):
            raise BadSignatureAlgorithm(f"the key cannot be used with {name}", algorithms=_algorithms_for_key(jwk))
        if not self.jws.is_signed_with(public_key(jwk), _algorithms_for_key(jwk)):
            raise Unauthorized("the signature does not match the key")

    def verify_mac(self, key: bytes) -> None:
        """Raise Unauthorized unless the signature is an HMAC with ``key``."""
        self._require_algorithm(_MACS)
        if not self.jws.is_signed_with(key, _MACS):
            raise Unauthorized("the external account binding's signature is invalid: check the EAB key and key ID")

    def _require_algorithm(self, allowed: Collection[str]) -> str:
        """Return the ``alg`` header. Raises BadSignatureAlgorithm if it is not in ``allowed``."""
        name = self.protected.get("alg")
        if not isinstance(name, str) or name not in allowed:
            raise BadSignatureAlgorithm("the signature algorithm is not allowed here", algorithms=list(allowed))
        return name


def public_jwk(document: Any) -> Jwk:
    """Check a public key, and return its required members; raises BadPublicKey."""
    members = _THUMBPRINT_MEMBERS.get(str(document.get("kty")), ()) if isinstance(document, dict) else ()
    if not members or not all(isinstance(document.get(name), str) for name in members):
        raise BadPublicKey("jwk is not a public key of type EC, RSA or OKP")
    jwk = {name: cast(str, document[name]) for name in members}
    if not _algorithms_for_key(jwk):
        raise BadPublicKey(f"keys on {jwk['crv'][:32]!r} are not supported; use P-256, P-384, P-521, Ed25519 or RSA")
    try:
        key = public_key(jwk)
    except ValueError, UnsupportedAlgorithm:
        raise BadPublicKey("jwk is not a valid public key") from None
    if isinstance(key, RSAPublicKey) and key.key_size not in _RSA_BITS:
        raise BadPublicKey(f"RSA keys must have {_RSA_BITS[0]} to {_RSA_BITS[-1]} bits")
    return jwk


def public_key(jwk: Jwk) -> object:
    """Return the key object for a result of ``public_jwk``."""
    return key_from_jwk(jwk)


def thumbprint(jwk: Jwk) -> str:
    """Return the thumbprint of a key (RFC 7638), with SHA-256."""
    return encode_urlsafe(hashlib.sha256(dumps(dict(jwk))).digest())


def _algorithms_for_key(jwk: Jwk) -> list[str]:
    """Return the JWS signature algorithms that can be used with this key."""
    return [name for name, kind in _ALGORITHMS.items() if kind == jwk.get("crv", jwk["kty"])]


def json_object(raw: bytes) -> dict[str, Any]:
    """Parse a JSON object; raises Problem."""
    try:
        value = loads(raw)
    except ValueError:
        value = None
    if not isinstance(value, dict):
        raise Problem(_NOT_AN_OBJECT)
    return value


def decode(text: object) -> bytes:
    """Decode base64url without padding; raises Problem."""
    if isinstance(text, str) and _BASE64URL.fullmatch(text) and len(text) % 4 != 1:
        return urlsafe_b64decode(text + "=" * (-len(text) % 4))
    raise Problem("malformed request: expected base64url without padding")
