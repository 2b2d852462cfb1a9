"""Auto-unseal with Oracle Cloud Infrastructure (OCI) KMS."""

from base64 import b64encode
from collections.abc import Mapping
from email.utils import formatdate
from functools import cached_property
from typing import ClassVar, Self, override
from urllib.parse import urlsplit

import orjson

from ...common.errors import InvalidRequest, StoreError
from ...framework.clients.json_api import request_json
from ...framework.wire import parse_bool
from . import WrongSealKey, rest
from .kms import REQUEST_SECONDS, KmsSeal
from .oci_signature import OciRequestSigner
from .settings import Settings


class OciKmsSeal(KmsSeal):
    type: ClassVar[str] = "ocikms"

    def __init__(self, key: str, endpoint: str) -> None:
        """Use the key whose OCID is ``key``. ``endpoint`` is the URL of its vault's cryptographic endpoint."""
        self._key, self._endpoint = key, endpoint.rstrip("/")
        self._transport = rest.Transport()
        self._client = self._transport.create_client(*rest.CA_BUNDLE_VARIABLES)

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "ocikms"`` block and the environment. Raises InvalidRequest unless the endpoint
        is a URL and API key authentication is selected.
        """
        settings = Settings(cls.type, config, strip=True)
        key = settings.required("key_id", "VAULT_OCIKMS_SEAL_KEY_ID", environment_first=True)
        endpoint = settings.required("crypto_endpoint", "VAULT_OCIKMS_CRYPTO_ENDPOINT", environment_first=True)
        settings.text("management_endpoint")  # not needed: crypto_endpoint also returns the key's version
        use_api_key = settings.text("auth_type_api_key")
        settings.finish()
        if urlsplit(endpoint).scheme not in ("http", "https"):
            raise InvalidRequest("crypto_endpoint must be a URL, such as https://...")
        try:
            if not parse_bool(use_api_key):
                raise InvalidRequest('auth_type_api_key must be "true": instance principals are not supported')
        except ValueError as error:
            raise InvalidRequest(f"auth_type_api_key: {error}") from None
        return cls(key, endpoint)

    @override
    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        """Encrypt with OCI KMS. Return the key's ID and version, separated by a space, and the ciphertext."""
        response = self._call("encrypt", {"keyId": self._key, "plaintext": b64encode(plaintext).decode()})
        return f"{self._key} {rest.text_field(response, 'keyVersionId')}", rest.text_field(
            response, "ciphertext"
        ).encode()

    @override
    def decrypt_old(self, key_id: str, ciphertext: bytes) -> bytes:
        return self.decrypt(self._key, ciphertext)

    @override
    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt with the OCI KMS key whose ID is the first word of ``key``. Raises WrongSealKey if the service
        returns 400.
        """
        body = {"keyId": key.partition(" ")[0], "ciphertext": ciphertext.decode(errors="replace")}
        try:
            return rest.bytes_field(self._call("decrypt", body), "plaintext")
        except rest.KeyServiceError as error:
            if error.response_status == 400:
                raise WrongSealKey(str(error)) from None
            raise

    @cached_property
    def _signer(self) -> OciRequestSigner:
        """The request signer, loaded on first use. Raises StoreError if the credentials are unusable."""
        try:
            return OciRequestSigner.from_profile()
        except (OSError, ValueError) as error:
            raise StoreError(f"the OCI credentials cannot be used: {error}") from None

    def _call(self, operation: str, body: Mapping[str, str]) -> rest.JsonResponse:
        """Send a signed request for a KMS operation, and return the response."""
        url = f"{self._endpoint}/20180608/{operation}"
        headers = self._signer.headers("POST", url, orjson.dumps(body), formatdate(usegmt=True))
        return self._transport.wait(request_json(
            self._client, "", "POST", url, body=body, headers=headers, retries={"repeatable": False},
            seconds=REQUEST_SECONDS, explains=True,
        ))  # fmt: skip
