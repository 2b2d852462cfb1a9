"""Parses and verifies JSON Web Signatures (RFC 7515) and JSON Web Tokens (RFC 7519) with PyJWT.

Callers check claims such as ``exp`` and ``aud`` themselves: each auth method has Vault's rules for leeways and claim
types, and uses the injected clock. PyJWT is imported on first use, because the import takes 50 ms.
"""

import json
from collections.abc import Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, override

import orjson
from pybase64 import b64decode

from ...common.records import record_class

if TYPE_CHECKING:
    from jwt import PyJWS

_MAX_TOKEN_LENGTH = 64 << 10  # characters
_TO_STANDARD_BASE64 = bytes.maketrans(b"-_", b"+/")
_MALFORMED = "it is not valid base64 and JSON, or a claim is not valid Unicode"


@record_class(frozen=True, slots=True)
class Jws:
    """A JWS in compact serialization. Do not trust ``header`` and ``payload`` until ``is_signed_with`` returns True."""

    header: Mapping[str, Any]
    payload: bytes
    compact: str

    @classmethod
    def parse(cls, compact: str) -> Jws:
        """Parse a JWS without verifying it. The caller limits its size. Raises ValueError with the reason."""
        from jwt import PyJWTError

        try:
            decoded = _decoder().decode_complete(compact, options={"verify_signature": False})
            # PyJWT's JSON parser accepts NaN and lone surrogates, which cannot be stored or logged.
            header = orjson.loads(json.dumps(decoded["header"]))
        except PyJWTError, ValueError, RecursionError:
            raise ValueError(_MALFORMED) from None
        return cls(header, decoded["payload"], compact)

    def is_signed_with(self, key: Any, algorithms: Sequence[str]) -> bool:
        """Return whether ``key`` verifies the signature, with one of the allowed ``algorithms``.

        Never allow HMAC together with public keys, and never take ``algorithms`` from the token (RFC 8725 section 2.1).
        """
        from jwt import Key, PyJWTError

        algorithm = self.header.get("alg", "")
        if algorithm not in algorithms:
            return False
        try:
            _decoder().decode(self.compact, Key.load(key, algorithm, jws=_decoder()), [algorithm])
        except PyJWTError, TypeError, ValueError:  # the last two: the key does not fit the algorithm
            return False
        return True


@record_class(frozen=True, slots=True)
class WebToken:
    """A JWT that a client has presented. Do not trust ``claims`` until ``jws.is_signed_with`` returns True."""

    jws: Jws
    claims: Mapping[str, Any]

    @classmethod
    def parse(cls, text: str) -> WebToken:
        """Parse a JWT without verifying it. Raises ValueError with the reason."""
        if len(text) > _MAX_TOKEN_LENGTH:
            raise ValueError("it is too long")
        if text.count(".") != 2:
            raise ValueError("it is not a signed JSON web token")
        jws = Jws.parse(text)
        try:
            claims = orjson.loads(jws.payload)  # unlike PyJWT's parser, it rejects an "exp" of NaN or Infinity
            orjson.dumps(claims)  # rejects nesting that is too deep to be stored
        except ValueError, TypeError:
            raise ValueError(_MALFORMED) from None
        if not isinstance(claims, dict) or jws.header.keys() & {"crit", "b64"}:
            raise ValueError(
                "its claims are not a JSON object, or it has an unsupported crit or b64 header"
            )  # RFC 7515 section 4.1.11
        return cls(jws, claims)


def sign_token(claims: Mapping[str, Any], key: Any, algorithm: str, header: Mapping[str, Any]) -> str:
    """Sign a JWT with a key object, a private key in PEM, or an HMAC secret. Raises ValueError if the key is unfit."""
    import jwt

    try:
        return jwt.encode(dict(claims), jwt.Key.load(key, algorithm), algorithm, dict(header))
    except jwt.PyJWTError, TypeError, AttributeError:  # the last one: a public key cannot sign
        raise ValueError(f"the key cannot sign with {algorithm}") from None


def decode_hs256(token: bytes, secret: bytes) -> Mapping[str, Any]:
    """Verify a service's HS256 response with PyJWT's default claim checks, and return its claims. Raises ValueError."""
    import jwt

    try:
        return jwt.decode(token, jwt.Key.load(secret, "HS256"), ["HS256"])
    except jwt.InvalidTokenError:
        raise ValueError("the token is not valid") from None


def key_from_jwk(jwk: Mapping[str, Any]) -> Any:
    """Return the key object for a JSON Web Key (RFC 7517). Raises ValueError if it is invalid or unsupported."""
    from jwt import PyJWK, PyJWTError

    try:
        return PyJWK(dict(jwk)).key
    except PyJWTError:
        raise ValueError("the JSON Web Key is not supported") from None


@cache
def _decoder() -> PyJWS:
    """Create PyJWT's JWS decoder, without the checks that would reject tokens which clients send."""
    from jwt import PyJWS

    class Decoder(PyJWS):
        @override
        def _validate_headers(self, headers: dict[str, Any], *, encoding: bool = False) -> None:
            """Skip PyJWT's checks of ``kid`` and ``crit``: Vault accepts ``"kid": null``, and ``WebToken.parse``
            rejects every ``crit``. If PyJWT renames this undocumented method, the decoder only becomes stricter."""

        @staticmethod
        @override
        def _decode_base64url_segment(segment: bytes, name: str) -> bytes:
            """Decode either base64 alphabet, with or without padding, and ignore unused bits. Raises ValueError.

            Scripts that sign tokens with ``base64`` and ``openssl`` send these forms. The signature still covers the
            segments exactly as they were sent. PyJWT's version of this undocumented method checks each character in
            Python, once for each candidate key, which lets a caller without a token use milliseconds of CPU time.
            """
            return b64decode(segment.translate(_TO_STANDARD_BASE64) + b"=" * (-len(segment) % 4), validate=True)

    decoder = Decoder()
    for name in decoder.get_algorithms():
        # Vault accepts short keys, and PyJWT would warn about them on standard error. Each decoder has its own
        # algorithm objects, so other users of PyJWT still get the warning.
        decoder.get_algorithm_by_name(name).check_key_length = lambda key: None  # type: ignore[method-assign]
    return decoder
