"""Auto-unseal with a key management server that supports KMIP."""

import ssl
from collections.abc import Mapping
from typing import ClassVar, Self, override
from urllib.parse import urlsplit

from ...common.errors import InvalidRequest
from ...common.host.optional_packages import extra
from ...common.trust import client_context, read_certificates
from .kms import REQUEST_SECONDS, KmsSeal
from .settings import Settings

_DEFAULT_PORT = 5696


class KmipSeal(KmsSeal):
    """A seal with an AES key, used with GCM."""

    type: ClassVar[str] = "kmip"

    def __init__(
        self, host: str, port: int, key: str, context: ssl.SSLContext, *, server_name: str = "",
        seconds: float = REQUEST_SECONDS,
    ) -> None:  # fmt: skip
        """Configure the connection. ``seconds`` is the request timeout.

        ``server_name`` is the name in the server's certificate, if it differs from ``host``.
        """
        self._key = key
        self._server = (host, port, context, server_name or host, seconds)

    @classmethod
    def from_config(cls, config: Mapping[str, object]) -> Self:
        """Create the seal from a ``seal "kmip"`` block and the environment, and load its TLS client certificate. Raises
        InvalidRequest if a setting is invalid.
        """
        settings = Settings(cls.type, config, strip=True)
        ids = "BAO_KMIP_WRAPPER_KEY_ID", "VAULT_KMIP_SEAL_KEY_ID"
        key = settings.required("kms_key_id", *ids, environment_first=True)
        endpoint = settings.required("endpoint", "VAULT_KMIP_ENDPOINT", environment_first=True)
        certificate = settings.required("client_cert", "VAULT_KMIP_CLIENT_CERT", environment_first=True)
        private = settings.required("client_key", "VAULT_KMIP_CLIENT_KEY", environment_first=True)
        ca = settings.text("ca_cert", "VAULT_KMIP_CA_CERT", environment_first=True)
        server_name = settings.text("server_name", "VAULT_KMIP_SERVER_NAME", environment_first=True)
        seconds = settings.text("timeout", "VAULT_KMIP_TIMEOUT", environment_first=True)
        algorithm = settings.text("encrypt_alg", "VAULT_KMIP_ENCRYPT_ALG", environment_first=True)
        settings.finish()
        if algorithm not in ("", "AES_GCM"):
            raise InvalidRequest("encrypt_alg must be AES_GCM")
        with extra("kmip", 'seal "kmip"'):
            from . import kmip_request  # noqa: F401
        try:
            server = urlsplit(f"//{endpoint}")
            context = client_context(read_certificates(ca) if ca else "")
            context.load_cert_chain(certificate, private)
            return cls(
                server.hostname or "", server.port or _DEFAULT_PORT, key, context, server_name=server_name,
                seconds=int(seconds or 0) or REQUEST_SECONDS,
            )  # fmt: skip
        except (OSError, ValueError) as error:
            raise InvalidRequest(f'seal "kmip": {error}') from None

    @override
    def encrypt(self, plaintext: bytes) -> tuple[str, bytes]:
        """Encrypt on the KMIP server over a new connection, and return the key's ID and the ciphertext."""
        from .kmip_request import Connection

        with Connection.connect(*self._server) as connection:
            return self._key, connection.encrypt(self._key, plaintext)

    @override
    def decrypt_old(self, key_id: str, ciphertext: bytes) -> bytes:
        return self.decrypt(key_id or self._key, ciphertext)

    @override
    def decrypt(self, key: str, ciphertext: bytes) -> bytes:
        """Decrypt on the KMIP server over a new connection, with the key whose ID is ``key``."""
        from .kmip_request import Connection

        with Connection.connect(*self._server) as connection:
            return connection.decrypt(key, ciphertext)
