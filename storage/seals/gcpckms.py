"""Auto-unseal with Google Cloud Key Management Service (KMS)."""

from base64 import b64encode
from collections.abc import Mapping
from typing import ClassVar, Self, override

from ...clouds.server_credentials import ANYWHERE
from . import WrongSealKey, rest
from .gcpckms_client import CloudKms
from .kms import KmsSeal
from .settings import Settings


class GcpCkmsSeal(KmsSeal):
    type: ClassVar[str] = "gcpckms"

    def __init__(self, key: str, kms: CloudKms) -> None:
        """Use the key whose resource name is ``key``."""
        self._key, self._kms = key, kms

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "gcpckms"`` block and the environment, which must provide the project, region,
        key ring and key.
        """
        settings = Settings(cls.type, config, strip=True)
        project = settings.required("project", "GOOGLE_PROJECT", environment_first=True)
        region = settings.required("region", "GOOGLE_REGION", environment_first=True)
        ring = settings.required("key_ring", "VAULT_GCPCKMS_SEAL_KEY_RING", environment_first=True)
        key = settings.required("crypto_key", "VAULT_GCPCKMS_SEAL_CRYPTO_KEY", environment_first=True)
        credentials = settings.text("credentials", "GOOGLE_CREDENTIALS", environment_first=True)
        endpoint = settings.text("endpoint", "CLOUDSDK_API_ENDPOINT_OVERRIDES_CLOUDKMS")
        settings.finish()
        name = f"projects/{project}/locations/{region}/keyRings/{ring}/cryptoKeys/{key}"
        return cls(name, CloudKms(rest.Transport(), server_credentials=ANYWHERE, file=credentials, endpoint=endpoint))

    @override
    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        """Encrypt with Google Cloud KMS, and return the resource name of the key version that it used and the
        ciphertext.
        """
        response = self._kms.request(self._key, ":encrypt", {"plaintext": b64encode(plaintext).decode()})
        return rest.text_field(response, "name"), rest.bytes_field(response, "ciphertext")

    @override
    def decrypt_old(self, key_id: str, ciphertext: bytes) -> bytes:
        return self.decrypt(self._key, ciphertext)

    @override
    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt with the Cloud KMS key to which the version ``key`` belongs. Raises WrongSealKey if the service
        returns 400.
        """
        name = key.partition("/cryptoKeyVersions/")[0]  # the ciphertext contains the version
        try:
            response = self._kms.request(name, ":decrypt", {"ciphertext": b64encode(ciphertext).decode()})
        except rest.KeyServiceError as error:
            if error.response_status == 400:
                raise WrongSealKey(str(error)) from None
            raise
        return rest.bytes_field(response, "plaintext")
