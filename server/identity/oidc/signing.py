"""Key pairs and signed tokens: JWK (RFC 7517) and JWS (RFC 7515), with the algorithms of RFC 7518 and RFC 8037.

PyJWT is slow to import, and RSA is slow to compute, so call these functions in a thread.
"""

import hashlib
import json
import uuid
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ....common.records import record_class
from ....framework.formats import jsontext
from ....framework.formats.base64text import encode_urlsafe
from ....framework.formats.web_tokens import Jws, key_from_jwk, sign_token

ALGORITHMS: Final = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "EdDSA")
_RSA_BITS = 2048


@record_class(frozen=True, slots=True)
class KeyPair:
    """A key pair: the private key as PKCS #8 in PEM, and the public key as the published JWK."""

    kid: str
    private: str
    jwk: Mapping[str, str]


def generate(algorithm: str) -> KeyPair:
    """Generate a key pair for one of ALGORITHMS. Slow for RSA."""
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

    curves: dict[str, type[ec.EllipticCurve]] = {"ES256": ec.SECP256R1, "ES384": ec.SECP384R1, "ES512": ec.SECP521R1}
    private: Any
    if algorithm in curves:
        private = ec.generate_private_key(curves[algorithm]())
    elif algorithm == "EdDSA":
        private = ed25519.Ed25519PrivateKey.generate()
    else:
        private = rsa.generate_private_key(65537, _RSA_BITS)
    return _build_pair(private, algorithm, str(uuid.uuid4()))


def from_jwk(jwk: Mapping[str, str]) -> KeyPair:
    """Build a key pair from a private JWK with ``kid`` and ``alg``. Raises ValueError if it is not one."""
    from jwt import PyJWTError

    try:
        return _build_pair(key_from_jwk(jwk), jwk["alg"], jwk["kid"])
    except PyJWTError, ValueError, AttributeError:  # a public key lacks the methods of a private one
        raise ValueError("not a private JWK") from None


def _build_pair(private: Any, algorithm: str, kid: str) -> KeyPair:
    """Build a key pair from a private key object, serializing it to PEM and its public key to a JWK."""
    from cryptography.hazmat.primitives import serialization
    from jwt import get_algorithm_by_name

    jwk = get_algorithm_by_name(algorithm).to_jwk(private.public_key(), as_dict=True)
    public = {name: value for name, value in jwk.items() if name != "key_ops"}
    pem = private.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return KeyPair(kid, pem.decode(), public | {"use": "sig", "kid": kid, "alg": algorithm})


def sign(pair: KeyPair, claims: Mapping[str, Any]) -> str:
    """Sign claims as a compact JWS."""
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    # Validation can be skipped, because the key comes from our own storage.
    key: Any = load_pem_private_key(pair.private.encode(), None, unsafe_skip_rsa_key_validation=True)
    return sign_token(claims, key, pair.jwk["alg"], {"kid": pair.kid, "typ": None})


def verify(token: str, jwks: Iterable[Mapping[str, str]]) -> dict[str, Any]:
    """Verify a token's signature with one of the keys, and return its claims without checking them.

    Raises ValueError if the token is malformed or the signature does not match.
    """
    try:
        jws = Jws.parse(token)
    except ValueError:
        raise ValueError("error parsing token: not a signed JSON Web Token") from None
    for jwk in jwks:
        if jwk["kid"] == jws.header.get("kid") and jws.is_signed_with(key_from_jwk(jwk), [jwk["alg"]]):
            claims: dict[str, Any] = json.loads(jws.payload)  # written by ``sign``, or by the Vault that had this key
            return claims
    raise ValueError("unable to validate the token signature")


def unverified_claim(token: str, name: str) -> str:
    """Return a string claim of a token without verifying the signature, or "" if there is no such claim."""
    try:
        claims = jsontext.loads(Jws.parse(token).payload)
    except ValueError:
        return ""
    value = claims.get(name) if isinstance(claims, dict) else None
    return value if isinstance(value, str) else ""


def half_hash(algorithm: str, text: str) -> str:
    """Compute the ``at_hash`` or ``c_hash`` of an access token or code (OpenID Connect Core 1.0, section 3.3.2.11)."""
    bits = "512" if algorithm == "EdDSA" else algorithm[-3:]  # Ed25519 uses SHA-512 (RFC 8032)
    digest = hashlib.new(f"sha{bits}", text.encode()).digest()
    return encode_urlsafe(digest[: len(digest) // 2])
