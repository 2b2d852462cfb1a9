"""A CA and its certificates in the storage format of Vault and OpenBao."""

import base64
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

ISSUER, KEY = "11111111-2222-3333-4444-555555555555", "66666666-2222-3333-4444-555555555555"
NEVER = "0001-01-01T00:00:00Z"


class VaultCa:
    """A CA whose certificates ``server`` generates, at a different mount from the one being migrated."""

    def __init__(self, server) -> None:
        self.server = server

    async def start(self) -> VaultCa:
        await self.server.call("update", "sys/mounts/source", {"type": "pki"})
        root = {"common_name": "Root", "key_type": "ec", "ttl": "8760h"}
        self.root = (await self.server.call("update", "source/root/generate/exported", root)).data
        await self.server.call("update", "source/roles/any", {"allow_any_name": True, "key_type": "ec"})
        return self

    async def issue(self, name: str = "a.example.com") -> x509.Certificate:
        response = await self.server.call("update", "source/issue/any", {"common_name": name, "ttl": "24h"})
        return x509.load_pem_x509_certificate(response.data["certificate"].encode())

    def entries(self, **issuer: Any) -> dict[str, Any]:
        """Return the storage entries of the CA as the default issuer. ``issuer`` overrides fields of the issuer
        entry.
        """
        return {
            f"config/key/{KEY}": {
                "id": KEY, "name": "first", "private_key_type": "ec", "private_key": self.root["private_key"],
            },
            f"config/issuer/{ISSUER}": {
                "id": ISSUER, "name": "own", "key_id": KEY, "certificate": self.root["certificate"] + "\n",
                "manual_chain": None, "not_after_behavior": 1, "usage": 14, "revocation_signature_algorithm": 0,
                "revoked": False, "revocation_time": 0, "revocation_time_utc": NEVER, "aia_uris": None, "version": 1,
            } | issuer,
            "config/issuers": {"default": ISSUER, "default_follows_latest_issuer": False},
            "config/keys": {"default": KEY},
        }  # fmt: skip


def serial(certificate: x509.Certificate, separator: str = "-") -> str:
    number = certificate.serial_number
    return number.to_bytes((number.bit_length() + 7) // 8, "big").hex(separator)


def certificate_entry(certificate: x509.Certificate) -> dict[str, bytes]:
    return {f"certs/{serial(certificate)}": certificate.public_bytes(Encoding.DER)}


def revocation_entry(certificate: x509.Certificate) -> dict[str, Any]:
    return {
        f"revoked/{serial(certificate)}": {
            "certificate_bytes": base64.b64encode(certificate.public_bytes(Encoding.DER)).decode(),
            "revocation_time": 1749905211, "revocation_time_utc": "2025-06-14T12:46:51.402039125Z",
            "issuer_id": ISSUER,
        }
    }  # fmt: skip
