"""External keys in AWS Key Management Service (KMS)."""

from __future__ import annotations

from typing import Any

from ...framework.external_keys import Padding
from ...storage.seals import rest
from ...storage.seals.awskms_client import AwsKms
from .plugin import SECONDS, Host, KeySource, Settings, associated, encoded, texts

_OF_CONFIG = ("region", "endpoint", "access_key", "secret_key", "session_token")
_SIGNATURES = {"": "ECDSA", "pkcs1v15": "RSASSA_PKCS1_V1_5", "pss": "RSASSA_PSS"}


class Plugin(KeySource):
    def __init__(self, settings: Settings, host: Host) -> None:
        options: dict[str, Any] = {**texts(settings, _OF_CONFIG)}
        server_credentials = host.server_credentials
        self._kms = AwsKms(host.transport, server_credentials=server_credentials, seconds=SECONDS, **options)

    def key(self, settings: Settings) -> AwsKey:
        return AwsKey(self._kms, texts(settings, ["kms_key_id"], ["kms_key_id"])["kms_key_id"])


class AwsKey:
    """An ``ExternalKey`` in AWS KMS."""

    def __init__(self, kms: AwsKms, id_: str) -> None:
        """Refer to the key whose ID, ARN or alias is ``id_``."""
        self._kms, self._id = kms, id_

    def public_key(self) -> bytes:
        metadata = self._ask("DescribeKey").get("KeyMetadata")
        if isinstance(metadata, dict) and metadata.get("KeySpec") == "SYMMETRIC_DEFAULT":
            return b""
        return rest.data(self._ask("GetPublicKey"), "PublicKey")

    def sign(self, digest: bytes, hash_: str, padding: Padding) -> bytes:
        algorithm = f"{_SIGNATURES[padding]}_{hash_.upper().replace('SHA', 'SHA_')}"
        response = self._ask("Sign", Message=encoded(digest), MessageType="DIGEST", SigningAlgorithm=algorithm)
        return rest.data(response, "Signature")

    def encrypt(self, plaintext: bytes, associated_data: bytes) -> bytes:
        response = self._ask("Encrypt", Plaintext=encoded(plaintext), EncryptionContext=associated(associated_data))
        return rest.data(response, "CiphertextBlob")

    def decrypt(self, ciphertext: bytes, associated_data: bytes) -> bytes:
        return self._decrypt(ciphertext, EncryptionContext=associated(associated_data))

    def decrypt_oaep(self, ciphertext: bytes) -> bytes:
        return self._decrypt(ciphertext, EncryptionAlgorithm="RSAES_OAEP_SHA_256")

    def _decrypt(self, ciphertext: bytes, **arguments: Any) -> bytes:
        return rest.data(self._ask("Decrypt", CiphertextBlob=encoded(ciphertext), **arguments), "Plaintext")

    def _ask(self, operation: str, **arguments: Any) -> rest.Answer:
        """Call an AWS KMS operation on this key, and return the response."""
        return self._kms.ask(operation, KeyId=self._id, **arguments)
