"""Auto-unseal with Azure Key Vault or Managed HSM."""

from base64 import b64decode
from collections.abc import Mapping
from contextlib import suppress
from typing import ClassVar, Self, override

from ...clouds.server_credentials import ANYWHERE
from . import WrongSealKey, rest
from .azurekeyvault_client import KeyVault
from .kms import KmsSeal
from .settings import Settings

_ALGORITHM = "RSA-OAEP-256"


class AzureKeyVaultSeal(KmsSeal):
    """A seal with an RSA key, which encrypts the 32 bytes of the root key directly."""

    type: ClassVar[str] = "azurekeyvault"

    def __init__(self, key: str, vault: KeyVault) -> None:
        """Use the key named ``key`` in ``vault``."""
        self._key, self._vault = key, vault

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "azurekeyvault"`` block and the environment, which takes precedence. The vault
        and key names are required.
        """
        settings = Settings(cls.type, config, strip=True)
        name = settings.required("vault_name", "VAULT_AZUREKEYVAULT_VAULT_NAME", environment_first=True)
        key = settings.required("key_name", "VAULT_AZUREKEYVAULT_KEY_NAME", environment_first=True)
        vault = KeyVault(
            rest.Transport(),
            name,
            server_credentials=ANYWHERE,
            tenant=settings.credential("tenant_id", "AZURE_TENANT_ID", environment_first=True),
            client=settings.credential("client_id", "AZURE_CLIENT_ID", environment_first=True),
            secret=settings.credential("client_secret", "AZURE_CLIENT_SECRET", environment_first=True),
            environment=settings.text("environment", "AZURE_ENVIRONMENT", environment_first=True),
            domain=settings.text("resource", "AZURE_AD_RESOURCE", environment_first=True),
        )
        settings.finish()
        return cls(key, vault)

    @override
    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        """Encrypt with the newest version of the Key Vault key, and return that version's name and the ciphertext."""
        response = self._vault.request(f"{self._key}/")  # an empty version means the newest
        key = response.get("key")
        newest = _key_name_from_url(rest.text_field(key if isinstance(key, dict) else {}, "kid"))
        return newest, self._vault.run_operation(newest, "wrapkey", _ALGORITHM, plaintext)

    @override
    def decrypt_old(self, key_id: str, ciphertext: bytes) -> bytes:
        """Decrypt a value stored by Vault or OpenBao. ``key_id`` is the key's version.

        Some versions of Vault store the ciphertext as base64url.
        """
        with suppress(ValueError, UnicodeDecodeError):
            ciphertext = b64decode(ciphertext + b"=" * (-len(ciphertext) % 4), altchars=b"-_", validate=True)
        return self.decrypt(f"{self._key}/{key_id}", ciphertext)

    @override
    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt with the Key Vault key version named ``key``. Raises WrongSealKey if the service returns 400."""
        try:
            return self._vault.run_operation(key, "unwrapkey", _ALGORITHM, ciphertext)
        except rest.KeyServiceError as error:
            if error.response_status == 400:
                raise WrongSealKey(str(error)) from None
            raise


def _key_name_from_url(url: str) -> str:
    """Return NAME/VERSION from the URL of a key."""
    return "/".join(url.rsplit("/", 2)[-2:])
