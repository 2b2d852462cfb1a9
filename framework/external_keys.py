"""The interface to keys that stay outside the server, in an HSM or a key management service."""

from typing import Literal, Protocol

Padding = Literal["", "pkcs1v15", "pss"]
"""How an RSA key pads what it signs. It is empty for EC keys."""


class ExternalKey(Protocol):
    """An external RSA, EC or symmetric key.

    Its methods block on the external service, so call them through the ``offload`` module. They raise InvalidRequest on
    failure, including a timeout.
    """

    def public_key(self) -> bytes:
        """Return the SubjectPublicKeyInfo in DER. It is empty for a symmetric key."""

    def sign(self, digest: bytes, hash_: str, padding: Padding) -> bytes:
        """Sign ``digest``. ``hash_``: the function that made it, such as ``sha256``.

        A signature with ``pss`` has a salt as long as the digest. One of an EC key is in DER (RFC 3279).
        """

    def encrypt(self, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt with a symmetric key. The result contains everything that ``decrypt`` needs, except the key."""

    def decrypt(self, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Decrypt what ``encrypt`` returned."""

    def decrypt_oaep(self, ciphertext: bytes) -> bytes:
        """Decrypt with an RSA key: OAEP with SHA-256 (RFC 8017)."""
