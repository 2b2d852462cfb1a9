"""RSA and EC keys in an Azure Key Vault, or in a Managed HSM."""

import re
from typing import Any, override

from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jwt.algorithms import get_default_algorithms

from ....common.errors import InvalidRequest, StoreError
from ....framework.external_keys import Padding
from ....storage.seals.azurekeyvault_client import KeyVault
from .plugin import Host, KeySource, Settings, string_settings

_CONFIG_SETTINGS = ("vault_name", "tenant_id", "client_id", "client_secret", "environment", "resource")
_KEY_SETTINGS = ("key_name", "key_version")
_VALID_NAME = re.compile(r"[A-Za-z0-9-]+")
_SIGNATURE_SCHEMES = {"": "ES", "pkcs1v15": "RS", "pss": "PS"}


class Plugin(KeySource):
    def __init__(self, settings: Settings, host: Host) -> None:
        options = string_settings(settings, _CONFIG_SETTINGS, ["vault_name"])
        if not _VALID_NAME.fullmatch(options["vault_name"]):
            raise InvalidRequest("vault_name must contain only letters, digits and hyphens")
        self._vault = KeyVault(
            host.transport, options["vault_name"], server_credentials=host.server_credentials,
            environment=options["environment"], domain=options["resource"], tenant=options["tenant_id"],
            client=options["client_id"], secret=options["client_secret"],
        )  # fmt: skip

    @override
    def key(self, settings: Settings) -> AzureKey:
        """Return a handle for the key name and version in ``settings``, without contacting Azure. Raises InvalidRequest
        if they are invalid.
        """
        name, version = string_settings(settings, _KEY_SETTINGS, _KEY_SETTINGS).values()
        if not _VALID_NAME.fullmatch(name) or not _VALID_NAME.fullmatch(version):
            raise InvalidRequest("key_name and key_version must contain only letters, digits and hyphens")
        return AzureKey(self._vault, f"{name}/{version}")


class AzureKey:
    def __init__(self, vault: KeyVault, name: str) -> None:
        """Refer to the key ``name``, which has the form NAME/VERSION."""
        self._vault, self._name = vault, name

    def public_key(self) -> bytes:
        """Fetch the public key as a JWK, and return it as a DER SubjectPublicKeyInfo. Raises StoreError if it is not an
        RSA or EC key.
        """
        jwk: Any = self._vault.request(self._name).get("key")
        try:
            kind = jwk["kty"].removesuffix("-HSM")
            public: Any = get_default_algorithms()[{"RSA": "RS256", "EC": "ES256"}[kind]].from_jwk(jwk | {"kty": kind})
            spki: bytes = public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        except Exception as error:  # the library raises various exceptions
            raise StoreError(
                f"Azure Key Vault returned no public key of type RSA or EC: {type(error).__name__}"
            ) from None
        return spki

    def sign(self, digest: bytes, hash_: str, padding: Padding) -> bytes:
        """Sign ``digest``, which the hash function ``hash_`` produced, in Azure Key Vault. An ECDSA signature is
        converted to DER.
        """
        algorithm = f"{_SIGNATURE_SCHEMES[padding]}{hash_.removeprefix('sha')}"
        signature = self._vault.run_operation(self._name, "sign", algorithm, digest)
        if padding:
            return signature
        half = len(signature) // 2
        return encode_dss_signature(int.from_bytes(signature[:half]), int.from_bytes(signature[half:]))

    def encrypt(self, plaintext: bytes, associated_data: bytes) -> bytes:
        raise InvalidRequest("the azurekeyvault plugin does not support symmetric keys")

    decrypt = encrypt

    def decrypt_oaep(self, ciphertext: bytes) -> bytes:
        return self._vault.run_operation(self._name, "decrypt", "RSA-OAEP-256", ciphertext)
