"""RSA and EC keys in Google Cloud's Key Management Service."""

import re
from typing import override

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key

from ....clouds.gcp.config import parse_key
from ....common.errors import InvalidRequest, StoreError
from ....framework.external_keys import Padding
from ....storage.seals import rest
from ....storage.seals.gcpckms_client import CloudKms
from .plugin import Host, KeySource, Settings, string_settings, to_base64

_CONFIG_SETTINGS, _KEY_SETTINGS = (
    ("project", "region", "credentials", "endpoint"),
    ("key_ring", "crypto_key", "crypto_key_version"),
)
_VALID_NAME = re.compile(r"[\w:-][\w.:-]*", re.ASCII)


class Plugin(KeySource):
    def __init__(self, settings: Settings, host: Host) -> None:
        options = string_settings(settings, _CONFIG_SETTINGS, _CONFIG_SETTINGS[:2])
        if options["credentials"]:
            parse_key(options["credentials"])
        self._kms = CloudKms(
            host.transport, server_credentials=host.server_credentials, credentials=options["credentials"],
            endpoint=options["endpoint"],
        )  # fmt: skip
        self._location = "projects/{}/locations/{}".format(*_validate_names(options["project"], options["region"]))

    @override
    def key(self, settings: Settings) -> GoogleKey:
        """Return a handle for the key ring, key and version (by default 1) in ``settings``, without contacting Google
        Cloud.
        """
        ring, key, version = string_settings(settings, _KEY_SETTINGS, _KEY_SETTINGS[:2]).values()
        _validate_names(ring, key, version or "1")
        name = f"{self._location}/keyRings/{ring}/cryptoKeys/{key}/cryptoKeyVersions/{version or 1}"
        return GoogleKey(self._kms, name)


class GoogleKey:
    def __init__(self, kms: CloudKms, name: str) -> None:
        """Refer to the key version whose resource name is ``name``."""
        self._kms, self._name = kms, name

    def public_key(self) -> bytes:
        """Fetch the public key, and return it as a DER SubjectPublicKeyInfo. Raises StoreError if the response has no
        valid key.
        """
        pem = rest.text_field(self._kms.request(self._name, "/publicKey"), "pem")
        try:
            return load_pem_public_key(pem.encode()).public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        except ValueError:
            raise StoreError("Google Cloud KMS returned no public key") from None

    def sign(self, digest: bytes, hash_: str, padding: Padding) -> bytes:
        """Sign with the padding that was chosen when the key was created."""
        body = {"digest": {hash_: to_base64(digest)}}
        return rest.bytes_field(self._kms.request(self._name, ":asymmetricSign", body), "signature")

    def encrypt(self, plaintext: bytes, associated_data: bytes) -> bytes:
        raise InvalidRequest("the gcpckms plugin does not support symmetric keys")

    decrypt = encrypt

    def decrypt_oaep(self, ciphertext: bytes) -> bytes:
        """Decrypt an RSA-OAEP ciphertext with the private key in Google Cloud KMS."""
        body = {"ciphertext": to_base64(ciphertext)}
        return rest.bytes_field(self._kms.request(self._name, ":asymmetricDecrypt", body), "plaintext")


def _validate_names(*names: str) -> tuple[str, ...]:
    """Return ``names`` if they are valid segments of a resource name. Raises InvalidRequest otherwise."""
    for name in names:
        if not _VALID_NAME.fullmatch(name):
            raise InvalidRequest(f"{name[:64]!r} is not a valid Google Cloud resource name")
    return names
