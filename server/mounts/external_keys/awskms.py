"""External keys in AWS Key Management Service (KMS)."""

from typing import Any, override

from ....framework.external_keys import Padding
from ....storage.seals import rest
from ....storage.seals.awskms_client import AwsKms
from .plugin import TIMEOUT_SECONDS, Host, KeySource, Settings, associated_data_field, string_settings, to_base64

_CONFIG_SETTINGS = ("region", "endpoint", "access_key", "secret_key", "session_token")
_SIGNATURE_SCHEMES = {"": "ECDSA", "pkcs1v15": "RSASSA_PKCS1_V1_5", "pss": "RSASSA_PSS"}


class Plugin(KeySource):
    def __init__(self, settings: Settings, host: Host) -> None:
        options: dict[str, Any] = {**string_settings(settings, _CONFIG_SETTINGS)}
        server_credentials = host.server_credentials
        self._kms = AwsKms(host.transport, server_credentials=server_credentials, seconds=TIMEOUT_SECONDS, **options)

    @override
    def key(self, settings: Settings) -> AwsKey:
        return AwsKey(self._kms, string_settings(settings, ["kms_key_id"], ["kms_key_id"])["kms_key_id"])


class AwsKey:
    def __init__(self, kms: AwsKms, id_: str) -> None:
        """Refer to the key whose ID, ARN or alias is ``id_``."""
        self._kms, self._id = kms, id_

    def public_key(self) -> bytes:
        """Fetch the public key from AWS KMS as a DER SubjectPublicKeyInfo. Returns empty bytes for a symmetric key."""
        metadata = self._call("DescribeKey").get("KeyMetadata")
        if isinstance(metadata, dict) and metadata.get("KeySpec") == "SYMMETRIC_DEFAULT":
            return b""
        return rest.bytes_field(self._call("GetPublicKey"), "PublicKey")

    def sign(self, digest: bytes, hash_: str, padding: Padding) -> bytes:
        """Sign ``digest`` in AWS KMS. ``hash_`` names the function that produced it, such as ``sha256``."""
        algorithm = f"{_SIGNATURE_SCHEMES[padding]}_{hash_.upper().replace('SHA', 'SHA_')}"
        response = self._call("Sign", Message=to_base64(digest), MessageType="DIGEST", SigningAlgorithm=algorithm)
        return rest.bytes_field(response, "Signature")

    def encrypt(self, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt with the symmetric KMS key, passing ``associated_data`` as the encryption context. Returns the
        ciphertext blob.
        """
        response = self._call(
            "Encrypt", Plaintext=to_base64(plaintext), EncryptionContext=associated_data_field(associated_data)
        )
        return rest.bytes_field(response, "CiphertextBlob")

    def decrypt(self, ciphertext: bytes, associated_data: bytes) -> bytes:
        return self._decrypt(ciphertext, EncryptionContext=associated_data_field(associated_data))

    def decrypt_oaep(self, ciphertext: bytes) -> bytes:
        return self._decrypt(ciphertext, EncryptionAlgorithm="RSAES_OAEP_SHA_256")

    def _decrypt(self, ciphertext: bytes, **arguments: Any) -> bytes:
        return rest.bytes_field(self._call("Decrypt", CiphertextBlob=to_base64(ciphertext), **arguments), "Plaintext")

    def _call(self, operation: str, **arguments: Any) -> rest.JsonResponse:
        """Call an AWS KMS operation on this key, and return the response."""
        return self._kms.call(operation, KeyId=self._id, **arguments)
