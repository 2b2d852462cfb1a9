"""Adapters that let external keys sign and decrypt like the private keys of ``cryptography``."""

from typing import Any, cast

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.serialization import load_der_public_key

from ..common.errors import InvalidRequest
from ..framework.external_keys import ExternalKey, Padding


class ExternalPrivateKey:
    """Base class of the adapters. Signing and decrypting block on the external key, so run them off the event loop."""

    def __init__(self, key: ExternalKey, public: Any) -> None:
        self._key, self._public = key, public

    @property
    def key_size(self) -> int:
        return cast(int, self._public.key_size)

    def public_key(self) -> Any:
        return self._public

    def sign_digest(self, digest: bytes, hash_: hashes.HashAlgorithm, pads: Padding) -> bytes:
        """Sign a message digest with the external key. ``pads`` is the RSA padding scheme, or empty for ECDSA.

        The signature is verified, because the key may have been replaced since it was added. Raises InvalidRequest if
        it is not valid.
        """
        signature = self._key.sign(digest, hash_.name, pads)
        hashed = Prehashed(hash_)
        try:
            if pads:
                pss = padding.PSS(padding.MGF1(hash_), hash_.digest_size)
                self._public.verify(signature, digest, pss if pads == "pss" else padding.PKCS1v15(), hashed)
            else:
                self._public.verify(signature, digest, ec.ECDSA(hashed))
        except InvalidSignature:
            raise InvalidRequest(
                "the signature of the external key is not valid: the key was replaced, or it does not support this hash"
                " or padding"
            ) from None
        return signature


class _EcKey(ExternalPrivateKey):
    @property
    def curve(self) -> ec.EllipticCurve:
        return cast(ec.EllipticCurve, self._public.curve)

    def sign(self, data: bytes, signature_algorithm: Any) -> bytes:
        """Hash ``data`` locally with the hash of ``signature_algorithm``, and return the external key's ECDSA signature
        of the digest.
        """
        hash_ = signature_algorithm.algorithm
        return self.sign_digest(digest(data, hash_), hash_, "")


class _RsaKey(ExternalPrivateKey):
    def sign(self, data: bytes, padding_: Any, algorithm: Any) -> bytes:
        """Hash ``data`` locally with ``algorithm``, and return the external key's RSA signature of the digest, using
        PSS or PKCS #1 v1.5 according to ``padding_``.
        """
        pads: Padding = "pss" if isinstance(padding_, padding.PSS) else "pkcs1v15"
        return self.sign_digest(digest(data, algorithm), algorithm, pads)

    def decrypt(self, ciphertext: bytes, padding_: Any) -> bytes:
        """Decrypt with the external key. ``padding_`` is ignored: it is always OAEP with SHA-256."""
        return self._key.decrypt_oaep(ciphertext)


ec.EllipticCurvePrivateKey.register(_EcKey)
rsa.RSAPrivateKey.register(_RsaKey)


def private_key(key: ExternalKey, public: object) -> ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey:
    """Wrap an external key, whose RSA or EC public key is ``public``, as a ``cryptography`` private key."""
    adapter = (_RsaKey if isinstance(public, rsa.RSAPublicKey) else _EcKey)(key, public)
    return cast("ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey", adapter)


def public_key(spki: bytes) -> ec.EllipticCurvePublicKey | rsa.RSAPublicKey:
    """Parse the public key of an external key. Raises InvalidRequest if it is not an RSA or EC key."""
    try:
        public = load_der_public_key(spki) if spki else None
    except ValueError, UnsupportedAlgorithm:
        public = None
    if not isinstance(public, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
        raise InvalidRequest("the external key must be an RSA or an EC key")
    return public


def digest(data: bytes, hash_: hashes.HashAlgorithm) -> bytes:
    """Return the digest of ``data`` under the algorithm ``hash_``."""
    hashing = hashes.Hash(hash_)
    hashing.update(data)
    return hashing.finalize()
