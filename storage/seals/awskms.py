"""Auto-unseal with AWS Key Management Service (KMS)."""

from base64 import b64encode
from collections.abc import Mapping
from typing import ClassVar, Self, override

from ...clouds.server_credentials import ANYWHERE
from . import WrongSealKey, rest
from .awskms_client import AwsKms, AwsKmsError
from .kms import KmsSeal
from .settings import Settings

_POD_ROLE_SETTINGS = ("role_arn", "role_session_name", "web_identity_token_file")
_WRONG_KEY_ERRORS = ("InvalidCiphertextException", "IncorrectKeyException")


class AwsKmsSeal(KmsSeal):
    """A seal with a key in AWS KMS. The ciphertext from KMS identifies the key and its version."""

    type: ClassVar[str] = "awskms"

    def __init__(self, key: str, kms: AwsKms) -> None:
        """Use the KMS key whose ID, ARN or alias is ``key``."""
        self._key, self._kms = key, kms

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "awskms"`` block and the environment, which must provide the KMS key ID."""
        settings = Settings(cls.type, config, strip=True)
        key = settings.required("kms_key_id", "VAULT_AWSKMS_SEAL_KEY_ID", environment_first=True)
        endpoint = settings.text("endpoint", "AWS_KMS_ENDPOINT", environment_first=True)
        region = settings.text("region", "AWS_REGION", "AWS_DEFAULT_REGION")
        kms = AwsKms(
            rest.Transport(), server_credentials=ANYWHERE, region=region, endpoint=endpoint,
            access_key=settings.credential("access_key"), secret_key=settings.credential("secret_key"),
            session_token=settings.credential("session_token"),
            credentials_file=settings.text("shared_creds_filename"),
            profile=settings.text("shared_creds_profile"),
            pod_role={f"AWS_{name.upper()}": value for name in _POD_ROLE_SETTINGS if (value := settings.text(name))},
        )  # fmt: skip
        settings.finish()
        return cls(key, kms)

    @override
    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        """Encrypt with AWS KMS, and return the ID of the key that it used and the ciphertext."""
        response = self._kms.call("Encrypt", KeyId=self._key, Plaintext=b64encode(plaintext).decode())
        return rest.text_field(response, "KeyId"), rest.bytes_field(response, "CiphertextBlob")

    @override
    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt with AWS KMS. ``key`` is unused, because the ciphertext identifies it. Raises WrongSealKey if KMS
        reports a wrong key.
        """
        try:
            return rest.bytes_field(
                self._kms.call("Decrypt", CiphertextBlob=b64encode(ciphertext).decode()), "Plaintext"
            )
        except AwsKmsError as error:
            if error.code in _WRONG_KEY_ERRORS:
                raise WrongSealKey(str(error)) from None
            raise
