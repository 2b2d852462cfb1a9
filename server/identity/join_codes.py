"""Encodes the join code of a machine. ``cli/join_code.py`` describes the format, and decodes it."""

from __future__ import annotations

import hashlib
import zlib
from base64 import urlsafe_b64encode
from typing import NamedTuple

import orjson


class ServerCa(NamedTuple):
    """The PKI mount that issues the listener's certificate, and its chain in PEM. Both are empty for another CA."""

    mount: str = ""
    chain: bytes = b""

    def fingerprint(self) -> str:
        """Return the SHA-256 hash of the topmost CA's public key (RFC 7469), which a renewal does not change."""
        if not self.chain:
            return ""
        from cryptography import x509
        from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

        key = x509.load_pem_x509_certificates(self.chain)[-1].public_key()
        return hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).hexdigest()


def encode_join_code(name: str, address: str, namespace: str, ca: ServerCa, wrapping_token: str) -> str:
    payload = orjson.dumps([name, address, namespace, ca.mount, ca.fingerprint(), wrapping_token])
    return "caveau1_" + urlsafe_b64encode(payload + zlib.crc32(payload).to_bytes(4)).decode().rstrip("=")
