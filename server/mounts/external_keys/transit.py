"""Keys in the transit engine of another server: Caveau, OpenBao or Vault."""

from typing import Any, override
from urllib.parse import quote

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_public_key

from ....common.errors import InvalidRequest, StoreError
from ....common.trust import client_context
from ....framework.external_keys import Padding
from ....framework.formats import base64text
from ....framework.wire import parse_bool
from ....storage.seals.vault_client import VaultClient
from .plugin import Host, KeySource, Settings, associated_data_field, string_settings, to_base64

_CONFIG_SETTINGS = (
    "address", "token", "namespace", "mount_path", "tls_ca_cert_bytes", "tls_server_name", "tls_skip_verify",
)  # fmt: skip
_KEY_SETTINGS = ("name", "version")


class Plugin(KeySource):
    def __init__(self, settings: Settings, host: Host) -> None:
        options = string_settings(settings, _CONFIG_SETTINGS, ["token", "address"])
        context = None
        try:
            if options["address"].lower().startswith("https://"):
                insecure = parse_bool(options["tls_skip_verify"] or "false")
                context = client_context(options["tls_ca_cert_bytes"], insecure=insecure)
        except ValueError as error:  # also of the ssl module
            raise InvalidRequest(f"invalid TLS settings: {error}") from None
        self._mount = quote((options["mount_path"] or "transit").strip("/"))
        self._server = VaultClient(
            options["address"], options["token"], namespace=options["namespace"], context=context,
            server_name=options["tls_server_name"],
        )  # fmt: skip

    @override
    def key(self, settings: Settings) -> TransitKey:
        """Return a handle for the transit key name and version in ``settings``, without contacting the server. Raises
        InvalidRequest if the version is not a number.
        """
        name, version = string_settings(settings, _KEY_SETTINGS, _KEY_SETTINGS).values()
        if not version.isdecimal():
            raise InvalidRequest("version must be a number")
        return TransitKey(self._server, self._mount, quote(name, safe=""), int(version))


class TransitKey:
    def __init__(self, server: VaultClient, mount: str, name: str, version: int) -> None:
        self._server, self._mount, self._name, self._version = server, mount, name, version

    def public_key(self) -> bytes:
        """Fetch this key version's public key as a DER SubjectPublicKeyInfo, or return empty bytes for a symmetric key.
        Raises StoreError if there is no such version.
        """
        response: Any = self._server.request("GET", f"{self._mount}/keys/{self._name}")
        try:
            key_version = response["data"]["keys"][str(self._version)]
            if isinstance(key_version, int):  # a symmetric key has only a creation time
                return b""
            public = load_pem_public_key(key_version["public_key"].encode())
        except AttributeError, LookupError, TypeError, ValueError:
            raise StoreError(f"the transit engine has no AES, RSA or EC key with version {self._version}") from None
        return public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)

    def sign(self, digest: bytes, hash_: str, padding: Padding) -> bytes:
        """Sign ``digest``, which the hash function ``hash_`` produced, with the remote transit key. Returns the raw
        signature.
        """
        name = hash_ if hash_.startswith(("sha1", "sha3-")) else hash_.replace("sha", "sha2-")
        rsa_options = {"signature_algorithm": padding, "salt_length": "hash"} if padding else {}
        return self._call(
            "sign", "signature", input=to_base64(digest), prehashed=True, hash_algorithm=name, **rsa_options
        )

    def encrypt(self, plaintext: bytes, associated_data: bytes) -> bytes:
        """Encrypt with the remote transit key, and return the raw ciphertext without its ``vault:vN:`` prefix."""
        return self._call(
            "encrypt", "ciphertext", plaintext=to_base64(plaintext), **associated_data_field(associated_data)
        )

    def decrypt(self, ciphertext: bytes, associated_data: bytes) -> bytes:
        """Decrypt a raw ciphertext from ``encrypt`` with the remote transit key, after restoring its ``vault:vN:``
        prefix.
        """
        sealed = f"vault:v{self._version}:{to_base64(ciphertext)}"
        return self._call("decrypt", "plaintext", ciphertext=sealed, **associated_data_field(associated_data))

    def decrypt_oaep(self, ciphertext: bytes) -> bytes:
        return self.decrypt(ciphertext, b"")

    def _call(self, operation: str, result: str, **body: Any) -> bytes:
        """Call a transit operation, and return the decoded response field ``result`` without its version prefix."""
        if operation != "decrypt":
            body["key_version"] = self._version
        response: Any = self._server.request("PUT", f"{self._mount}/{operation}/{self._name}", body)
        try:
            return base64text.decode_strict(response["data"][result].rpartition(":")[2])
        except AttributeError, LookupError, TypeError, ValueError:
            raise StoreError(f"the response from the transit engine is missing {result}") from None
